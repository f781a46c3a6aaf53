"""Turn the reboot forecasts of one or more nodes into a report."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from attrs import evolve, field, frozen

from memqos._util import counted, sentence
from memqos.findings import Finding, Note, Report, group_notes
from memqos.memory_manager import rules
from memqos.memory_manager.other_managers import CPU_CHECKPOINT
from memqos.memory_manager.reboot.forecast import Forecast, Placement, RebootOutcome
from memqos.memory_manager.remediation.advice import Remedy
from memqos.memory_manager.remediation.steps import NodeAccess
from memqos.memory_manager.report import NodeContext
from memqos.results import MissingInput, fix
from memqos.serialize import document, pick


_RULES = {RebootOutcome.FAILS: rules.STAYS_DOWN, RebootOutcome.UNCERTAIN: rules.UNCERTAIN}
_NEXT_PROBLEM = "After the previous fix, another problem remains."
_CONFIG_INPUTS = (MissingInput.KUBELET_CONFIG, MissingInput.COMPLETE_KUBELET_CONFIG)


@frozen(kw_only=True)
class NodeForecast:
    """The forecast for one node.

    Attributes:
        name: The path of the root directory or snapshot.
        forecast: The forecast, or None if there is an error.
        starts_now: Whether the startup checks pass without a reboot, or None if that is unknown.
        steps: The remedies to apply before the reboot.
        access: The paths and the systemd unit that those remedies act on.
        checkpoint_path: The checkpoint's path, for display.
        error: Why there is no forecast. It names the snapshot or the file.
        needs: The input that would resolve the error, if known.
        kubelet_version: The minor version whose rules were applied.
        rebaselined: Whether the checkpoint is re-baselined at boot.
        pods: The known ``namespace/name`` of each pod, by UID.
        notes: Assumptions, and problems found while reading.
        doubt: Why kubelet may exit although the forecast has it start; see `startup_doubt`.
        boot_ids: The boot IDs that identify the node, oldest first.
    """

    name: str
    forecast: Forecast | None = None
    starts_now: bool | None = None
    steps: tuple[Remedy, ...] = ()
    access: NodeAccess = field(factory=NodeAccess)
    checkpoint_path: str = ""
    error: str | None = None
    needs: MissingInput | None = None
    kubelet_version: int | None = None
    rebaselined: bool = False
    pods: Mapping[str, str] = field(factory=dict)
    notes: tuple[Note, ...] = ()
    doubt: Note | None = None
    boot_ids: tuple[str, ...] = ()

    @property
    def unchecked(self) -> Note | None:
        """The error as a note. None if there is a forecast."""
        if self.error is None:
            return None
        # Of the inputs that can be missing, only the configuration can be supplied separately.
        needs = MissingInput.KUBELET_CONFIG if self.needs in _CONFIG_INPUTS else None
        return Note(self.error, needs)


@frozen
class RebootForecast:
    """The result of `report_forecasts`.

    Attributes:
        nodes: The forecast of each node.
        report: One finding for each fix, in the order in which to apply them. The ``node`` in its
            evidence is the node's name.
    """

    nodes: tuple[NodeForecast, ...]
    report: Report

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``RebootForecast`` document. See `Report.failures` for `fail_on`."""
        nodes = [_node_fields(node) for node in self.nodes]
        return document("RebootForecast", self.report.to_dict(fail_on), {"nodes": nodes})


def report_forecasts(forecasts: Sequence[NodeForecast]) -> RebootForecast:
    """Combine the latest forecast of each node. The report fails if kubelet may not start on any.

    That includes a node that has no forecast and whose kubelet does not start now. Otherwise, the
    report is inconclusive if a forecast is missing or there are no nodes.
    """
    nodes = _latest_per_node(forecasts)
    notes = []
    if outdated := len(forecasts) - len(nodes):
        notes.append(Note(f"skipped {counted(outdated, 'snapshot')} superseded by newer ones"))
    decisions = [node.forecast.decision for node in nodes if node.forecast]
    unchecked = [node.unchecked for node in nodes] or [Note("there is no node to forecast")]
    unchecked += (
        evolve(doubt, message=f"{node.name}: {doubt.message}") if len(nodes) > 1 else doubt
        for node in nodes
        if (doubt := node.doubt)
    )
    report = Report(
        findings=[finding for node in nodes for finding in _findings(node)],
        skipped=[check for decision in decisions for check in decision.skipped],
        notes=[
            *notes,
            *(nodes[0].notes if len(nodes) == 1 else _fleet_notes(nodes)),
            *(decision.assumption.note for decision in decisions if decision.assumption),
        ],
        unchecked=filter(None, unchecked),
    )
    return RebootForecast(tuple(nodes), report)


