# promtool test rules prometheus-qos-rules-test.yaml
rule_files:
  - prometheus-qos-rules.yaml
evaluation_interval: 1m

tests:
  - name: throttling alerts after 15 minutes, unless it is brief or causes little stall
    interval: 1m
    input_series:
      - series: memqos_pod_throttling_events_total{instance="a", uid="stalled"}
        values: 1+100x30
      - series: memqos_pod_memory_stall_seconds_total{instance="a", uid="stalled"}
        values: 0+4x30
      - series: memqos_pod_throttling_events_total{instance="a", uid="no-psi"}
        values: 1+100x30
      - series: memqos_pod_throttling_events_total{instance="a", uid="page-cache"}
        values: 1+100x30
      - series: memqos_pod_memory_stall_seconds_total{instance="a", uid="page-cache"}
        values: 0+2x30
      - series: memqos_pod_throttling_events_total{instance="a", uid="brief"}
        values: 1+100x5 501x25
    alert_rule_test:
      - eval_time: 15m
        alertname: MemqosSustainedThrottling
      - eval_time: 21m
        alertname: MemqosSustainedThrottling
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, uid: stalled}
            exp_annotations:
              summary: Pod stalled on a is throttled at memory.high.
              description: &throttling >-
                Run memqos measure-events on the node, then raise the limit or reduce usage.
          - exp_labels: {severity: warning, instance: a, uid: no-psi}
            exp_annotations:
              summary: Pod no-psi on a is throttled at memory.high.
              description: *throttling

  - name: stale values alert once for each node, and only if they have an effect
    interval: 1m
    input_series:
      - series: memqos_cgroup_findings{instance="a", code="stale-high", severity="warning"}
        values: 2x40 stale
      - series: memqos_cgroup_findings{instance="a", code="stale-protection-effective", severity="error"}
        values: _x20 1x50
      - series: memqos_cgroup_findings{instance="b", code="stale-protection-neutral", severity="info"}
        values: 1x70
    alert_rule_test:
      - eval_time: 59m
        alertname: MemqosStaleCgroupValues
      - eval_time: 60m
        alertname: MemqosStaleCgroupValues
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Cgroup values from an earlier configuration are active on a.
              description: Run memqos audit-cgroups --rollback on the node to see how to clear them.

  - name: ineffective protection alerts after 30 minutes
    interval: 1m
    input_series:
      - series: memqos_cgroup_findings{instance="a", code="ineffective-ancestor", severity="error"}
        values: 3x40
      - series: memqos_cgroup_findings{instance="b", code="ineffective-ancestor", severity="info"}
        values: 3x40
    alert_rule_test:
      - eval_time: 29m
        alertname: MemqosProtectionIneffective
      - eval_time: 30m
        alertname: MemqosProtectionIneffective
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A parent cgroup cancels memory protection on a.
              description: Run memqos audit-cgroups on the node to find the parent.

  - name: a collector alerts after failing for 10 minutes
    interval: 1m
    input_series:
      - series: memqos_collection_success{instance="a", collector="audit"}
        values: 0x20
      - series: memqos_collection_success{instance="a", collector="checkpoint"}
        values: 0x5 1x15
    alert_rule_test:
      - eval_time: 9m
        alertname: MemqosCollectionFailed
      - eval_time: 10m
        alertname: MemqosCollectionFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, collector: audit}
            exp_annotations:
              summary: The audit collector is failing on a.
              description: Other alerts for this node are unreliable. Check the log of its memqos pod.
