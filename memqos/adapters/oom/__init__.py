"""I/O for the userspace OOM handler.

Start with `reader`, which takes one sample. `watcher` acts on samples, and only `kill` kills.
"""
