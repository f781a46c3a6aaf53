- op: replace
  path: /spec/template/spec/containers/0/resources/requests/memory
  value: 128Mi
- op: replace
  path: /spec/template/spec/containers/0/resources/limits/memory
  value: 128m
- op: replace
  path: /spec/template/spec/containers/1/resources
  value:
    requests: {memory: 2Gi}
    limits: {memory: 1Gi}
