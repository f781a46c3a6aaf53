"""Predict whether kubelet starts with its Memory Manager checkpoint, and how to fix it.

Each stage imports only those before it:

1. `checkpoint` decodes and encodes the file.
2. `policy` is the port of kubelet's Memory Manager.
3. `startup` adds kubelet's other checks, and predicts whether it starts.
4. `remediation` chooses a fix.
5. `reports` turns the result and the fix into findings.

Sizes are in bytes. Invalid input raises `memqos.errors.InputError`. Use
`memqos.adapters.read_validation_input` to read the inputs from a node or a snapshot.
"""
