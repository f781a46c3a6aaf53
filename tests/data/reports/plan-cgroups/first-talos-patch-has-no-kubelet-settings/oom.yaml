cluster:
  network:
    cni:
      name: none
---
apiVersion: v1alpha1
kind: OOMConfig
triggerExpression: "false"
