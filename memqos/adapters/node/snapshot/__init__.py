"""Save the files that memqos reads from a node, so that commands can run elsewhere.

Start with `capture`, which collects the `contents` that `save` writes.
"""
