"""Find what a manifest gets wrong by itself, on any node, and build the edits that correct it.

Start with `amount_checks`, which checks each request and limit. `other_checks` has the sizes of
runtimes and volumes, and `pod_edits` builds the fixes for all folders of the plan.
"""
