resources:
- ../apps
- sizes.yaml
