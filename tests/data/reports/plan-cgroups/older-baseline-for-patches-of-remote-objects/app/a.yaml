apiVersion: apps/v1
kind: Deployment
metadata: {name: search}
spec:
  template:
    spec:
      containers:
      - name: app
        resources:
          limits:
            memory: 512m
      - name: two
        resources:
          requests:
            memory: 2Gi
          limits:
            memory: 1Gi
      - name: three
        resources:
          limit:
            memory: 1Gi
      - name: four
        resource:
          limits:
            memory: 1Gi
