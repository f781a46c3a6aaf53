"""Read kubelet's settings from files, flags and the formats of other tools.

Start at `files.loader` for a file that a user passes, or at `node.sources` for a node's own
configuration. Both merge what they find with `settings`, which builds on `flags`.
"""
