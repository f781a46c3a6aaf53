kind: KubeletConfiguration
apiVersion: kubelet.config.k8s.io/v1beta1
memoryManagerPolicy: Static
systemReserved: {memory: 1Gi}
kubeReserved: {memory: 924Mi}
reservedMemory:
- numaNode: 0
  limits: {memory: 1Gi}
- numaNode: 1
  limits: {memory: 1Gi}
