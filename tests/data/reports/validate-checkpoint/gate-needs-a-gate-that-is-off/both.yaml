machine:
  kubelet:
    extraArgs:
      feature-gates: ClusterTrustBundleProjection=true,ClusterTrustBundle=true
