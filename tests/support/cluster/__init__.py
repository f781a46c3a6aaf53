"""Start a real control plane, and build the objects for it."""
