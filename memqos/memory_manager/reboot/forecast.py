"""Predict whether kubelet starts after the next reboot.

The kernel image occupies memory on one NUMA node. At each boot, KASLR can load it on a different
node, which changes the memory totals that kubelet compares with its checkpoint.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve, frozen

from memqos._util import StrEnum
from memqos.errors import (
    InputError,
    require_booleans,
    require_items,
    require_optional,
    require_type,
)
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager.assignments import (
    AppliedAssignments,
    AssignmentFailure,
    apply_assignments,
    assignments,
)
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint
from memqos.memory_manager.config import MemoryManagerConfig
from memqos.memory_manager.iomem import ImageStatus, KernelImage
from memqos.memory_manager.machine import Machine, NUMANode, default_state
from memqos.memory_manager.other_managers import CPU_CHECKPOINT
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.reboot.history import Boot
from memqos.memory_manager.remediation.advice import (
    MEMORY_CHECKPOINT,
    Action,
    Remedy,
    advise,
    advise_failure,
    complete_remedy,
    reset_needs_drain,
)
from memqos.memory_manager.remediation.config_fixes import repair_config
from memqos.memory_manager.remediation.rebaseline import rebaseline
from memqos.memory_manager.result import ValidationResult
from memqos.memory_manager.state import memory_totals
from memqos.memory_manager.validate import ValidationInput, evaluate, predict_startup
from memqos.results import AdviceType, MissingInput, SkippedCheck


# MemTotal varies by a few pages between boots. 12Ki was observed, and a page can be 64Ki.
_JITTER_BYTES = 64 * 1024
_SKIPPED_FORECAST = SkippedCheck("reboot-forecast", MissingInput.NUMA_TOPOLOGY)


class RebootOutcome(StrEnum):
    """Whether kubelet starts after a reboot, ordered from best to worst.

    `UNCERTAIN` means that the outcome depends on small variations in memory size that cannot be
    predicted.
    """

    STARTS = "starts"
    UNCERTAIN = "uncertain"
    FAILS = "stays-down"


@frozen
class MemoryForecast:
    """A NUMA node's current MemTotal and its predicted range after a reboot, in bytes."""

    numa_node: int
    now_bytes: int
    lowest_bytes: int
    highest_bytes: int


@frozen(kw_only=True)
class Placement:
    """The forecast for a boot that loads the kernel on a specific NUMA node.

    Attributes:
        numa_node: The NUMA node that holds the kernel.
        probability: The chance that the kernel is loaded on this NUMA node, from 0 to 1. It is
            proportional to the node's memory, because KASLR chooses an address uniformly.
        outcome: Whether kubelet starts.
        memory: The predicted memory of every NUMA node.
        reason: The reason code in the worst case.
        unsatisfiable: The assignments that would no longer fit.
        advice: The recommended action before the reboot.
    """

    numa_node: int
    probability: float
    outcome: RebootOutcome
    memory: tuple[MemoryForecast, ...]
    reason: Reason
    unsatisfiable: tuple[AssignmentFailure, ...]
    advice: Remedy


