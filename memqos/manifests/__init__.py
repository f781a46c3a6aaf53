"""Parse the memory-related parts of Kubernetes manifests.

Start with `reader`, which collects the objects, and `resolve`, which decides which pods would run.
They build on `documents`, `runtimes`, `pods` and `admission`, each of which imports only those
before it. `tracing` finds the line on which a rendered size was written.
"""
