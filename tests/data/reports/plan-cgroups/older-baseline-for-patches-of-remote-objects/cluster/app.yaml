apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: app, namespace: flux-system}
spec:
  path: ./app
  sourceRef: {kind: GitRepository, name: flux-system}
  patches:
  - target: {kind: StatefulSet, name: db}
    patch: |
      - op: replace
        path: /spec/template/spec/containers/0/resources/limits/memory
        value: 64m
      - op: replace
        path: /spec/template/spec/containers/0/resources/requests/memory
        value: 32Mi
