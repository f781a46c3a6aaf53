"""Say how to check a change whose files memqos refuses to check against a node.

The reader has just edited a copy of one file. A hint to edit "a copy" and omit the option would
get that reader an OK for the unchanged node, so each hint says whose files must have the change.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from memqos.base.distributions import TALOS, Distribution
from memqos.kubelet.sources.node.sources import NodeSources
from memqos.kubelet.sources.settings.fragment import CONFIGZ_COMMAND, WHOLE_COMMAND
from memqos.kubelet.sources.settings.passed_files import GivenConfig


# Without its unit, a copy does not show that kubelet reads the edited file. A snapshot has only
# the merged settings, so memqos would ignore a file that is added to it.
_WHAT_TO_COPY: Final = (
    "The copy needs the systemd unit, every file of settings, the checkpoints and parts of /proc "
    "and /sys, so make it with the commands in memqos' guide "
    "docs/any-node.md#collect-files-with-a-shell-script, and not with 'memqos snapshot'"
)


class NodeRoot(NamedTuple):
    """Where memqos reads the node's files."""

    path: str  # "/" on the node itself
    is_archive: bool
    distribution: Distribution


def describe_other_ways(given: GivenConfig, node: NodeSources, root: NodeRoot) -> str:
    """Return what to do with the change in the refused files, as text that follows "Instead"."""
    # If only --diff were omitted, the old files in --kubelet-config would hide the node's edit.
    has_diff = given.files[-1].is_proposed
    options = "--diff or --kubelet-config" if has_diff else "--kubelet-config"
    how_to_pass = "with --kubelet-config, and omit --diff" if has_diff else "with --kubelet-config"

    if root.distribution == TALOS:  # Nobody can edit the files that Talos generates.
        return (
            "make the change in the node's machine configuration, or in the output of "
            f"{CONFIGZ_COMMAND}, and pass only that file {how_to_pass}"
        )
    if _would_miss_edit(node, root) or _would_keep_old_flags(given, node):
        if given.fragment.shows_defaults:  # The kubectl plugin can add configz to any files.
            return _describe_edit_on_node("memqos on the node", options)
        if node.is_rancher:  # k3s and RKE2 show no command line of kubelet.
            return (
                f"make the change in the output of {CONFIGZ_COMMAND}, and pass only that file "
                f"{how_to_pass}. If kubelet is down, make the change on the node, in kubelet-arg "
                "or in the file that has the setting now. Then take a new snapshot, and check it "
                f"without {options}"
            )
        return (
            f"save the command that starts kubelet in a file. Then pass {WHOLE_COMMAND}, "
            f"including your change, {how_to_pass}"
        )

    if root.path == "/":
        return _describe_edit_on_node("this command", options)
    return (
        f"make the change in the node's own files in the directory '{root.path}', and only then "
        f"run this command without {options}. To leave them as they are, copy that whole "
        "directory, make the change in the new one, and pass it with --root, again without "
        f"{options}"
    )


def _describe_edit_on_node(what_to_run: str, options: str) -> str:
    return (
        f"make the change in the node's own files, and only then run {what_to_run} without "
        f"{options}. If that check fails, undo the change before kubelet restarts. To leave the "
        "node as it is, make the change in a copy of the node's files, and pass that directory "
        f"with --root in place of {options}. {_WHAT_TO_COPY}"
    )


def _would_miss_edit(node: NodeSources, root: NodeRoot) -> bool:
    """Return whether the root has no files to edit, or does not show which ones kubelet reads."""
    is_snapshot = node.is_merged or root.is_archive
    return is_snapshot or not (node.overrides.command.shows_flags or node.reads_drop_ins)


def _would_keep_old_flags(given: GivenConfig, node: NodeSources) -> bool:
    """Return whether the change has flags, but memqos cannot take flags from the node's files.

    If a script or another init system starts kubelet, memqos checks the flags of its process.
    """
    start = node.overrides.command.next_start
    reads_flag_files = node.is_rancher or start is None or start.checks_file_flags
    return not reads_flag_files and any(file.has_flags for file in given.files)
