# The proposed configuration, which also protects memory requests.
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: systemd
systemReserved: {memory: 1Gi}
kubeReserved: {memory: 1Gi}
memoryThrottlingFactor: 0.9
memoryReservationPolicy: TieredReservation
