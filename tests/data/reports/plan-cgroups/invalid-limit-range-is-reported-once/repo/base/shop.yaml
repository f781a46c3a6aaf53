apiVersion: v1
kind: LimitRange
metadata: {name: d, namespace: shop}
spec:
  limits:
  - type: Container
    default: {memory: 512MB}
---
apiVersion: v1
kind: Pod
metadata: {name: p, namespace: shop}
spec:
  containers: [{name: a, image: a}]
