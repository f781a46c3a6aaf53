"""Combine the reports about one node into one result, and connect their evidence.

Start with `diagnosis`, which joins the `areas` and the `kills`, and makes their `fixes` agree.
"""
