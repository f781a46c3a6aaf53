# promtool test rules rules-test.yaml
#
# Each series starts at a counter that kubelet 1.34.3 reported, and rises by the share of the last
# minute in which that container had waited.
rule_files:
  - rules.yaml
evaluation_interval: 30s

tests:
  - name: a heap and a tmpfs above memory.high alert after 10 minutes, but page cache does not
    interval: 1m
    input_series:
      - series: container_pressure_memory_waiting_seconds_total{namespace="shop", pod="heap", container="app", id="1"}
        values: 663.298+57.228x20
      - series: container_pressure_memory_waiting_seconds_total{namespace="shop", pod="scratchpad", container="app", id="2"}
        values: 568.527+25.77x20
      # It rereads a file at memory.high.
      - series: container_pressure_memory_waiting_seconds_total{namespace="shop", pod="index", container="app", id="3"}
        values: 121.521+4.572x20
      # It streams a file at memory.high.
      - series: container_pressure_memory_waiting_seconds_total{namespace="shop", pod="backup", container="app", id="4"}
        values: 40.076+0.588x20
      # The cgroups of the pod and of the node repeat the pressure of the container.
      - series: container_pressure_memory_waiting_seconds_total{namespace="shop", pod="heap", container="", id="5"}
        values: 664.079+57.228x20
      - series: container_pressure_memory_waiting_seconds_total{id="/"}
        values: 683.377+57.228x20
    alert_rule_test:
      - eval_time: 10m
        alertname: ContainerWaitsForMemory
      - eval_time: 18m
        alertname: ContainerWaitsForMemory
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: heap, container: app}
            exp_annotations:
              summary: Container app of pod shop/heap waits for memory 95.38% of the time.
              description: &description Run kubectl memqos status, and follow its fix for this container.
          - exp_labels: {severity: warning, namespace: shop, pod: scratchpad, container: app}
            exp_annotations:
              summary: Container app of pod shop/scratchpad waits for memory 42.95% of the time.
              description: *description

  - name: a stall of five minutes does not alert
    interval: 1m
    input_series:
      - series: container_pressure_memory_waiting_seconds_total{namespace="shop", pod="scratchpad", container="app"}
        values: 275.097+54.606x5 548.127x15
    alert_rule_test:
      - eval_time: 11m
        alertname: ContainerWaitsForMemory
