"""Read and write the state of one node.

Start with `kubelet`, which reads the configuration for `checkpoint` and for `audit`.
"""
