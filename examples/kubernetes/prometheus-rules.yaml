# Rules for Prometheus on the checkpoint metrics of memqos. In a PrometheusRule of the
# Prometheus Operator, "groups" goes below "spec".
groups:
  - name: memqos
    interval: 1m
    rules:
      # The drift that a start of kubelet met, without a sign: as memqos saw it, or else as kubelet
      # with KEP-6232 tells about its own last start.
      - record: memqos:memory_drift_bytes
        expr: abs(memqos_numa_node_memory_drift_bytes) or kubelet_memory_manager_drift_bytes

      # The bound in effect, or else the one that memory-drift-tolerance auto would give: the
      # kernel image and 64 MiB.
      - record: memqos:memory_drift_bound_bytes
        expr: >-
          kubelet_memory_manager_drift_tolerance_bytes > 0
          or memqos_kernel_image_bytes + 64 * 1024 * 1024

      - alert: MemqosKubeletWouldRefuse
        expr: memqos_kubelet_starts == 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: kubelet on {{ $labels.instance }} would not start again
          description: >-
            The checkpoint of kubelet's Memory Manager on {{ $labels.instance }} does not fit the
            machine or its configuration. A kubelet that runs goes on, but its next start fails.
            "memqos validate-checkpoint" on the node says what differs and what would change it.

      # Drift is seen between a boot and the start of kubelet, and is gone once the checkpoint is
      # re-baselined; hence the look back over a day.
      - alert: MemqosDriftApproachesBound
        expr: >-
          max_over_time(memqos:memory_drift_bytes[1d])
          > ignoring (numa_node) group_left ()
          0.8 * max_over_time(memqos:memory_drift_bound_bytes[1d])
        labels:
          severity: warning
        annotations:
          summary: >-
            memory of NUMA node {{ $labels.numa_node }} on {{ $labels.instance }} drifted by
            {{ $value | humanize1024 }}B
          description: >-
            That is more than 80 % of what memory-drift-tolerance allows on this node, so one of
            the next boots may exceed it, and kubelet would then refuse to start.

      # It reported within a day and is still a target, but has no metrics, or those from before
      # its boot. A pod runs below a kubelet that has started: where kubelet is down, nothing else
      # tells.
      - alert: MemqosNodeSilent
        expr: >-
          up == 0 and on (job, instance) last_over_time(memqos_node_info[1d])
          or node_textfile_mtime_seconds{file=~"(.*/)?memqos[.]prom"}
          < on (job, instance) group_left () node_boot_time_seconds
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has stopped reporting: is its kubelet down?"
          description: >-
            Nothing was heard of memqos on {{ $labels.instance }} since its last boot, or it cannot
            be reached. Where kubelet refuses its checkpoint, "memqos validate-checkpoint" on the
            node says so.

      # Three missed rounds of five minutes.
      - alert: MemqosMetricsStale
        expr: time() - node_textfile_mtime_seconds{file=~"(.*/)?memqos[.]prom"} > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: memqos has not reported on {{ $labels.instance }} for {{ $value | humanizeDuration }}
          description: >-
            What the other alerts say about {{ $labels.instance }} is out of date. memqos ends with
            status 3 and says why when it cannot read its inputs.
