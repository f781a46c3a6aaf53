"""Build OOM reports, and the configurations and expressions of Talos' OOM handler."""
