apiVersion: v1alpha1
kind: WorkloadResourceConfig
reserved:
  memory: 2GiB
