"""Read the configuration, flags, version and state of a node's kubelet.

Start with `KubeletReader` in `config`, which every node command uses. It combines the user's files
(`given_config`) with the node's (`node_config`). To find those, `services` selects the unit that
starts kubelet, `installation` reads its command, and `sources` decides which flags count.
"""
