"""Say how much of a repository was checked, and leave the rest of the scope to one line.

The reader of a linter wants the findings, and how much was checked. That memqos has not seen the
nodes is true of nearly every repository, so the details of that need -v.

See "The screen for a repository" in CONTRIBUTING.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from memqos.base.wording import counted, join_words
from memqos.memory_qos.model import Plan
from memqos.reporting.missing_inputs import MissingInput
from memqos.repository.report.coverage import Coverage
from memqos_cli.output.terminal import WIDTH


# What each missing input would tell about the nodes.
_NODE_FACTS = {
    MissingInput.KUBELET_CONFIG: "settings",
    MissingInput.NODE_CAPACITY: "capacity",
    MissingInput.KERNEL_VERSION: "kernel",
    MissingInput.SWAP_CAPACITY: "swap",
    MissingInput.NUMA_TOPOLOGY: "NUMA topology",
    MissingInput.POD_PLACEMENT: "totals",
}


def coverage_phrases(coverage: Iterable[Coverage]) -> list[str]:
    """Return a phrase such as ``0 of 80 releases`` for each kind."""
    return [f"{item.rendered:,} of {counted(item.found, item.kind)}" for item in coverage]


def shortfall_sentence(coverage: Iterable[Coverage]) -> str:
    """Count the kinds that were not all rendered, or return "" if there are none."""
    incomplete = [item for item in coverage if item.rendered < item.found]
    if not incomplete:
        return ""
    only = "only " if incomplete[0].rendered else ""
    return f"memqos rendered {only}{join_words(coverage_phrases(incomplete))}."


def local_source_clause(paths: Collection[str]) -> str:
    """Word the assumption about Git sources, to follow "This result assumes"."""
    if len(paths) == 1:
        (path,) = paths
        return f"that {path} is from this repository"
    return f"that {len(paths):,} Git paths are from this repository"


def unrequested_inputs(plan: Plan, *, has_config: bool) -> set[MissingInput]:
    """Return the missing inputs of the checks that the user has shown no interest in."""
    unrequested = {*_NODE_FACTS, MissingInput.GENERATED_PODS}
    if has_config:  # If more of it is needed, the user must learn that it was not enough.
        unrequested.remove(MissingInput.KUBELET_CONFIG)
    if plan.what_if or plan.summary:  # The risks of a change to the nodes depend on these facts.
        unrequested &= {MissingInput.KUBELET_CONFIG, MissingInput.GENERATED_PODS}
    missing = {item.needs for item in plan.report.skipped}
    if not any(note.needs is MissingInput.GENERATED_PODS for note in plan.report.notes):
        missing.discard(MissingInput.GENERATED_PODS)  # No unknown kind seems to create pods.
    return unrequested & missing


def unrequested_line(inputs: Collection[MissingInput], *, offers_preview: bool) -> str:
    """Name what the `unrequested_inputs` would allow, in a line of at most 80 columns."""
    others = []
    if MissingInput.GENERATED_PODS in inputs:
        others.append("operators' pods")
    if offers_preview:
        others.append("Memory QoS")
    facts = [fact for needs, fact in _NODE_FACTS.items() if needs in inputs]
    if not facts:
        return _line(others) if others else ""
    specific = _line([f"your nodes' {join_words(facts)}", *others])
    return specific if len(specific) <= WIDTH else _line(["your nodes", *others])


def _line(subjects: list[str]) -> str:
    return f"Not checked: {join_words(subjects)} (pass -v to see how)"
