# Prometheus alerts for Memory QoS and for serve-metrics itself.
groups:
  - name: memqos-qos
    interval: 1m
    rules:
      # Reaching memory.high is harmless while reclaim is fast, as with clean page cache. Without
      # pressure stall information (PSI), the events alone trigger the alert.
      - alert: MemqosSustainedThrottling
        expr: >-
          rate(memqos_pod_throttling_events_total[5m]) > 0
          unless rate(memqos_pod_memory_stall_seconds_total[5m]) < 0.05
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Pod {{ $labels.uid }} on {{ $labels.instance }} is throttled at memory.high.
          description: Run memqos measure-events on the node, then raise the limit or reduce usage.

      - alert: MemqosStaleCgroupValues
        expr: >-
          sum without (code, severity)
          (memqos_cgroup_findings{code=~"stale-high|stale-protection-effective"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Cgroup values from an earlier configuration are active on {{ $labels.instance }}.
          description: Run memqos audit-cgroups --rollback on the node to see how to clear them.

      - alert: MemqosProtectionIneffective
        expr: >-
          sum without (code, severity)
          (memqos_cgroup_findings{code="ineffective-ancestor", severity!="info"}) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: A parent cgroup cancels memory protection on {{ $labels.instance }}.
          description: Run memqos audit-cgroups on the node to find the parent.

      - alert: MemqosCollectionFailed
        expr: memqos_collection_success == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.collector }} collector is failing on {{ $labels.instance }}.
          description: Other alerts for this node are unreliable. Check the log of its memqos pod.
