# kubelet 1.37 accepts this configuration, but 1.38 no longer has the feature gate.
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates:
  NodeSwap: true
failSwapOn: false