def _latest_per_node(forecasts: Sequence[NodeForecast]) -> list[NodeForecast]:
    """Drop the forecasts for outdated snapshots.

    Each snapshot holds its node's boot history, which ends with the boot in which it was taken. A
    snapshot is outdated if that boot appears as an earlier boot in another snapshot's history. If
    several snapshots come from the same boot, the last one in the input is kept.
    """
    earlier = {boot_id for node in forecasts for boot_id in node.boot_ids[:-1]}
    last = {node.boot_ids[-1]: index for index, node in enumerate(forecasts) if node.boot_ids}
    latest = {index for boot_id, index in last.items() if boot_id not in earlier}
    return [node for index, node in enumerate(forecasts) if index in latest or not node.boot_ids]


def _findings(node: NodeForecast) -> Iterator[Finding]:
    forecast = node.forecast
    context = NodeContext(access=node.access, source=node.checkpoint_path)
    if forecast is None and node.starts_now is False:
        yield Finding(
            rule=rules.UNCERTAIN,
            message="kubelet does not start now, and the reboot cannot be forecast.",
            advice=fix("Run memqos validate-checkpoint for the node, and follow its steps."),
            location=context.state_location(None),
            evidence={"node": node.name},
        )
    if forecast is None or forecast.outcome is RebootOutcome.STARTS:
        return
    finding = Finding(
        rule=_RULES[forecast.outcome],
        message=sentence(forecast.detail),
        evidence={"node": node.name},
    )
    if not node.steps:
        yield finding
    # The first remedy corrects all current failures.
    decision = forecast.decision
    failures = (*decision.other_failures, *decision.memory_failures)
    rejected = next((failure.setting for failure in failures if failure.setting), None)
    # The message of a current failure already contains the explanation of such a remedy.
    is_explained = not forecast.placements and bool(decision.other_failures or decision.excess)
    for remedy in node.steps:
        setting = rejected or next(iter(remedy.fields), None)
        state_file = CPU_CHECKPOINT if CPU_CHECKPOINT in remedy.state_files else None
        location = None if setting else context.state_location(state_file)
        located = evolve(finding, setting=setting, location=location)
        # The explanation of a re-baseline at every boot only repeats the advice.
        explains = not (is_explained or remedy.at_every_boot)
        yield context.with_remedy(located, remedy, explains=explains)
        finding, rejected, is_explained = evolve(finding, message=_NEXT_PROBLEM), None, False


def _fleet_notes(nodes: Sequence[NodeForecast]) -> Iterator[Note]:
    """Yield each distinct note once, with the first affected node and the number of others."""
    notes = ((node.name, note) for node in nodes for note in node.notes)
    for (first, *others), note in group_notes(notes):
        suffix = f" and {len(others):,} more" if others else ""
        yield evolve(note, message=f"{first}{suffix}: {note.cause or note.message}")


def _node_fields(node: NodeForecast) -> dict[str, Any]:
    forecast = node.forecast
    return {
        "name": node.name,
        "outcome": forecast.outcome if forecast else None,
        "startsNow": node.starts_now,
        "message": forecast.message if forecast else node.error,
        "kubeletVersion": node.kubelet_version and f"1.{node.kubelet_version}",
        "rebaselined": node.rebaselined,
        "kernelImage": _image_fields(forecast),
        "landings": [
            _placement_fields(placement, node.pods)
            for placement in (forecast.placements if forecast else ())
        ],
        "skippedChecks": [
            pick(item, "check needs") for item in (forecast.decision.skipped if forecast else ())
        ],
    }


def _image_fields(forecast: Forecast | None) -> dict[str, Any] | None:
    if forecast is None or forecast.image_bytes is None:
        return None
    return {
        "numaNode": forecast.image_node,
        "lowestBytes": forecast.image_bytes.lowest,
        "highestBytes": forecast.image_bytes.highest,
        "source": forecast.image_source,
    }


def _placement_fields(placement: Placement, pods: Mapping[str, str]) -> dict[str, Any]:
    return {
        "numaNode": placement.numa_node,
        "chance": round(placement.probability, 3),
        **pick(placement, "outcome reason"),
        "memory": [
            pick(node, "numa_node now_bytes lowest_bytes highest_bytes")
            for node in placement.memory
        ],
        "misfits": [
            {
                "uid": assignment.pod,
                "pod": pods.get(assignment.pod),
                "container": assignment.container or None,
                "resource": assignment.resource,
                "missingBytes": assignment.missing_bytes,
            }
            for assignment in placement.unsatisfiable
        ],
    }
