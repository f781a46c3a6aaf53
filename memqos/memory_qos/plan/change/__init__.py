"""Preview what a new kubelet configuration or version does to a node.

Start with `comparison`, which takes the plans from before and after the change.
"""
