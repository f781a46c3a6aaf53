"""Parsers for generic formats: YAML, JSON, gzip and Go durations."""
