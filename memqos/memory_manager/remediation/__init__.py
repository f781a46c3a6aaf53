"""Fixes for a checkpoint or configuration that kubelet rejects."""
