"""The one list of kubelet's checks of a configuration, which every command runs."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from attrs import evolve, frozen

from memqos.base.wording import join_words
from memqos.kubelet.config import RESERVATION_FIELDS, KubeletConfig
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE, resolve_gates
from memqos.kubelet.validation import validate_config
from memqos.kubelet.validation.choices import MEMORY_POLICIES
from memqos.kubelet.validation.cpu_manager import (
    cpu_manager_errors,
    cpu_option_errors,
    unreserved_cpu_errors,
)
from memqos.kubelet.validation.decoding import decode_errors
from memqos.kubelet.validation.memory_manager import unknown_policy_errors
from memqos.kubelet.validation.policy_options import policy_option_errors
from memqos.kubelet.validation.rejections import confirm_rejections, placeholder_fields
from memqos.kubelet.validation.topology import numa_limit_error
from memqos.kubelet.validation.totals import total_errors
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Edit, Step, edited_fields, fix
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report


#: How often to check a configuration again, because correcting one error can reveal another.
MAX_CORRECTIONS = 10
#: The fields that the Memory Manager's checks read, and that their edits change.
MEMORY_FIELDS = ("memoryManagerPolicy", "memoryManagerPolicyOptions", *RESERVATION_FIELDS)


@frozen(kw_only=True)
class Hardware:
    """The facts of a node that kubelet checks its settings against. None means unknown.

    Attributes:
        capacity_bytes: The node's memory.
        hugepages: The bytes in hugepages, by resource name.
        numa_nodes: The IDs of the NUMA nodes.
        online_cpus: The IDs of the online CPUs.
    """

    capacity_bytes: int | None = None
    hugepages: Mapping[str, int] | None = None
    numa_nodes: tuple[int, ...] | None = None
    online_cpus: frozenset[int] | None = None


ANY_HARDWARE: Final = Hardware()


class Review(NamedTuple):
    """The result of `review_config`.

    Attributes:
        corrected: The configuration after the edits of the `setting_errors`.
        settings: The report of each check that ran, in order.
        totals: The errors in the reserved totals of `corrected`.
    """

    corrected: KubeletConfig
    settings: Sequence[Report]
    totals: Report

    @property
    def setting_errors(self) -> list[Finding]:
        """The errors of the `settings`, with duplicates if several passes find the same one."""
        return [error for report in self.settings for error in report.findings]

    @property
    def report(self) -> Report:
        """All errors, each with an edit that corrects every mistake in its fields."""
        return combine_stages(*self.settings, self.totals)


def review_config(
    config: KubeletConfig,
    minor_version: int,
    hardware: Hardware = ANY_HARDWARE,
    *,
    kep_6232: bool = False,
    is_running: bool = False,
) -> Review:
    """Return why kubelet rejects a configuration, or may reject it; see `confirm_rejections`.

    kubelet stops at its first error. This applies each correction and starts over, to find the
    errors behind it.

    Args:
        config: The configuration to check.
        minor_version: The kubelet version, such as 37 for 1.37.
        hardware: What is known about the node.
        kep_6232: Whether kubelet implements KEP-6232, or is assumed to.
        is_running: Whether kubelet runs, which shows that it has accepted its
            ``memoryManagerPolicyOptions`` and has reserved CPUs.
    """

    def checks(config: KubeletConfig) -> Iterator[Report]:
        yield validate_config(config, minor_version, kep_6232=kep_6232)
        yield numa_limit_errors(config, minor_version, hardware.numa_nodes)
        yield cpu_errors(config, minor_version, hardware.online_cpus, is_running=is_running)
        yield confirm_rejections(
            config, unknown_policy_errors(config.memory_manager_policy), minor_version
        )
        if kep_6232 and not is_running:
            yield _option_errors(config, minor_version)

    reports: list[Report] = []
    errors: list[Finding] = []
    # Each pass stops at the first check that corrects something, because the later checks must see
    # the corrected values. A pass without a correction is the last.
    for _ in range(MAX_CORRECTIONS):
        before = config
        for report in checks(before):
            reports.append(report)
            errors += report.findings
            config = with_corrections(before, errors)
            if config != before:
                break
        if config == before:
            break
    # If a memory setting has no evident correction, or a file cannot be decoded, the intended
    # reservations are unknown, and so are their totals.
    if has_placeholder_memory(errors) or decode_errors(config, minor_version).findings:
        return Review(config, reports, Report())
    # The totals come last, because an earlier correction can change them.
    totals = total_errors(config, hardware.capacity_bytes, hardware.hugepages, hardware.numa_nodes)
    return Review(config, reports, confirm_rejections(config, totals, minor_version))


def numa_limit_errors(
    config: KubeletConfig, minor_version: int, numa_nodes: Collection[int] | None = None
) -> Report:
    """Check the number of NUMA nodes against the Topology Manager's limit."""
    if numa_nodes is None and config.memory_manager_policy == "Static":
        # That policy requires every NUMA node in reservedMemory to exist.
        numa_nodes = {item.numa_node for item in config.reserved_memory}
    error = numa_limit_error(config, minor_version, len(numa_nodes or ()))
    return confirm_rejections(config, [error] if error else [], minor_version)


