apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryManagerPolicy: Static
reservedMemory:
- numaNode: 0
  limits:
    memory: 100Mi
- numaNode: 1
  limits:
    memory: 100Mi
systemReserved:
  memory: 100Mi
evictionHard:
  memory.available: 100Mi
featureGates:
  MemoryQoS: false
cgroupDriver: cgroupfs