def _forecast_placement(
    inputs: ValidationInput,
    numa_node: int,
    memory: tuple[MemoryForecast, ...],
    *,
    probability: float,
    rebaselined: bool,
) -> Placement:
    """Forecast a boot that loads the kernel on `numa_node`.

    Each NUMA node's memory can be predicted only as a range. The checkpoint is validated at the
    bottom, middle and top of these ranges. It is also validated at the sizes within the ranges
    that are closest to the sizes it records.
    """
    recorded = memory_totals(inputs.stored_state)
    middle = {node.numa_node: (node.lowest_bytes + node.highest_bytes) // 2 for node in memory}
    lowest = {node.numa_node: max(0, node.lowest_bytes - _JITTER_BYTES) for node in memory}
    highest = {node.numa_node: node.highest_bytes + _JITTER_BYTES for node in memory}
    closest = {
        node: min(max(recorded.get(node, 0), lowest[node]), highest[node]) for node in middle
    }
    samples = [middle, lowest, highest]
    if closest not in samples:
        samples.append(closest)
    machines = [_with_memory(inputs, sizes) for sizes in samples]
    results = [_evaluate_on(inputs, machine, tolerant=rebaselined) for machine in machines]
    starts = [_always_starts(result) if rebaselined else result.starts for result in results]
    unsatisfiable = _find_unsatisfiable(inputs, _with_memory(inputs, lowest))
    if all(starts):
        outcome = RebootOutcome.STARTS
        worst = 0
        advice = Remedy(action=Action.NONE, explanation="nothing to do")
    else:
        outcome = RebootOutcome.UNCERTAIN if any(starts) else RebootOutcome.FAILS
        worst = starts.index(False)
        rebooted = evolve(inputs, machine=machines[worst])
        reasons = {result.reason for result in results}
        if Reason.RESERVED_MEMORY_MISMATCH in reasons and inputs.config is not None:
            advice = _fix_threshold(rebooted, inputs.config)
        else:
            rebaseline_helps = not rebaselined and _rebaseline_helps(inputs, machines)
            advice = _advise(
                rebooted, results[worst], unsatisfiable, rebaseline_helps=rebaseline_helps
            )
    return Placement(
        numa_node=numa_node,
        probability=probability,
        outcome=outcome,
        memory=memory,
        reason=results[worst].reason,
        unsatisfiable=unsatisfiable,
        advice=advice,
    )


def _always_starts(result: ValidationResult) -> bool:
    return result.starts and not result.order_dependent


def _rebaseline_helps(inputs: ValidationInput, machines: Sequence[Machine]) -> bool:
    results = (_evaluate_on(inputs, machine, tolerant=True) for machine in machines)
    return all(map(_always_starts, results))


def _evaluate_on(inputs: ValidationInput, machine: Machine, *, tolerant: bool) -> ValidationResult:
    """Validate the checkpoint against `machine`.

    If `tolerant` is true, use the automatic drift tolerance unless one is configured, as
    `rebaseline` does.
    """
    settings = _settings(inputs, machine)
    if tolerant and not settings.policy_options:
        settings = settings.with_tolerance("auto")
    return evaluate(inputs, settings, machine)


def _settings(inputs: ValidationInput, machine: Machine) -> MemoryManagerConfig:
    """Return the Memory Manager settings, recalculated for the capacity of `machine`."""
    is_relative = inputs.config and inputs.config.has_relative_threshold
    return evolve(inputs, machine=machine).settings if is_relative else inputs.settings


def _with_memory(inputs: ValidationInput, sizes: dict[int, int]) -> Machine:
    """Return a copy of the machine with new NUMA node sizes."""
    machine = inputs.machine
    nodes = tuple(evolve(node, memory_bytes=sizes[node.id]) for node in machine.nodes)
    change = sum(sizes.values()) - sum(node.memory_bytes for node in machine.nodes)
    return Machine(nodes, max(0, machine.capacity_bytes + change))


def _find_unsatisfiable(
    inputs: ValidationInput, machine: Machine
) -> tuple[AssignmentFailure, ...]:
    loaded = inputs.loaded
    settings = _settings(inputs, machine)
    if not isinstance(loaded, LoadedCheckpoint) or isinstance(
        settings.system_reserved, ConfigRejection
    ):
        return ()
    content = loaded.content
    applied = apply_assignments(
        default_state(machine, settings.system_reserved),
        assignments(
            content.entries or {}, content.pod_entries if settings.pod_level_gate else None
        ),
    )
    return applied.unsatisfiable if isinstance(applied, AppliedAssignments) else (applied,)


def _fix_threshold(inputs: ValidationInput, config: KubeletConfig) -> Remedy:
    """Recommend replacing a percentage eviction threshold with an absolute one."""
    text = (
        f"evictionHard memory.available of {config.memory_available} changes with MemTotal"
        " at each boot. The reservedMemory total must include the exact amount of this "
        "threshold, so use an absolute threshold"
    )
    return Remedy(action=Action.CONFIGURE, explanation=text, fields=repair_config(inputs))


def _advise(
    inputs: ValidationInput,
    decision: ValidationResult,
    unsatisfiable: tuple[AssignmentFailure, ...],
    *,
    rebaseline_helps: bool,
) -> Remedy:
    """Choose the remedy to apply before the reboot."""
    if rebaseline_helps:
        text = "re-baseline the checkpoint before each start of kubelet"
        return Remedy(action=Action.REBASELINE, explanation=text, at_every_boot=True)
    if unsatisfiable and inputs.missing_inputs:
        text = (
            "too little memory may be left for pinned pods. Confirm kubelet's configuration and "
            "version before you change the node"
        )
        return Remedy(action=Action.INVESTIGATE, explanation=text)
    if unsatisfiable:
        needs_drain = reset_needs_drain(inputs)
        action = "Drain the node" if needs_drain else "Reset the checkpoint"
        text = (
            f"too little memory is left for pinned pods. {action} before the reboot,"
            " or reduce the pods' requests. Run memqos reserve-memory to see the capacity of "
            "each NUMA node"
        )
        return Remedy(
            action=Action.RESET,
            explanation=text,
            type=AdviceType.WORKAROUND,
            needs_drain=needs_drain,
        )
    return advise(inputs, decision)


class ImageSource(StrEnum):
    """How the kernel's memory footprint was estimated.

    Attributes:
        MEASURED: By comparison with a boot that loaded the same kernel on a different NUMA node.
        IOMEM: From the address ranges in ``/proc/iomem``.
        SPECIFIED: From the image size that the caller gave for a new kernel. At least 75% of the
            image is assumed to stay in memory; measured kernels kept 79% to 85%.
    """

    MEASURED = "measured"
    IOMEM = "iomem"
    SPECIFIED = "given"


@frozen
class Span:
    """An inclusive range of sizes in bytes."""

    lowest: int
    highest: int


_NO_CHANGE = Span(0, 0)

# The plausible sizes of a kernel image. Most are tens of MiB.
_IMAGE_SIZES = Span(1 << 20, 1 << 30)

# A new kernel also changes the other early allocations on each NUMA node. 1Mi was observed.
_OTHER_KERNEL_BYTES = 2 * 1024 * 1024


@frozen(kw_only=True)
class Forecast:
    """The predicted effect of the next reboot on kubelet startup.

    Attributes:
        outcome: The worst outcome among the `placements`, or the current outcome if there are
            none.
        decision: The validation result without a reboot.
        image_node: The NUMA node that holds the kernel now. None if it is unknown or irrelevant,
            or if the kernel spans several nodes.
        image_bytes: The memory footprint of the next kernel, or None if it is irrelevant.
        image_source: The source of `image_bytes`.
        placements: One forecast for each NUMA node that the kernel could be loaded on. Empty if
            startup does not depend on NUMA memory.
    """

    outcome: RebootOutcome
    decision: ValidationResult
    image_node: int | None = None
    image_bytes: Span | None = None
    image_source: ImageSource | None = None
    placements: tuple[Placement, ...] = ()

    @property
    def is_config_only(self) -> bool:
        """Whether only the configuration was checked, because the NUMA nodes are unknown."""
        return _SKIPPED_FORECAST in self.decision.skipped

    @property
    def failure_probability(self) -> float:
        """The probability that kubelet fails to start, from 0 to 1.

        A kernel placement with an uncertain outcome does not count as a failure.
        """
        if not self.placements:
            return float(self.outcome is RebootOutcome.FAILS)
        failing = (
            item.probability for item in self.placements if item.outcome is RebootOutcome.FAILS
        )
        return sum(failing)

    @property
    def message(self) -> str:
        """A short summary of the forecast."""
        assumption = self.decision.assumption
        if assumption is None or self.is_config_only:
            return self.detail
        return f"{self.detail}. {assumption.message}"

    @property
    def detail(self) -> str:
        """The summary, without the assumption that kubelet implements KEP-6232."""
        if self.is_config_only:
            return (
                "only the configuration was checked; with the Static policy, a reboot can still "
                "invalidate the checkpoint"
            )
        if not self.placements:
            return f"even without a reboot, {evolve(self.decision, assumption=None).message}"
        return self._summary()

    def _summary(self) -> str:
        failing, uncertain = (
            [item.numa_node for item in self.placements if item.outcome is outcome]
            for outcome in (RebootOutcome.FAILS, RebootOutcome.UNCERTAIN)
        )
        if len(failing) == len(self.placements):
            return "kubelet does not start, no matter which NUMA node holds the kernel"
        if failing:
            *others, last = map(str, failing)
            nodes = f"{', '.join(others)} or {last}" if others else last
            return (
                f"kubelet does not start if the kernel is loaded on NUMA node {nodes} "
                f"(probability {self.failure_probability:.0%})"
            )
        if uncertain and self.image_node is None:
            return (
                "kubelet may not start: the kernel's current NUMA node is unknown; run "
                "memqos on the node as root, or take a new snapshot there"
            )
        if uncertain:
            return "kubelet does not start if a NUMA node's memory changes by a single page"
        return "the startup checks pass, no matter which NUMA node holds the kernel"


def forecast_reboot(
    inputs: ValidationInput,
    boots: Sequence[Boot],
    *,
    next_image_bytes: int | None = None,
    rebaselined: bool = False,
) -> Forecast:
    """Predict kubelet startup for each NUMA node that the kernel could be loaded on.

    Source: KEP-6232 and kubernetes/kubernetes#131253.

    Args:
        inputs: The node in its current state.
        boots: The boot history, ending with the current boot.
        next_image_bytes: The image size of the next kernel, or None if it is unchanged.
        rebaselined: Whether the checkpoint is re-baselined before each kubelet start.

    Returns:
        The outcome and probability of each kernel placement, and the worst outcome.

    Raises:
        InputError: A required input is unknown, or `next_image_bytes` is implausible.

    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> inputs = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> forecast_reboot(inputs, ()).outcome
    <RebootOutcome.FAILS: 'stays-down'>
    """
    require_type(inputs, ValidationInput, "inputs")
    require_items(boots, Boot, "boots")
    require_optional(next_image_bytes, int, "next_image_bytes")
    require_booleans(rebaselined=rebaselined)
    if next_image_bytes is not None and not (
        _IMAGE_SIZES.lowest <= next_image_bytes <= _IMAGE_SIZES.highest
    ):
        raise InputError(
            f"{next_image_bytes} bytes is not a plausible kernel image size; expected 1Mi "
            "to 1Gi, such as 44Mi"
        )
    boots = boots if _matches_last_boot(inputs.machine, boots) else ()
    inputs = with_recorded_image(inputs, boots)
    current = predict_startup(inputs)
    if current.starts and not inputs.machine_known and inputs.settings.policy_name == "Static":
        current = evolve(current, skipped=(_SKIPPED_FORECAST, *current.skipped))
    if _is_decided(inputs, current):
        outcome = RebootOutcome.STARTS if current.starts else RebootOutcome.FAILS
        return Forecast(outcome=outcome, decision=current)
    image_node = _image_node(inputs.machine, boots)
    occupied = measure_image(boots)
    source = ImageSource.MEASURED
    if occupied is None:
        occupied = _image_bounds(inputs.kernel_image)
        source = ImageSource.IOMEM
    next_size = occupied
    margin = 0
    if next_image_bytes is not None:
        margin = _OTHER_KERNEL_BYTES
        next_size = Span(next_image_bytes * 3 // 4, next_image_bytes)
        source = ImageSource.SPECIFIED
        inputs = evolve(inputs, kernel_image=_image(next_image_bytes))
    can_move = image_node is None or not boots or boots[-1].image_moves
    weights = {
        node.id: node.memory_bytes + (occupied.highest if node.id == image_node else 0)
        for node in inputs.machine.nodes
        if node.id == image_node or (node.memory_bytes > next_size.highest and can_move)
    }

    def memory_after(node: NUMANode, target: int) -> MemoryForecast:
        """Predict a NUMA node's memory after the kernel is loaded on node `target`."""
        now_bytes = node.memory_bytes
        gains = occupied if node.id == image_node else _NO_CHANGE
        if image_node is None:  # any NUMA node may hold some or all of the kernel
            gains = Span(0, occupied.highest)
        loses = next_size if node.id == target else _NO_CHANGE
        if not now_bytes or (gains is loses and not margin):  # nothing moves
            return MemoryForecast(node.id, now_bytes, now_bytes, now_bytes)
        lowest = max(0, now_bytes + gains.lowest - loses.highest - margin)
        highest = now_bytes + gains.highest - loses.lowest + margin
        return MemoryForecast(node.id, now_bytes, lowest, highest)

    placements = tuple(
        _forecast_placement(
            inputs,
            target,
            tuple(memory_after(node, target) for node in inputs.machine.nodes),
            probability=size / sum(weights.values()),
            rebaselined=rebaselined,
        )
        for target, size in weights.items()
    )
    return Forecast(
        outcome=max(
            (placement.outcome for placement in placements), key=list(RebootOutcome).index
        ),
        decision=current,
        image_node=image_node,
        image_bytes=next_size,
        image_source=source,
        placements=placements,
    )


def _is_decided(inputs: ValidationInput, current: ValidationResult) -> bool:
    """Return whether the outcome is known without simulating the kernel on each NUMA node."""
    if current.excess or current.other_failures or current.expected is None:
        return True
    if current.starts or (inputs.kernel_image and inputs.kernel_image.size_bytes):
        return False
    # An unknown image size must not hide a failure that no placement can repair.
    return not current.order_dependent and advise(inputs, current).action is Action.RESET


def measure_image(boots: Sequence[Boot]) -> Span | None:
    """Measure the current kernel's memory footprint from the boot history.

    Returns:
        The footprint, or None if it cannot be measured. Measuring it requires an earlier boot that
        loaded the same kernel on a different NUMA node.
    """
    if not boots:
        return None
    last = boots[-1]
    node = last.image_node
    parts = last.image_parts_bytes
    size = last.image_bytes
    if node is None or parts is None or size is None:
        return None
    for earlier in reversed(boots[:-1]):
        if earlier.kernel != last.kernel or earlier.image_node in (None, node):
            continue
        if earlier.memory_bytes.keys() != last.memory_bytes.keys():
            continue
        moved = earlier.memory_bytes[node] - last.memory_bytes[node]
        if parts <= moved <= size:  # otherwise something else changed too
            return Span(moved, moved)
    return None


def _matches_last_boot(machine: Machine, boots: Sequence[Boot]) -> bool:
    """Return whether the last recorded boot has the machine's current NUMA node sizes."""
    memory = {node.id: node.memory_bytes for node in machine.nodes}
    return bool(boots) and boots[-1].memory_bytes == memory


def with_recorded_image(inputs: ValidationInput, boots: Sequence[Boot]) -> ValidationInput:
    """Use the boot history's kernel image size if ``/proc/iomem`` was unreadable."""
    image = inputs.kernel_image
    if (image and image.size_bytes) or not _matches_last_boot(inputs.machine, boots):
        return inputs
    if boots[-1].image_bytes is None:
        return inputs
    return evolve(inputs, kernel_image=_image(boots[-1].image_bytes, boots[-1].image_parts_bytes))


def _image(size_bytes: int, parts_bytes: int | None = None) -> KernelImage:
    return KernelImage(
        status=ImageStatus.OK, size_bytes=size_bytes, segments=(), parts_bytes=parts_bytes
    )


def _image_node(machine: Machine, boots: Sequence[Boot]) -> int | None:
    """Return the kernel's NUMA node, or None if it is unknown or the kernel spans several."""
    with_memory = [node.id for node in machine.nodes if node.memory_bytes]
    if len(with_memory) == 1:
        return with_memory[0]
    return boots[-1].image_node if boots else None


def _image_bounds(image: KernelImage | None) -> Span:
    """Return the minimum and maximum amount of memory that the kernel image can occupy."""
    if image is None or image.size_bytes is None:
        raise InputError(
            "the size of the kernel image is not known: run memqos on the node as root, or take a "
            "new snapshot there"
        )
    return Span(image.parts_bytes or 0, image.size_bytes)


def prepare_reboot(
    forecast: Forecast,
    inputs: ValidationInput,
    boots: Sequence[Boot],
    *,
    next_image_bytes: int | None = None,
    rebaselined: bool = False,
) -> tuple[Remedy, ...]:
    """List the remedies that let kubelet start wherever the kernel is loaded.

    Each remedy is simulated, and the forecast is repeated until it passes. The list ends with
    `Action.INVESTIGATE` if no further fix is known.

    Args:
        forecast: The result of `forecast_reboot` for the other arguments.
        inputs: The node in its current state.
        boots: The boot history, ending with the current boot.
        next_image_bytes: The image size of the next kernel, or None if it is unchanged.
        rebaselined: Whether the checkpoint is re-baselined before each kubelet start.

    Returns:
        The remedies, in the order in which to apply them.

    >>> from memqos.memory_manager import Machine, NUMANode
    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> inputs = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> forecast = forecast_reboot(inputs, ())
    >>> [str(step.action) for step in prepare_reboot(forecast, inputs, ())]
    ['reset']
    """
    inputs = with_recorded_image(inputs, boots)
    steps: list[Remedy] = []
    while forecast.outcome is not RebootOutcome.STARTS:
        step = _next_step(inputs, forecast)
        if _remedy_key(step) in map(_remedy_key, steps):  # repeating it does not help
            break
        steps.append(step)
        if step.action in (Action.NONE, Action.INVESTIGATE):
            break
        inputs = _after(step, inputs)
        rebaselined = rebaselined or step.at_every_boot
        try:
            forecast = forecast_reboot(
                inputs, boots, next_image_bytes=next_image_bytes, rebaselined=rebaselined
            )
        except InputError:  # further steps depend on uncollected data
            break
    return tuple(_without_redundancy(steps))


def _after(remedy: Remedy, inputs: ValidationInput) -> ValidationInput:
    """Simulate the steps of a remedy."""
    if remedy.fields and inputs.config is not None:
        config = inputs.config.with_fields(remedy.fields)
        inputs = evolve(inputs, config=config, feature_gates={}, drift_tolerance=None)
    if CPU_CHECKPOINT in remedy.state_files:
        inputs = evolve(inputs, cpu_checkpoint=None)
    if MEMORY_CHECKPOINT in remedy.state_files or (remedy.fields and inputs.checkpoint is None):
        return inputs.with_new_checkpoint()
    if remedy.action is Action.REBASELINE and not remedy.at_every_boot:
        repaired = rebaseline(evolve(inputs, drift_tolerance=remedy.tolerance))
        return evolve(inputs, checkpoint=repaired.checkpoint)
    return inputs


def _without_redundancy(remedies: Sequence[Remedy]) -> Iterator[Remedy]:
    """Drop one-time re-baselines if another remedy resets the Memory Manager checkpoint."""
    resets = any(MEMORY_CHECKPOINT in item.state_files for item in remedies)
    for remedy in remedies:
        if remedy.action is not Action.REBASELINE or remedy.at_every_boot:
            yield remedy
        elif not resets or remedy.fields or remedy.state_files:
            yield evolve(remedy, suggests_boot_unit=False)


def _remedy_key(remedy: Remedy) -> tuple[object, ...]:
    return remedy.action, remedy.state_files, remedy.at_every_boot, set(remedy.fields)


def _next_step(inputs: ValidationInput, forecast: Forecast) -> Remedy:
    """Return the next remedy. A current failure takes priority over a predicted one."""
    if forecast.decision.other_failures:
        return advise_failure(inputs, forecast.decision.other_failures[0])
    remedy = advise(inputs, forecast.decision)
    if remedy.tolerance is not None:  # beyond what the boot-time unit accepts
        return remedy
    if not forecast.placements or remedy.action not in (Action.NONE, Action.REBASELINE):
        return remedy
    worst = max(forecast.placements, key=lambda item: list(RebootOutcome).index(item.outcome))
    if remedy.action is Action.REBASELINE and worst.advice.action is Action.RESET:
        # The present drift and that of the next boot may each fit the tolerance, avoiding a drain.
        return remedy
    return complete_remedy(inputs, worst.advice) if worst.advice.fields else worst.advice
