apiVersion: v1
kind: Namespace
metadata:
  name: memqos
  labels:
    # Only this Pod Security level allows hostPath volumes.
    pod-security.kubernetes.io/enforce: privileged
---
# Some clusters, including GKE, admit system-node-critical pods only if a quota allows them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: memqos
  namespace: memqos
spec:
  hard:
    pods: 1G
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: [system-node-critical]
