"""The paths, names and privileges with which findings refer to a particular node.

A `Remedy` says what must happen, such as a reset of the checkpoint. It takes these facts to turn
that into commands that work on the node.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from attrs import evolve, field, frozen

from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import describe_changes
from memqos.kubelet.validation.unit_mistakes import unit_mistakes
from memqos.memory_manager.remediation.changes import Changes, find_changes
from memqos.memory_manager.remediation.node_access import InputNames, NodeAccess
from memqos.memory_manager.remediation.remedy import Action, GenericCause, Remedy
from memqos.memory_manager.remediation.steps import plan_steps
from memqos.memory_manager.remediation.tolerances import kubelet_tolerance, repair_tolerance
from memqos.memory_manager.remediation.undo import with_undo_first
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.reporting.findings import Finding, Location, Note
from memqos.reporting.missing_inputs import MissingInput


@frozen(kw_only=True)
class NodeContext:
    """What a report needs to know about a node, besides the data that was validated.

    Attributes:
        access: The paths and privileges to use in commands.
        source: The checkpoint or log that findings point to. ``-`` is standard input.
        pod_names: The known ``namespace/name`` of each pod, by UID.
        notes: Problems found while reading the node.
        names: The files and settings that the caller passed, if it read a node.
        changes: The settings that the advice offers to restore.
    """

    access: NodeAccess = field(factory=NodeAccess)
    source: str = NodeAccess().checkpoint
    pod_names: Mapping[str, str] = field(factory=dict)
    notes: tuple[Note, ...] = ()
    names: InputNames | None = None
    changes: Changes = field(factory=Changes)

    @property
    def may_be_other_machine(self) -> bool:
        """Whether the checkpoint may come from another machine than the one that was read."""
        return any(note.needs is MissingInput.MATCHING_MACHINE for note in self.notes)

    def with_repair_facts(self, inputs: ValidationInput) -> NodeContext:
        """Add what the fixes need: the drift tolerances to advise, and the changed settings."""
        service_tolerance = repair_tolerance(inputs)
        access = evolve(
            self.access,
            repair_tolerance=service_tolerance,
            # An installed memqos-rebaseline.service may still lack the tolerance that it needs.
            needs_service=not inputs.coverage.is_rebaselined or bool(service_tolerance),
            kubelet_tolerance=kubelet_tolerance(inputs),
        )
        return evolve(self, access=access, changes=find_changes(inputs))

    def with_remedy(self, finding: Finding, remedy: Remedy, *, explains: bool) -> Finding:
        """Give a finding the steps of its remedy.

        If `explains` is set, the remedy's explanation becomes the diagnosis in the evidence.
        """
        diagnosis = remedy.explanation if explains else finding.evidence.get("diagnosis")
        if unit_mistakes(self.changes.config):
            remedy = _without_reset(remedy)
        advice = plan_steps(remedy, self.access)
        return evolve(
            finding,
            advice=with_undo_first(advice, remedy, self.changes, self.access),
            evidence={
                **finding.evidence,
                "action": remedy.action,
                "diagnosis": sentence(diagnosis) if diagnosis else None,
            },
            has_generic_diagnosis=isinstance(diagnosis, GenericCause),
        )

    def state_location(self, name: str | None = None) -> Location:
        """Return the location of the checkpoint, or of the state file `name` next to it."""
        directory = posixpath.dirname(self.source)
        return Location(posixpath.join(directory, name) if name else self.source, 1)


def _without_reset(remedy: Remedy) -> Remedy:
    """Keep only the repair of a drift, for a kubelet whose unit systemd would not start.

    The flags that memqos finds in such a unit may not be those of any start.
    """
    if remedy.action is not Action.REBASELINE:
        return Remedy(
            action=Action.INVESTIGATE,
            explanation=remedy.explanation,
            has_lost_memory=remedy.has_lost_memory,
        )
    effects = describe_changes(remedy.fields)  # Those of the reset no longer apply.
    return evolve(remedy, state_files=(), needs_drain=False, side_effects=effects)
