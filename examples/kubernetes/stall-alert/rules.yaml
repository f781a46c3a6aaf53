# A Prometheus alert on kubelet's own metrics. It needs no other part of memqos.
groups:
  - name: memqos-stalls
    interval: 30s
    rules:
      # This metric counts the time in which some task waits. The one for all tasks, whose name has
      # "stalled", stays near zero if a stalled process runs beside a busy one.
      - alert: ContainerWaitsForMemory
        expr: >-
          max by (cluster, namespace, pod, container)
          (rate(container_pressure_memory_waiting_seconds_total{container!="",container!="POD"}[5m]))
          > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            Container {{ $labels.container }} of pod {{ $labels.namespace }}/{{ $labels.pod }}
            waits for memory {{ $value | humanizePercentage }} of the time.
          description: Run kubectl memqos status, and follow its fix for this container.
