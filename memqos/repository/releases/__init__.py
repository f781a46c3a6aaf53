"""Work out what a Flux HelmRelease or an Argo CD Application asks Helm to render.

A *release* is a chart with the name, namespace and values that one such object declares.
"""
