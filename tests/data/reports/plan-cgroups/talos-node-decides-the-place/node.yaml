apiVersion: v1
kind: Node
metadata: {name: worker-1}
status:
  capacity: {memory: 16Gi, cpu: "4"}
  nodeInfo: {kubeletVersion: v1.37.0, kernelVersion: 6.18.5-talos}
