# Additional permissions for "kubectl memqos -n memqos-reader --image IMAGE".
#
# WARNING: anyone who can create pods in this namespace has root access to every node.
apiVersion: v1
kind: Namespace
metadata:
  name: memqos-reader
  labels:
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: memqos-node-reader
  namespace: memqos-reader
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, get, delete]
  # kubectl attaches with GET over WebSocket, and with POST over SPDY.
  - apiGroups: [""]
    resources: [pods/attach]
    verbs: [create, get]
