"""Find the Kubernetes objects in a document, and the mistakes in how it is written.

Start with `objects`. These modules know nothing about pods.
"""
