# Deny all traffic except scrapes. This policy covers both DaemonSets.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: memqos
  namespace: memqos
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring  # the namespace of your Prometheus
      ports:
        - port: metrics
---
# Let serve-metrics read its Node. Add "to" with the addresses of your API server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: memqos-api-server
  namespace: memqos
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: memqos
  policyTypes: [Egress]
  egress:
    - ports:
        - port: 443
        - port: 6443
