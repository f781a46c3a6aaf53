"""Validate a node's checkpoint under each drift tolerance that its metrics show."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import read_boots
from memqos.adapters.node.memory import read_kernel
from memqos.memory_manager import RebaselineResult, ValidationInput, ValidationResult
from memqos.memory_manager.fleet.results import NodeResult, what_if
from memqos.memory_manager.validate import evaluate


def evaluate_scenarios(
    host: Host, inputs: ValidationInput, *, on_warning: Callable[[str], None] | None = None
) -> Mapping[str, NodeResult]:
    """Return the result of `what_if`. `on_warning` receives a problem with the boot record."""
    history = read_boots(host)
    if history.warning and on_warning:
        on_warning(history.warning)
    return what_if(inputs, kernel_release=read_kernel(host), boots=history.boots)


def evaluate_after_update(
    host: Host, inputs: ValidationInput, update: RebaselineResult, *, written: bool
) -> tuple[ValidationResult | None, Mapping[str, NodeResult]]:
    """Return the verdict, if known, and the scenarios for the checkpoint that is now on disk."""
    checkpoint = update.checkpoint if written else inputs.checkpoint
    # The simulated tolerance bounds the re-baseline, but kubelet does not run with it.
    current = evolve(inputs, checkpoint=checkpoint, drift_tolerance=None)
    scenarios = evaluate_scenarios(host, current)
    if scenarios["configured"].verdict is None:
        return None, scenarios
    decision = evaluate(current)
    if decision.starts and update.checkpoint is not None and not written:
        return None, scenarios  # do not report success for an update that was not written
    return decision, scenarios
