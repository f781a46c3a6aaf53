apiVersion: k0s.k0sproject.io/v1beta1
kind: ClusterConfig
metadata: {name: k0s}
spec:
  featureGates:
  - name: SidecarContainers
    enabled: true
    components: [kube-apiserver]
  workerProfiles:
  - name: numa
    values:
      systemReserved: {memory: 512Mi}
      kubeReserved: {memory: 256Mi}
      featureGates: {SidecarContainers: true}
