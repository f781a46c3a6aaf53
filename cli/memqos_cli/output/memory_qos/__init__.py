"""Render Memory QoS results."""
