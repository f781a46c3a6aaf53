# Permissions for every command of "kubectl memqos". Bind with a ClusterRoleBinding.
# For --image, also bind the role in node-reader.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: memqos-viewer
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  # Optional. Without it, doctor misses the evictions of pods that were deleted or replaced.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  # WARNING: nodes/proxy is a powerful permission. memqos reads only /configz and /stats/summary,
  # but even "get" opens kubelet's API, which can read the logs of any container and run commands
  # in it.
  - apiGroups: [""]
    resources: [nodes/proxy]
    verbs: [get]
