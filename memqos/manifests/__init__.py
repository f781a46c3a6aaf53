"""Parse the memory-related parts of Kubernetes manifests.

`read_manifests` collects the objects, and `admit` applies their LimitRanges and RuntimeClasses.
`tracing` finds the line on which a rendered size was written.
"""
