#!/bin/bash
set -o xtrace
mkdir -p /etc/kubernetes/kubelet.conf.d
cat > /etc/kubernetes/kubelet.conf.d/10-mem.conf <<'EOF'
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryManagerPolicy: Static
systemReserved:
  memory: 1Gi
reservedMemory:
- numaNode: 0
  limits:
    memory: 1124Mi
EOF
systemctl restart kubelet
