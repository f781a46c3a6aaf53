"""Merge what each source says about kubelet's settings into one configuration.

Start at `fragment`, which holds one source. `overrides` combines the sources, and `effective`
returns the typed result.
"""
