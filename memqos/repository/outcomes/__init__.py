"""Step 3: read what Helm or Kustomize has printed for a target. Start with `reading`."""
