kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
kubeadmConfigPatches:
  - |-
    kind: KubeletConfiguration
    reservedSystemCPUs: "0,1"
  - |-
    kind: InitConfiguration
    nodeRegistration:
      kubeletExtraArgs:
        "feature-gates": "CPUManager=true,TopologyManager=true,MemoryManager=true"
        "topology-manager-policy": "single-numa-node"
        "cpu-manager-policy": "static"
        "kube-reserved": "memory=4Gi"
        "system-reserved": "memory=1Gi"
        "reserved-memory": "0:memory=3Gi;1:memory=2148Mi"
        "memory-manager-policy": "Static"
