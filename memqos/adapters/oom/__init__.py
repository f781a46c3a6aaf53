"""I/O for the userspace OOM handler."""
