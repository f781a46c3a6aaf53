"""Run CEL expressions as Talos does.

celpy parses and evaluates. This package adds what celpy lacks: cel-go's static type check,
optional values, Go's arithmetic and durations, and limits on an expression's length and cost.
Start reading at `memqos.cel.program`. Importing the package itself does not load celpy.
"""
