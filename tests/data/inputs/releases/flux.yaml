apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: web, namespace: shop}
spec:
  targetNamespace: "${NAMESPACE}"
  chart:
    spec: {chart: charts/shop, valuesFiles: [charts/shop/values.yaml], sourceRef: {kind: GitRepository}}
  valuesFrom:
  - {kind: ConfigMap, name: sizes}
  - {kind: ConfigMap, name: sizes, valuesKey: size, targetPath: "a[1].limits.memory", optional: true}
  values: {resources: {limits: {memory: 1Gi}, requests: {memory: "${size}"}}, replicas: "${REPLICAS:=2}"}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps}
spec: {path: ./, postBuild: {substitute: {size: 512Mi}, substituteFrom: [{kind: ConfigMap, name: sizes}]}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: sizes}
data: {values.yaml: "db: {requests: {memory: 512}}", size: "'1Gi'"}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: db}
spec: {chartRef: {kind: OCIRepository, name: db}}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: {name: db}
spec: {url: "oci://registry.example/charts/db", ref: {tag: 1.0.0}}
