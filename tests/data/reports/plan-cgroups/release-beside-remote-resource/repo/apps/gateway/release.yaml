apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: gateway
  namespace: shop
spec:
  interval: 10m
  chart:
    spec:
      chart: ./charts/gateway
      sourceRef: {kind: GitRepository, name: flux-system, namespace: flux-system}
  values:
    resources:
      requests:
        memory: 1Gi
