apiVersion: v1
kind: LimitRange
metadata:
  name: sizes
  namespace: billing
spec:
  limits:
  - type: Container
    default:
      memory: 4Gi
    defaultRequest:
      memory: 256Mi
