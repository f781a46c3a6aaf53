namespace: shop
namePrefix: p-
resources: [https://files.example.invalid/install.yaml]
patches:
- path: a.yaml
- path: b.yaml
- path: ops.yaml
  target: {kind: Deployment, name: ops}
- target: {kind: Deployment, labelSelector: a=b}
  patch: |
    - op: replace
      path: /spec/template/spec/initContainers/0/resources/limits/memory
      value: 256m
    - op: add
      path: /spec/template/spec/initContainers/0/resources/limit
      value: {memory: 1Gi}
