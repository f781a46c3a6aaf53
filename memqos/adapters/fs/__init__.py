"""File access on a live node, a mounted root or an archive.

Start with `host`, the interface through which every adapter reads a node.
"""
