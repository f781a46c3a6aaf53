"""Understand a kustomization: what it refers to, and where its output comes from."""
