apiVersion: v1
kind: Pod
metadata: {name: batch}
spec:
  containers: [{name: batch, image: batch}]
