# promtool test rules prometheus-oom-rules-test.yaml
rule_files:
  - prometheus-oom-rules.yaml
evaluation_interval: 1m

tests:
  # Every outcome is exported from the start.
  - name: each OOM handler action alerts for 10 minutes, including the first
    interval: 1m
    input_series:
      - series: memqos_oom_actions_total{instance="first", outcome="killed"}
        values: 0x10 1x40
      - series: memqos_oom_actions_total{instance="again", outcome="partly-killed"}
        values: 3x19 4x30
      - series: memqos_oom_actions_total{instance="dry", outcome="dry-run"}
        values: 0x10 2x40
      - series: memqos_oom_actions_total{instance="held", outcome="held-back"}
        values: 0x10 2x40
    alert_rule_test:
      - eval_time: 19m
        alertname: MemqosOomHandlerActed
        exp_alerts:
          - exp_labels: {severity: warning, instance: first, outcome: killed}
            exp_annotations:
              summary: >-
                The OOM handler on first selected a victim (killed).
              description: >-
                The OOM trigger fired. Check the watch-oom log or its --actions file for the
                selected pod.
          - exp_labels: {severity: warning, instance: dry, outcome: dry-run}
            exp_annotations:
              summary: >-
                The OOM handler on dry selected a victim (dry-run).
              description: >-
                The OOM trigger fired. Check the watch-oom log or its --actions file for the
                selected pod.
      - eval_time: 27m
        alertname: MemqosOomHandlerActed
        exp_alerts:
          - exp_labels: {severity: warning, instance: again, outcome: partly-killed}
            exp_annotations:
              summary: >-
                The OOM handler on again selected a victim (partly-killed).
              description: >-
                The OOM trigger fired. Check the watch-oom log or its --actions file for the
                selected pod.
      - eval_time: 35m
        alertname: MemqosOomHandlerActed
        exp_alerts: &none []
      - eval_time: 30m
        alertname: MemqosOomHandlerDidNotKill
        exp_alerts: *none

  - name: a trigger without a victim alerts
    interval: 1m
    input_series:
      - series: memqos_oom_actions_total{instance="nobody", outcome="none"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="empty", outcome="empty"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="refused", outcome="refused"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="failed", outcome="failed"}
        values: 7x9 8x30
      - series: memqos_oom_actions_total{instance="then", outcome="empty"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="then", outcome="killed"}
        values: 2x9 3x30
      - series: memqos_oom_actions_total{instance="some", outcome="failed"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="some", outcome="partly-killed"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="asked for", outcome="dry-run"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="asked for", outcome="held-back"}
        values: 0x10 1x30
      - series: memqos_oom_actions_total{instance="long ago", outcome="failed"}
        values: 5x40
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="MemqosOomHandlerDidNotKill"})
        eval_time: 12m
        exp_samples:
          - labels: '{instance="nobody"}'
            value: 1
          - labels: '{instance="empty"}'
            value: 1
          - labels: '{instance="refused"}'
            value: 1
          - labels: '{instance="failed"}'
            value: 1
    alert_rule_test:
      - eval_time: 25m
        alertname: MemqosOomHandlerDidNotKill
        exp_alerts: *none

  # "gone" is down, "stuck" responds but runs no cycles, "moved" is no longer a target, and "other"
  # is not memqos.
  - name: a stopped OOM handler alerts after 5 minutes
    interval: 1m
    input_series:
      - series: up{job="oom", instance="gone"}
        values: 1x9 0x150
      - series: memqos_oom_missed_ticks_total{job="oom", instance="gone"}
        values: 0x9 _x150
      - series: up{job="oom", instance="stuck"}
        values: 1x150
      - series: memqos_oom_missed_ticks_total{job="oom", instance="stuck"}
        values: 0x150
      - series: memqos_oom_cycles_total{job="oom", instance="stuck", outcome="no-fire"}
        values: 0+120x9 1080x150
      - series: memqos_oom_cycles_total{job="oom", instance="stuck", outcome="fire"}
        values: 1x150
      - series: up{job="oom", instance="fine"}
        values: 1x150
      - series: memqos_oom_missed_ticks_total{job="oom", instance="fine"}
        values: 0x150
      - series: memqos_oom_cycles_total{job="oom", instance="fine", outcome="no-fire"}
        values: 0+120x150
      - series: memqos_oom_cycles_total{job="oom", instance="fine", outcome="fire"}
        values: 1x150
      - series: up{job="oom", instance="moved"}
        values: 1x9 _x150
      - series: memqos_oom_missed_ticks_total{job="oom", instance="moved"}
        values: 0x9 _x150
      - series: up{job="node", instance="other"}
        values: 1x9 0x150
    promql_expr_test:
      - expr: &down count by (instance) (ALERTS{alertname="MemqosOomHandlerDown", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: *down
        eval_time: 15m
        exp_samples:
          - labels: '{instance="gone"}'
            value: 1
      - expr: *down
        eval_time: 30m
        exp_samples: &both
          - labels: '{instance="gone"}'
            value: 1
          - labels: '{instance="stuck"}'
            value: 1
      - expr: *down
        eval_time: 2h
        exp_samples: *both

  # A 500ms interval is 120 samples per minute.
  - name: an OOM handler that misses more than 10% of its ticks alerts
    interval: 1m
    input_series:
      - series: memqos_oom_missed_ticks_total{instance="late"}
        values: 0+13x30
      - series: memqos_oom_cycles_total{instance="late", outcome="no-fire"}
        values: 0+106x30
      - series: memqos_oom_cycles_total{instance="late", outcome="fire"}
        values: 0+1x30
      - series: memqos_oom_missed_ticks_total{instance="busy"}
        values: 0+11x30
      - series: memqos_oom_cycles_total{instance="busy", outcome="no-fire"}
        values: 0+109x30
    promql_expr_test:
      - expr: &late count by (instance) (ALERTS{alertname="MemqosOomHandlerLate", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: *late
        eval_time: 6m
        exp_samples:
          - labels: '{instance="late"}'
            value: 1

  - name: failing OOM handler cycles alert
    interval: 1m
    input_series:
      - series: memqos_oom_cycles_total{instance="collect", outcome="collect-error"}
        values: 0+61x30
      - series: memqos_oom_cycles_total{instance="collect", outcome="no-fire"}
        values: 0+59x30
      - series: memqos_oom_cycles_total{instance="eval", outcome="eval-error"}
        values: 0+120x30
      - series: memqos_oom_cycles_total{instance="half", outcome="eval-error"}
        values: 0+60x30
      - series: memqos_oom_cycles_total{instance="half", outcome="no-fire"}
        values: 0+60x30
    promql_expr_test:
      - expr: &blind count by (instance) (ALERTS{alertname="MemqosOomHandlerFailing", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: *blind
        eval_time: 6m
        exp_samples:
          - labels: '{instance="collect"}'
            value: 1
          - labels: '{instance="eval"}'
            value: 1
