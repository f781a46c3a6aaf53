"""The kubelet configuration: files, drop-ins, flags and feature gates.

Start with `config`, which defines the parsed settings. `sources` reads them, and `validation`
finds what kubelet rejects.
"""
