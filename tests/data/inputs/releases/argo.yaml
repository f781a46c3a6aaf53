apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: all}
spec:
  template:
    metadata: {name: "{{ .name }}"}
    spec:
      destination: {namespace: shop}
      sources:
      - path: charts/shop
        helm:
          valueFiles: [values.yaml, $values/charts/shop/values.yaml]
          values: "db: {resources: {limits: {memory: {{ .size }} }}}"
          parameters: [{name: "a\\.b[0].limits.memory", value: "{1,2}", forceString: true}]
          fileParameters: [{name: c, path: d}]
      - {repoURL: registry.example, chart: db, helm: {valuesObject: {limits: {memory: 1Gi}}}}
