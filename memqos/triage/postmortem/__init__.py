"""Explain OOM kills from logs.

Start with `report`, which runs the steps: `parsing` turns a log into `events`, `context` adds what
else is known, `causes` explains each event, and `grouping` combines the results by workload.
`comparison` checks them against the node as it is now.
"""
