"""Reduce kubelet's log to the lines that show how it started.

Start with `startup_lines`, which selects among the lines that `plain_lines` makes of any format.
`wanted_lines` says what remains of a long log, and `wrapped_lines` repairs a pasted one.
`starts` finds the last start among the selected lines.
"""
