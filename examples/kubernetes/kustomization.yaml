# kubectl apply -k examples/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: memqos
resources:
  - base
components:
  # - components/prometheus-operator
  # - components/oom-watcher
images:
  - name: memqos
    newName: registry.example.com/memqos
    newTag: 0.25.0
# Add every patch to this one list. If a file repeats the key, Kustomize drops the earlier list.
patches:
