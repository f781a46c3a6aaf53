"""Add a reload of systemd to advice that edits kubelet's flags in a unit or in its drop-in."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from memqos.kubelet.sources.node.sources import COMMAND_LINE
from memqos.kubelet.validation.next_start import RELOAD_REMINDER
from memqos.kubelet.validation.reload import RELOAD_CAUTION, is_unit_file
from memqos.placement.places import PlacedEdit
from memqos.placement.repeated_flags import files_of_repeated_flags
from memqos.placement.site import Site
from memqos.reporting.advice import Command, Step
from memqos.reporting.report import Report


_ON_THE_NODE = Step("Once the node has this change, run 'systemctl daemon-reload' there.")
_IF_IN_A_UNIT = Step(
    "If you changed a systemd unit or its drop-in, run 'systemctl daemon-reload' on the node."
)
_COMMAND = Step(
    "Reload systemd, which would otherwise start kubelet with the old flags.",
    Command(("systemctl", "daemon-reload"), needs_root=True),
)


def reload_step(places: Sequence[PlacedEdit], site: Site, *, as_command: bool) -> Step | None:
    """Return the step that reloads systemd after these edits, or None if they need no reload.

    Even with `as_command`, the step is only a sentence if the reload may not be needed.
    """
    flag_edits = [placed for placed in places if placed.edit.as_flags]
    if any(placed.file and is_unit_file(placed.file) for placed in flag_edits):
        return _COMMAND if as_command else _ON_THE_NODE
    for files in files_of_repeated_flags(places, site).values():
        if any(map(is_unit_file, files)):
            return _IF_IN_A_UNIT
    if site.distribution.generates_config or site.distribution.flags_file:
        return None  # The other edits are for the platform's own settings.
    # A snapshot, for example, records a node's flags, but not the files that have them.
    is_node = site.files is not None and not site.files.is_given
    if is_node and any(placed.file in (None, COMMAND_LINE) for placed in flag_edits):
        return _IF_IN_A_UNIT
    return None


def without_repeated_reminder(report: Report) -> Report:
    """Drop the general reminder to reload if the only way to start kubelet includes the reload.

    With an undo, the reader chooses between two ways, and only one of them may have a reload.
    """
    fixes = [finding.advice for finding in report.findings if finding.prevents_startup]
    has_reload = any(RELOAD_CAUTION in advice.side_effects for advice in fixes)
    if not has_reload or any(advice.undo for advice in fixes):
        return report
    return evolve(report, notes=[note for note in report.notes if note != RELOAD_REMINDER])
