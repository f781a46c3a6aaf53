apiVersion: apps/v1
kind: Deployment
metadata:
  name: gallery
  namespace: studio
spec:
  selector:
    matchLabels: {app: gallery}
  template:
    metadata:
      labels: {app: gallery}
    spec:
      containers:
      - name: gallery
        image: gallery:1
        resources:
          requests:
            memory: 256Mi
