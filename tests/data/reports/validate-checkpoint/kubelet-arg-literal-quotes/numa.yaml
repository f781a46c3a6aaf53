kubelet-arg:
- reserved-memory="0:memory=1Gi"
