apiVersion: v1
kind: Pod
metadata: {name: tides-0, namespace: harbour, uid: uid-0}
spec:
  nodeName: quay-1
  containers:
    - name: main
      image: registry.example/tides
      resources:
        requests: {memory: 256Mi}
        limits: {memory: 512Mi}
status: {phase: Running}
