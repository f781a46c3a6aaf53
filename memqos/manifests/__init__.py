"""Parse the memory-related parts of Kubernetes manifests.

`read_manifests` collects the objects, and `admit` applies their LimitRanges and RuntimeClasses.
"""
