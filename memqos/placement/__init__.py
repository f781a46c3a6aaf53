"""Decide where and how a change is made on a node.

A rule says only what to change. Start with `steps.place`, which every check calls as its last
step, with the `site.Site` that describes the node. `edits` chooses the file, the flag or the
platform's own setting, from kubelet's `precedence` and the needs of the `platforms`. `settings`
names that place in advice without an edit, `reservations` adds what a reservation needs, and
`talos` replaces the steps that Talos cannot take. `logs` says where a node records its OOM kills.
`undo` places the settings to restore, and `syntax` writes an edit in the form of its place.
"""
