"""The kubelet configuration: files, drop-ins, flags and feature gates."""
