"""Find and read the flags, the file and the drop-ins of a node's kubelet.

Start at `node_config`. It asks `selection`, which decides where the configuration comes from.
"""
