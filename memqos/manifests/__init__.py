"""Parse the memory-related parts of Kubernetes manifests.

`parse_manifests` returns the pods and nodes in its input, and applies the input's LimitRanges and
RuntimeClasses.
"""
