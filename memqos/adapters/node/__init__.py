"""Read and write the state of one node."""
