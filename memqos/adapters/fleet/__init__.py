"""Read the snapshots of many nodes."""