def cpu_errors(
    config: KubeletConfig,
    minor_version: int,
    online_cpus: frozenset[int] | None = None,
    *,
    is_running: bool = False,
) -> Report:
    """Check the CPU Manager's settings, as kubelet does before it reads its checkpoint."""
    errors = (
        *cpu_manager_errors(config, online_cpus),
        *cpu_option_errors(config, minor_version),
        *(() if is_running else unreserved_cpu_errors(config)),
    )
    return confirm_rejections(config, errors, minor_version)


def _option_errors(config: KubeletConfig, minor_version: int) -> Report:
    if config.memory_manager_policy not in MEMORY_POLICIES:
        return Report()
    gates = resolve_gates(config.feature_gates, minor_version, kep_6232=True).on
    errors = policy_option_errors(config, minor_version, gate=DRIFT_TOLERANCE_GATE in gates)
    return confirm_rejections(config, errors, minor_version)


def combine_stages(*stages: Report) -> Report:
    """Add up reports, so that each edit corrects every mistake in its fields.

    Each stage must have checked the configuration with the edits of the earlier ones.
    """
    errors = [error for stage in stages for error in stage.findings]
    final_values = combine_edits(errors)

    def combine(error: Finding) -> Advice:
        if not edited_fields(error.advice):
            return error.advice
        # If several stages reject a setting by the same rule, adding their reports keeps only the
        # first finding. Its edit must therefore also cover the fields of the dropped ones.
        fields: dict[str, object] = {}
        for other in errors:
            if (other.rule, other.setting) == (error.rule, error.setting):
                fields.update(edited_fields(other.advice))
        if left_to_operator := sorted(fields.keys() - final_values.keys()):
            names = join_words(left_to_operator)
            return fix(f"Correct each mistake in {names}, and run memqos again.")
        edit = Edit(KUBELET_CONFIGURATION, {name: final_values[name] for name in fields})
        return evolve(error.advice, steps=(Step(edit=edit),))

    return sum(stages, Report()).with_advice(combine)


def with_corrections(config: KubeletConfig, errors: Iterable[Finding]) -> KubeletConfig:
    """Return the configuration after the edits that the errors advise."""
    fields = combine_edits(list(errors))
    return config.with_fields(fields) if fields else config


def combine_edits(errors: Sequence[Finding]) -> dict[str, object]:
    """Return the last advised value of each field, unless it has a mistake without an edit."""
    left_to_operator = {name for error in errors for name in placeholder_fields(error)}
    combined: dict[str, object] = {}
    for error in errors:
        edit = edited_fields(error.advice)
        if left_to_operator.isdisjoint(edit):
            combined.update(edit)
    return combined


def has_placeholder_memory(errors: Iterable[Finding]) -> bool:
    """Return whether one of the `MEMORY_FIELDS` has a mistake without an edit."""
    return any(name in MEMORY_FIELDS for error in errors for name in placeholder_fields(error))
