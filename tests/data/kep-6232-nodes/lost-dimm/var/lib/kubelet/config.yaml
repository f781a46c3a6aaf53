apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates:
  MemoryManagerDriftTolerance: true
memoryManagerPolicy: Static
memoryManagerPolicyOptions:
  memory-drift-tolerance: auto
reservedMemory:
- numaNode: 0
  limits:
    memory: 150Mi
- numaNode: 1
  limits:
    memory: 150Mi
kubeReserved:
  memory: 100Mi
systemReserved:
  memory: 100Mi
evictionHard:
  memory.available: 100Mi
