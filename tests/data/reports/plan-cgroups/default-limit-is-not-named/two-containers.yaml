apiVersion: apps/v1
kind: Deployment
metadata:
  name: thumbs
  namespace: studio
spec:
  selector:
    matchLabels: {app: thumbs}
  template:
    metadata:
      labels: {app: thumbs}
    spec:
      containers:
      - name: proxy
        image: proxy:1
      - name: thumbs
        image: thumbs:1
        resources:
          requests:
            memory: 1Gi
