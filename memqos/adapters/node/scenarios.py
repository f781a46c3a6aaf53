"""Collect what a node's metrics show besides the verdict on its checkpoint."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import read_kernel
from memqos.memory_manager import RebaselineResult, ValidationInput, ValidationResult
from memqos.memory_manager.scenarios import Scenario, what_if


class NodeScenarios(NamedTuple):
    """A node's scenarios and kernel.

    Attributes:
        by_tolerance: The result of `what_if`.
        kernel_release: The output of ``uname -r``, if known.
    """

    by_tolerance: Mapping[str, Scenario]
    kernel_release: str | None

    @property
    def configured(self) -> ValidationResult:
        """The result under the configured tolerance; see `has_verdict`."""
        return self.by_tolerance["configured"].result

    @property
    def has_verdict(self) -> bool:
        """Whether the verdict under the configured tolerance is known."""
        return self.by_tolerance["configured"].unknown_reason is None


def evaluate_scenarios(host: Host, inputs: ValidationInput) -> NodeScenarios:
    """Evaluate a node's scenarios."""
    return NodeScenarios(by_tolerance=what_if(inputs), kernel_release=read_kernel(host))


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
    if decision.starts and inputs.config is None:
        return None, scenarios  # the re-baseline says that startup was not checked
    return decision, scenarios
