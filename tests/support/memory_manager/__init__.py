"""Build nodes that have a checkpoint."""
