"""Read a cluster through the Kubernetes API."""
