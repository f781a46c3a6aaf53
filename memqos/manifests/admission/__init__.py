"""Default and validate a new pod as the API server does, under LimitRanges and quotas.

Start with `api_server`. `policies` reads the objects that it applies.
"""
