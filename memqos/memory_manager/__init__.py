"""Predict whether kubelet starts with its Memory Manager checkpoint, and how to fix it.

- `parse_iomem` measures the kernel image and calculates the automatic drift tolerance.
- `compare_drift` compares the memory of each NUMA node with its recorded size.
- `validate_checkpoint` runs kubelet's startup checks.
- `rebaseline` updates a checkpoint to match the current boot.

Sizes are in bytes. Invalid input raises `memqos.errors.InputError`. Use
`memqos.adapters.read_validation_input` to read the inputs from a node or a snapshot.
"""
