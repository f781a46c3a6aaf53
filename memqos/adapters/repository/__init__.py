"""Find, render and read the manifests in a repository whose content is not trusted.

Start with `scan`, which reads what `discovery` finds, and renders it in a `workspace`.
"""
