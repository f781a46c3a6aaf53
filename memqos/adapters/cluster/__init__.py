"""Read a cluster through the Kubernetes API.

Start with `api`, which makes the requests. `reader_pod` reads a node's files from a pod.
"""
