"""Explain OOM kills from logs.

`parsing` turns a log into `events`, `causes` explains each event, and `report` groups the results
by workload. `changes` compares them with the node as it is now.
"""
