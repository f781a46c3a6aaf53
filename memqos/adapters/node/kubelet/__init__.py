"""Read the configuration, flags, version and state of a node's kubelet.

Start with `KubeletReader` in `config`, which every node command uses. It combines the user's files
(`given_config`) with the node's (`sources`). To find those, `service` reads how kubelet starts.
"""
