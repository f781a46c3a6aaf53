apiVersion: v1
kind: Pod
metadata:
  name: model
spec:
  resources:
    requests: {memory: 40Gi}
  containers:
  - name: model
    image: registry.example/model:1
