"""Read the configuration, flags, version and state of a node's kubelet.

Start with `KubeletReader` in `config`, which every node command uses. `services` finds kubelet's
command line, and `sources` reads the files that it names.
"""
