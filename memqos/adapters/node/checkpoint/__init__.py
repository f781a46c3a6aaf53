"""Read, check and repair a node's Memory Manager checkpoint.

Start with `reader`, which collects the inputs of a check. `report` runs the check, and
`rebaseline` runs the repair. Only `writer` changes the checkpoint.
"""
