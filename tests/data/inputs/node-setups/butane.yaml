variant: flatcar
version: 1.0.0
storage:
  files:
    - path: /etc/kubernetes/kubelet.yaml
      mode: 0644
      contents:
        inline: |
          apiVersion: kubelet.config.k8s.io/v1beta1
          kind: KubeletConfiguration
          memoryManagerPolicy: Static
          systemReserved:
            memory: 1Gi
systemd:
  units:
    - name: kubelet.service
      enabled: true
      contents: |
        [Service]
        ExecStart=/opt/bin/kubelet --config=/etc/kubernetes/kubelet.yaml
