"""Model a pod and the workload that it belongs to, and parse both.

Start with `pod`, which is the model. `workload` parses an object, with the help of `spec`.
"""
