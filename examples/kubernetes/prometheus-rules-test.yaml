# promtool test rules prometheus-rules-test.yaml
rule_files:
  - prometheus-rules.yaml
evaluation_interval: 1m

tests:
  - name: a rejected checkpoint alerts after 10 minutes
    interval: 1m
    input_series:
      - series: memqos_kubelet_starts{instance="refused"}
        values: 1x4 0x20
      - series: memqos_kubelet_starts{instance="brief"}
        values: 1x4 0x5 1x20
      - series: memqos_kubelet_starts{instance="fine"}
        values: 1x30
    alert_rule_test:
      - eval_time: 14m
        alertname: MemqosKubeletWillNotStart
        exp_alerts: []
      - eval_time: 15m
        alertname: MemqosKubeletWillNotStart
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: refused
            exp_annotations:
              summary: >-
                kubelet on refused will fail when it restarts.
              description: >-
                A checkpoint does not match the node, or the kubelet configuration is invalid.
                A running kubelet is not affected. Run memqos validate-checkpoint on the node for
                the fix.

  - name: a policy that the pod cannot see warns once after 10 minutes
    interval: 1m
    input_series:
      - series: memqos_checkpoint_decision{instance="unseen", drift_tolerance="configured", reason="policy-not-visible"}
        values: 1x20
      - series: memqos_checkpoint_decision{instance="unseen", drift_tolerance="auto", reason="policy-not-visible"}
        values: 1x20
      - series: memqos_checkpoint_decision{instance="fine", drift_tolerance="configured", reason="equal"}
        values: 1x20
    promql_expr_test:
      - expr: count by (instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{instance="unseen", severity="warning"}'
            value: 1

  - name: a mounted file that the node has replaced warns once after 10 minutes
    interval: 1m
    input_series:
      - series: memqos_checkpoint_decision{instance="edited", drift_tolerance="configured", reason="mounted-file-replaced"}
        values: 1x20
      - series: memqos_checkpoint_decision{instance="edited", drift_tolerance="auto", reason="mounted-file-replaced"}
        values: 1x20
      - series: memqos_checkpoint_decision{instance="fine", drift_tolerance="configured", reason="equal"}
        values: 1x20
    promql_expr_test:
      - expr: count by (instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="MemqosMountedFileReplaced", instance="edited", severity="warning"}'
            value: 1

  # With a 44Mi image, the tolerance is 108Mi (113246208 bytes), and 80% is 90596966.4.
  - name: drift of a boot is remembered for a day after the checkpoint was re-baselined
    interval: 1m
    input_series:
      - series: memqos_numa_node_memory_drift_bytes{instance="derived", numa_node="0"}
        values: -90596967x3 0x10 _x1500
      - series: memqos_numa_node_memory_drift_bytes{instance="derived", numa_node="1"}
        values: 90596966x3 0x10 _x1500
      - series: memqos_kernel_image_bytes{instance="derived"}
        values: 46137344x13 _x1500
      - series: kubelet_memory_manager_drift_tolerance_bytes{instance="derived"}
        values: 0x13 _x1500
    promql_expr_test:
      - expr: memqos:memory_drift_bound_bytes
        eval_time: 0m
        exp_samples:
          - labels: memqos:memory_drift_bound_bytes{instance="derived"}
            value: 113246208
      - expr: memqos:memory_drift_bytes
        eval_time: 0m
        exp_samples:
          - labels: memqos:memory_drift_bytes{instance="derived", numa_node="0"}
            value: 90596967
          - labels: memqos:memory_drift_bytes{instance="derived", numa_node="1"}
            value: 90596966
    alert_rule_test:
      - eval_time: 12h
        alertname: MemqosDriftNearTolerance
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: derived
              numa_node: "0"
            exp_annotations:
              summary: >-
                NUMA node 0 on derived drifted by 86.4MiB.
              description: >-
                The drift exceeds 80% of the tolerance, so kubelet may fail to start after a
                reboot. Run memqos derive-tolerance on the node.
      - eval_time: 1450m
        alertname: MemqosDriftNearTolerance
        exp_alerts: []

  - name: an explicit tolerance overrides the derived one
    interval: 1m
    input_series:
      - series: memqos_numa_node_memory_drift_bytes{instance="explicit", numa_node="0"}
        values: -9000000x10
      - series: memqos_kernel_image_bytes{instance="explicit"}
        values: 46137344x10
      - series: kubelet_memory_manager_drift_tolerance_bytes{instance="explicit"}
        values: 10000000x10
    promql_expr_test:
      - expr: count by (instance, numa_node) (ALERTS{alertname="MemqosDriftNearTolerance"})
        eval_time: 5m
        exp_samples:
          - labels: '{instance="explicit", numa_node="0"}'
            value: 1

  - name: kubelet metrics are sufficient, and an unknown tolerance does not alert
    interval: 1m
    input_series:
      - series: kubelet_memory_manager_drift_bytes{job="kubelet", instance="own", numa_node="0"}
        values: 95000000x10
      - series: kubelet_memory_manager_drift_tolerance_bytes{job="kubelet", instance="own"}
        values: 113246208x10
      - series: memqos_numa_node_memory_drift_bytes{instance="unknown", numa_node="0"}
        values: -95000000x10
    promql_expr_test:
      - expr: count by (instance, numa_node) (ALERTS{alertname="MemqosDriftNearTolerance"})
        eval_time: 5m
        exp_samples:
          - labels: '{instance="own", numa_node="0"}'
            value: 1

  # "never" does not run memqos, and "gone" is no longer a target.
  - name: a node without metrics since boot alerts after 15 minutes
    interval: 1m
    input_series:
      - series: up{job="node", instance="down"}
        values: 1x9 0x50
      - series: memqos_node_info{job="node", instance="down"}
        values: 1x9 _x50
      - series: up{job="node", instance="never"}
        values: 0x60
      - series: memqos_node_info{job="node", instance="gone"}
        values: 1x9 _x50
      - series: up{job="node", instance="booted"}
        values: 1x60
      - series: node_boot_time_seconds{job="node", instance="booted"}
        values: 0x9 600x50
      - series: node_textfile_mtime_seconds{job="node", instance="booted", file="memqos.prom"}
        values: 540x60
      - series: node_boot_time_seconds{job="node", instance="well"}
        values: 600x60
      - series: node_textfile_mtime_seconds{job="node", instance="well", file="memqos.prom"}
        values: 600x60
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="MemqosNodeSilent", alertstate="firing"})
        eval_time: 24m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="MemqosNodeSilent", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - labels: '{instance="down"}'
            value: 1
          - labels: '{instance="booted"}'
            value: 1

  # Covers the file labels of both old and new node_exporter versions.
  - name: a stale textfile alerts even if other textfiles are fresh
    interval: 1m
    input_series:
      - series: node_textfile_mtime_seconds{instance="old", file="memqos.prom"}
        values: 0x60
      - series: node_textfile_mtime_seconds{instance="new", file="/host/textfile/memqos.prom"}
        values: 0x60
      - series: node_textfile_mtime_seconds{instance="alive", file="memqos.prom"}
        values: 0+60x60
      - series: node_textfile_mtime_seconds{instance="other", file="/host/textfile/not-memqos.prom"}
        values: 0x60
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="MemqosMetricsStale", alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="MemqosMetricsStale", alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - labels: '{instance="old"}'
            value: 1
          - labels: '{instance="new"}'
            value: 1
