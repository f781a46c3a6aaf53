"""Combine the reports about one node into one result, and connect their evidence."""
