"""Parse a file that has kubelet's settings.

Start at `loader`, which takes a user's file in any supported format. `node_file` decodes a node's
own file as strictly as kubelet does.
"""
