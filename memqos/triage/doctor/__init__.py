"""Combine the reports about one node into one result, and connect their evidence.

Start with `diagnosis`, which joins the results of `startup`, `cgroups` and `kills`, and makes
their `fixes` agree. A kill passes through `kill_analysis` and `kill_findings`, and then `kills`.
"""
