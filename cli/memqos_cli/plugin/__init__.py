"""The kubectl plugin, ``kubectl memqos``."""
