"""The advice for each cause of an OOM event.

`processes`, `files` and `kernel_memory` are named for what used the memory. `shortages` covers a
full node, `services` a victim outside the pods, and `evidence` an unknown cause.
"""
