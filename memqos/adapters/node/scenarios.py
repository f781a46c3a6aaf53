"""Collect what a node's metrics show besides the verdict on its checkpoint."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import read_boots
from memqos.adapters.node.memory import read_kernel
from memqos.memory_manager import RebaselineResult, ValidationInput, ValidationResult
from memqos.memory_manager.reboot.history import largest_move
from memqos.memory_manager.scenarios import Scenario, what_if


class NodeScenarios(NamedTuple):
    """A node's scenarios, kernel and boot history.

    Attributes:
        by_tolerance: The result of `what_if`.
        kernel_release: The output of ``uname -r``, if known.
        reboots: The number of recorded reboots.
        largest_move_bytes: The largest change in a NUMA node's memory across one of them, if any.
    """

    by_tolerance: Mapping[str, Scenario]
    kernel_release: str | None
    reboots: int
    largest_move_bytes: int | None

    @property
    def configured(self) -> ValidationResult:
        """The result under the configured tolerance; see `has_verdict`."""
        return self.by_tolerance["configured"].result

    @property
    def has_verdict(self) -> bool:
        """Whether the verdict under the configured tolerance is known."""
        return self.by_tolerance["configured"].unknown_reason is None


def evaluate_scenarios(
    host: Host, inputs: ValidationInput, *, on_warning: Callable[[str], None] | None = None
) -> NodeScenarios:
    """Evaluate a node's scenarios. `on_warning` receives a problem with the boot record."""
    history = read_boots(host)
    if history.warning and on_warning:
        on_warning(history.warning)
    return NodeScenarios(
        by_tolerance=what_if(inputs),
        kernel_release=read_kernel(host),
        reboots=max(0, len(history.boots) - 1),
        largest_move_bytes=largest_move(history.boots),
    )


def evaluate_after_update(
    host: Host, inputs: ValidationInput, update: RebaselineResult, *, written: bool
) -> tuple[ValidationResult | None, NodeScenarios]:
    """Return the verdict, if known, and the scenarios for the checkpoint that is now on disk."""
    checkpoint = update.checkpoint if written else inputs.checkpoint
    # The simulated tolerance bounds the re-baseline, but kubelet does not run with it.
    current = evolve(inputs, checkpoint=checkpoint, drift_tolerance=None)
    scenarios = evaluate_scenarios(host, current)
    if not scenarios.has_verdict:
        return None, scenarios
    decision = scenarios.configured
    if decision.starts and update.checkpoint is not None and not written:
        return None, scenarios  # do not report success for an update that was not written
    return decision, scenarios
