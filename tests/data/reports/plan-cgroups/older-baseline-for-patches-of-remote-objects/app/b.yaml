apiVersion: apps/v1
kind: Deployment
metadata: {name: search}
spec:
  template:
    spec:
      containers:
      - name: app
        resources:
          requests:
            memory: 256Mi
