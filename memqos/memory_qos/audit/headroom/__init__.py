"""Compare a node's memory usage with its eviction threshold and its reservations."""
