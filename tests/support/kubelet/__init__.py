"""Build kubelet's files, flags and processes, and compare memqos with kubelet's answers."""
