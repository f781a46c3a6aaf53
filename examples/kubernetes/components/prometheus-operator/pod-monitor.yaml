apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: memqos
  namespace: memqos
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: [memqos, memqos-watch-oom]
  podMetricsEndpoints:
    - port: metrics
      interval: 1m
      relabelings:
        # The alerts and the dashboard identify a node by the instance label.
        - sourceLabels: [__meta_kubernetes_pod_node_name]
          targetLabel: instance
