# The results depend on the kubelet version, which a pod can read only from its Node object.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: memqos
  namespace: memqos
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: memqos-metrics
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: memqos-metrics
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: memqos-metrics
subjects:
  - kind: ServiceAccount
    name: memqos
    namespace: memqos
