"""File access on a live node, a mounted root or an archive."""
