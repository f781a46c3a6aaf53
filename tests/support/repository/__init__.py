"""Write repositories of manifests and charts, serve charts, and plan them."""
