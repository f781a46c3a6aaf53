- id: memqos-plan-cgroups
  name: memqos plan-cgroups
  description: plan the memory cgroups of these manifests; fails on what kubelet would refuse
  entry: memqos plan-cgroups --allow-empty
  args: [-f, .]
  language: python
  files: \.(ya?ml|json)$
  pass_filenames: false  # limits and sums need all manifests at once
