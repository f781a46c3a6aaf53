# Deny all traffic except scrapes. Add "from" to allow only the namespace of your Prometheus.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: memqos
  namespace: memqos
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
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
