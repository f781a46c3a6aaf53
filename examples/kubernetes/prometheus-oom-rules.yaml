# Prometheus alerts for "memqos watch-oom".
groups:
  - name: memqos-oom
    interval: 1m
    rules:
      # Without --kill, the outcome is dry-run.
      - alert: MemqosOomHandlerActed
        expr: increase(memqos_oom_actions_total{outcome=~"killed|partly-killed|dry-run"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: >-
            The OOM handler on {{ $labels.instance }} selected a victim ({{ $labels.outcome }}).
          description: >-
            The OOM trigger fired. Check the watch-oom log or its --actions file for the selected
            pod.

      # The outcomes dry-run and held-back are intentional, so they are excluded.
      - alert: MemqosOomHandlerDidNotKill
        expr: >-
          sum without (outcome)
          (increase(memqos_oom_actions_total{outcome=~"none|empty|gone|refused|failed"}[10m])) > 0
          unless
          sum without (outcome)
          (increase(memqos_oom_actions_total{outcome=~"killed|partly-killed"}[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: >-
            The OOM handler on {{ $labels.instance }} triggered but did not kill a pod.
          description: >-
            No pod was eligible, or the kill failed. Check the watch-oom log, and run memqos
            select-victim on the node to see which pods are eligible.

      # A handler that reported in the last day is down or has stopped sampling. The alert does
      # not fire for a handler that Prometheus no longer scrapes.
      - alert: MemqosOomHandlerDown
        expr: >-
          up == 0 and on (job, instance) last_over_time(memqos_oom_missed_ticks_total[1d])
          or sum without (outcome) (rate(memqos_oom_cycles_total[5m])) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            The OOM handler on {{ $labels.instance }} is not running.
          description: >-
            The node may stall before the kernel OOM killer acts. Check the watch-oom log and
            restart the handler.

      # One kill can delay up to ten samples at the default interval of 500ms.
      - alert: MemqosOomHandlerLate
        expr: >-
          rate(memqos_oom_missed_ticks_total[10m])
          / (rate(memqos_oom_missed_ticks_total[10m])
          + sum without (outcome) (rate(memqos_oom_cycles_total[10m])))
          > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The OOM handler on {{ $labels.instance }} is missing {{ $value | humanizePercentage }}
            of its samples.
          description: >-
            The handler is short of CPU time or is waiting for memory or disk. Raise its resource
            requests, or increase sampleInterval.

      - alert: MemqosOomHandlerFailing
        expr: >-
          sum without (outcome) (rate(memqos_oom_cycles_total{outcome=~".+-error"}[10m]))
          / sum without (outcome) (rate(memqos_oom_cycles_total[10m]))
          > 0.5
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the OOM handler cycles on {{ $labels.instance }}
            are failing.
          description: >-
            The handler cannot read the cgroups or evaluate its trigger. Check the watch-oom log
            for the error.
