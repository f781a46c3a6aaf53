"""Run memqos, and check its screens and its JSON reports."""
