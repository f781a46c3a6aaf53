"""Read results for many nodes from files or Prometheus."""
