apiVersion: db.example/v1
kind: Cluster
metadata:
  name: orders
spec:
  resources:
    requests: {cpu: 2, memory: 3Gi}
    limits: {cpu: 1, memory: 2Gi}
