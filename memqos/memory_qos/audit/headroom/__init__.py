"""Compare a node's memory usage with its eviction thresholds and its reservations.

`node_memory` measures the node, with `signals`, `pods` and `daemons`. `checks` turns the result
into findings, and `shortage` uses it to explain the stalls that other checks found.
"""
