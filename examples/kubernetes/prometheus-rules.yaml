# Prometheus alerts for the Memory Manager checkpoint.
groups:
  - name: memqos
    interval: 1m
    rules:
      # Absolute drift, as measured by memqos or reported by a kubelet with KEP-6232.
      - record: memqos:memory_drift_bytes
        expr: abs(memqos_numa_node_memory_drift_bytes) or kubelet_memory_manager_drift_bytes

      # The configured tolerance, or else the automatic one: the kernel image size plus 64Mi.
      - record: memqos:memory_drift_bound_bytes
        expr: >-
          kubelet_memory_manager_drift_tolerance_bytes > 0
          or memqos_kernel_image_bytes + 64 * 1024 * 1024

      - alert: MemqosKubeletWillNotStart
        expr: memqos_kubelet_starts == 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: >-
            kubelet on {{ $labels.instance }} will fail when it restarts.
          description: >-
            A checkpoint does not match the node, or the kubelet configuration is invalid. A
            running kubelet is not affected. Run memqos validate-checkpoint on the node for the
            fix.

      # A missing mount and a lost policy look the same from the pod, so this is not critical.
      - alert: MemqosKubeletPolicyNotVisible
        expr: memqos_checkpoint_decision{drift_tolerance="configured", reason="policy-not-visible"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            memqos cannot tell whether kubelet on {{ $labels.instance }} will start again.
          description: >-
            A checkpoint has a static policy or a reservation that none of the files in the memqos
            pod sets. If the setting was lost, kubelet will fail when it restarts. Run memqos
            validate-checkpoint on the node. If that passes, mount kubelet's settings as the
            memqos guide docs/deployment.md describes.

      - alert: MemqosMountedFileReplaced
        expr: >-
          memqos_checkpoint_decision{drift_tolerance="configured", reason="mounted-file-replaced"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            memqos no longer sees the settings of kubelet on {{ $labels.instance }}.
          description: >-
            The node has replaced a file that the memqos pod mounts, so memqos cannot tell whether
            kubelet will start again. Restart the pod with
            'kubectl rollout restart -n memqos daemonset/memqos'.

      # Drift is visible only until the checkpoint is updated, so look back over a day.
      - alert: MemqosDriftNearTolerance
        expr: >-
          max_over_time(memqos:memory_drift_bytes[1d])
          > ignoring (numa_node) group_left ()
          0.8 * max_over_time(memqos:memory_drift_bound_bytes[1d])
        labels:
          severity: warning
        annotations:
          summary: >-
            NUMA node {{ $labels.numa_node }} on {{ $labels.instance }} drifted by
            {{ $value | humanize1024 }}B.
          description: >-
            The drift exceeds 80% of the tolerance, so kubelet may fail to start after a reboot.
            Run memqos derive-tolerance on the node.

      # A node that reported in the last day is down, or has not reported since it booted. No pod
      # starts while kubelet is down, so silence may be the only symptom.
      - alert: MemqosNodeSilent
        expr: >-
          up == 0 and on (job, instance) last_over_time(memqos_node_info[1d])
          or node_textfile_mtime_seconds{file=~"(.*/)?memqos[.]prom"}
          < on (job, instance) group_left () node_boot_time_seconds
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: >-
            memqos on {{ $labels.instance }} has stopped reporting.
          description: >-
            The node is unreachable or has not reported since it booted. If kubelet is down,
            run memqos validate-checkpoint on the node.

      # The timer runs every five minutes, so this alert fires after three missed runs.
      - alert: MemqosMetricsStale
        expr: time() - node_textfile_mtime_seconds{file=~"(.*/)?memqos[.]prom"} > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The memqos metrics on {{ $labels.instance }} are {{ $value | humanizeDuration }} old.
          description: >-
            Other alerts for this node are unreliable. Check the journal of the memqos unit that
            writes the metrics file.
