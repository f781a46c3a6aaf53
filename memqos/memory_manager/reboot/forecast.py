"""What the next reboot does to kubelet's start.

The kernel image lies on one NUMA node and takes its memory. At each boot KASLR may put it on
another one. So the memory of two nodes moves, and kubelet compares it with its checkpoint.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from attrs import evolve, frozen

from memqos._util import StrEnum
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager.assignments import (
    Applied,
    AssignmentFailure,
    apply_assignments,
    assignments,
)
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint
from memqos.memory_manager.config import (
    MemoryManagerConfig,
)
from memqos.memory_manager.iomem import ImageStatus, KernelImage
from memqos.memory_manager.machine import Machine, NUMANode, default_state
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.reboot.history import Boot
from memqos.memory_manager.remediation.advice import Action, Remedy, advise, advise_failure
from memqos.memory_manager.remediation.config_fixes import repair_config
from memqos.memory_manager.remediation.rebaseline import rebaseline
from memqos.memory_manager.result import ValidationResult
from memqos.memory_manager.state import memory_totals
from memqos.memory_manager.validate import ValidationInput, evaluate, validate_checkpoint
from memqos.results import AdviceType


# A few pages come and go at any boot: 12 KiB were seen, and a page can have 64 KiB.
_FEW_PAGES_BYTES = 64 * 1024


class RebootOutcome(StrEnum):
    """What becomes of kubelet.

    `UNCERTAIN`: it starts only if no page more or less is left than now, or than at the boot on
    which the checkpoint was written.
    """

    STARTS = "starts"
    UNCERTAIN = "uncertain"
    STAYS_DOWN = "stays-down"


class MemoryForecast(NamedTuple):
    """The MemTotal of one NUMA node, now and after the reboot, but for a few pages; bytes."""

    numa_node: int
    now_bytes: int
    lowest_bytes: int
    highest_bytes: int


@frozen(kw_only=True)
class Placement:
    """A reboot after which the kernel image lies on one NUMA node.

    Attributes:
        numa_node: that node.
        chance: how likely the image lies there, from 0 to 1: its share of the memory, as KASLR
            takes each place alike.
        outcome: what becomes of kubelet.
        memory: of each NUMA node.
        reason: kubelet's, in the worst case.
        misfits: the pinned containers and pods for which too little memory would be left.
        advice: what to do before the reboot.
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

    The exact memory sizes are unpredictable. The checkpoint is validated at the middle and both
    ends of their range, and at the sizes closest to the recorded ones.
    """
    recorded = memory_totals(inputs.stored_state)
    middle = {node.numa_node: (node.lowest_bytes + node.highest_bytes) // 2 for node in memory}
    lowest = {node.numa_node: max(0, node.lowest_bytes - _FEW_PAGES_BYTES) for node in memory}
    highest = {node.numa_node: node.highest_bytes + _FEW_PAGES_BYTES for node in memory}
    closest = {
        node: min(max(recorded.get(node, 0), lowest[node]), highest[node]) for node in middle
    }
    samples = [middle, lowest, highest]
    if closest not in samples:
        samples.append(closest)
    machines = [_with_memory(inputs, sizes) for sizes in samples]
    results = [_evaluate_on(inputs, machine, tolerant=rebaselined) for machine in machines]
    starts = [_always_starts(result) if rebaselined else result.starts for result in results]
    unsatisfiable = _misfits(inputs, _with_memory(inputs, lowest))
    if all(starts):
        outcome = RebootOutcome.STARTS
        worst = 0
        advice = Remedy(action=Action.NOTHING, explanation="nothing to do")
    else:
        outcome = RebootOutcome.UNCERTAIN if any(starts) else RebootOutcome.STAYS_DOWN
        worst = starts.index(False)
        rebooted = evolve(inputs, machine=machines[worst])
        reasons = {result.reason for result in results}
        if Reason.RESERVED_MEMORY_MISMATCH in reasons and inputs.config is not None:
            advice = _fix_threshold(rebooted, inputs.config)
        else:
            helps = not rebaselined and _rebaseline_helps(inputs, machines)
            advice = _advise(rebooted, results[worst], unsatisfiable, helps=helps)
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
    """Validate against `machine`. With `tolerant`, accept the drift that a re-baseline repairs."""
    settings = _settings(inputs, machine)
    if tolerant:
        settings = settings.with_tolerance("auto")
    return evaluate(inputs, settings, machine)


def _settings(inputs: ValidationInput, machine: Machine) -> MemoryManagerConfig:
    """Read the configuration again where its threshold is a share of the memory."""
    is_share = inputs.config and (inputs.config.memory_available or "").endswith("%")
    return evolve(inputs, machine=machine).settings if is_share else inputs.settings


def _with_memory(inputs: ValidationInput, sizes: dict[int, int]) -> Machine:
    """Give the machine other sizes."""
    machine = inputs.machine
    nodes = tuple(evolve(node, memory_bytes=sizes[node.id]) for node in machine.nodes)
    change = sum(sizes.values()) - sum(node.memory_bytes for node in machine.nodes)
    return Machine(nodes, machine.capacity_bytes + change)


def _misfits(inputs: ValidationInput, machine: Machine) -> tuple[AssignmentFailure, ...]:
    loaded, settings = inputs.loaded, _settings(inputs, machine)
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
    return applied.unsatisfiable if isinstance(applied, Applied) else (applied,)


def _fix_threshold(inputs: ValidationInput, config: KubeletConfig) -> Remedy:
    """Take an amount for a threshold that is a share of the memory: nothing else moves the sum."""
    text = (
        f"evictionHard memory.available of {config.memory_available} changes with MemTotal"
        " at each boot, but reservedMemory must match it exactly; use an absolute "
        "threshold"
    )
    return Remedy(action=Action.CONFIGURE, explanation=text, fields=repair_config(inputs))


def _advise(
    inputs: ValidationInput,
    decision: ValidationResult,
    unsatisfiable: tuple[AssignmentFailure, ...],
    *,
    helps: bool,
) -> Remedy:
    """Say what to do before the reboot."""
    if helps:
        text = "re-baseline the checkpoint before each start of kubelet"
        return Remedy(action=Action.REBASELINE, explanation=text, at_every_boot=True)
    if unsatisfiable and inputs.missing_inputs:
        text = (
            "too little memory may be left for pinned pods. Confirm kubelet's configuration and "
            "version before you change the node"
        )
        return Remedy(action=Action.LOOK, explanation=text)
    if unsatisfiable:
        text = (
            "too little memory is left for pinned pods. Drain the node before the reboot,"
            " or reduce their requests; memqos reserve-memory shows the capacity of each "
            "NUMA node"
        )
        return Remedy(action=Action.RESET, explanation=text, type=AdviceType.WORKAROUND)
    return advise(inputs, decision)


class ImageSource(StrEnum):
    """How it is known what the kernel image occupies.

    `MEASURED`: by an earlier boot on which it lay elsewhere. `IOMEM`: ``/proc/iomem`` bounds it.
    `GIVEN`: it is another kernel's, whose size was given. At least three quarters of that stay
    occupied; of the kernels that were measured, it is 79 to 85 percent.
    """

    MEASURED = "measured"
    IOMEM = "iomem"
    GIVEN = "given"


class Span(NamedTuple):
    """A size that lies between two bounds, both included; bytes."""

    lowest: int
    highest: int


_NOTHING = Span(0, 0)

# What can be the size of a kernel image; most have tens of MiB.
_IMAGE_SIZES = Span(1 << 20, 1 << 30)

# Another kernel needs other memory beside its image, on each NUMA node: 1 MiB was seen.
_OTHER_KERNEL_BYTES = 2 * 1024 * 1024


@frozen(kw_only=True)
class Forecast:
    """What the next reboot does to kubelet's start.

    Attributes:
        outcome: the worst of all landings.
        decision: what kubelet would decide now, without a reboot.
        image_node: the NUMA node on which the kernel image lies now; None when nothing depends on
            it, it is not known, or the image lies on several.
        image_bytes: what the image of the next kernel occupies; None when nothing depends on it.
        image_source: how that is known; None as above.
        landings: one for each NUMA node on which the image may lie; none when kubelet's start does
            not depend on the memory of the NUMA nodes.
    """

    outcome: RebootOutcome
    decision: ValidationResult
    image_node: int | None = None
    image_bytes: Span | None = None
    image_source: ImageSource | None = None
    placements: tuple[Placement, ...] = ()

    @property
    def failure_probability(self) -> float:
        """How likely kubelet does not start, from 0 to 1, but for what is uncertain."""
        if not self.placements:
            return float(self.outcome is RebootOutcome.STAYS_DOWN)
        down = (
            item.probability
            for item in self.placements
            if item.outcome is RebootOutcome.STAYS_DOWN
        )
        return sum(down)

    @property
    def message(self) -> str:
        """What becomes of kubelet, in a sentence."""
        if not self.placements:
            return f"with or without a reboot, {self.decision.message}"
        assumption = self.decision.assumption
        return f"{self._summary()}. {assumption.message}" if assumption else self._summary()

    def _summary(self) -> str:
        down, uncertain = (
            [item.numa_node for item in self.placements if item.outcome is outcome]
            for outcome in (RebootOutcome.STAYS_DOWN, RebootOutcome.UNCERTAIN)
        )
        if len(down) == len(self.placements):
            return "kubelet does not start, wherever the kernel is loaded"
        if down:
            *others, last = map(str, down)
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
            return "kubelet does not start if its memory changes by a single page"
        return "the startup checks pass, wherever the kernel is loaded"


def forecast_reboot(
    inputs: ValidationInput,
    boots: Sequence[Boot],
    *,
    next_image_bytes: int | None = None,
    rebaselined: bool = False,
) -> Forecast:
    """Say for each NUMA node what happens if the kernel image lies on it after the next reboot.

    Args:
        inputs: kubelet's start as it would be now.
        boots: the record of the node's boots, of which the last is the present one.
        next_image_bytes: the size of another kernel's image, which the reboot is to start. None
            for the same kernel.
        rebaselined: the checkpoint is re-baselined before each start of kubelet.

    Raises:
        InputError: it is not known how large the kernel image is, and the answer depends on it; or
            no kernel image has `next_image_bytes`.

    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> start = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> forecast_reboot(start, ()).outcome
    <RebootOutcome.STAYS_DOWN: 'stays-down'>
    """
    if next_image_bytes is not None and not (
        _IMAGE_SIZES.lowest <= next_image_bytes <= _IMAGE_SIZES.highest
    ):
        raise InputError(
            f"{next_image_bytes} bytes is not a plausible kernel image size; expected 1Mi "
            "to 1Gi, such as 44Mi"
        )
    boots = boots if _is_of(inputs.machine, boots) else ()
    inputs = with_recorded_image(inputs, boots)
    now = validate_checkpoint(inputs)
    if now.starts and not inputs.machine_known and inputs.settings.policy_name == "Static":
        raise InputError("the NUMA nodes are unknown; run memqos on the node, or on its snapshot")
    if now.excess or now.other_failures or now.expected is None:  # the reboot changes nothing
        outcome = RebootOutcome.STARTS if now.starts else RebootOutcome.STAYS_DOWN
        return Forecast(outcome=outcome, decision=now)
    image_node = _image_node(inputs.machine, boots)
    occupied, source = measure_image(boots), ImageSource.MEASURED
    if occupied is None:
        occupied, source = _image_bounds(inputs.kernel_image), ImageSource.IOMEM
    coming, other = occupied, 0
    if next_image_bytes is not None:
        other = _OTHER_KERNEL_BYTES
        coming = Span(next_image_bytes * 3 // 4, next_image_bytes)
        source = ImageSource.GIVEN
        inputs = evolve(inputs, kernel_image=_image(next_image_bytes))
    places = {
        node.id: node.memory_bytes + (occupied.highest if node.id == image_node else 0)
        for node in inputs.machine.nodes
        if node.id == image_node
        or (node.memory_bytes > coming.highest and (image_node is None or boots[-1].image_moves))
    }

    def after(node: NUMANode, place: int) -> MemoryForecast:
        """Give a node back what the image has there, and take what the next one needs."""
        now_bytes = node.memory_bytes
        gains = occupied if node.id == image_node else _NOTHING
        if image_node is None:  # it may be any, or a part of it
            gains = Span(0, occupied.highest)
        loses = coming if node.id == place else _NOTHING
        if not now_bytes or (gains is loses and not other):  # the same image takes the same
            return MemoryForecast(node.id, now_bytes, now_bytes, now_bytes)
        lowest = max(0, now_bytes + gains.lowest - loses.highest - other)
        highest = now_bytes + gains.highest - loses.lowest + other
        return MemoryForecast(node.id, now_bytes, lowest, highest)

    placements = tuple(
        _forecast_placement(
            inputs,
            place,
            tuple(after(node, place) for node in inputs.machine.nodes),
            probability=size / sum(places.values()),
            rebaselined=rebaselined,
        )
        for place, size in places.items()
    )
    return Forecast(
        outcome=max(
            (placement.outcome for placement in placements), key=list(RebootOutcome).index
        ),
        decision=now,
        image_node=image_node,
        image_bytes=coming,
        image_source=source,
        placements=placements,
    )


def measure_image(boots: Sequence[Boot]) -> Span | None:
    """Measure what the last boot's kernel image occupies, by a boot on which it lay elsewhere.

    None when the record has no such boot of the same kernel on the same machine.
    """
    if not boots:
        return None
    last = boots[-1]
    here, parts, size = last.image_node, last.image_parts_bytes, last.image_bytes
    if here is None or parts is None or size is None:
        return None
    for other in reversed(boots[:-1]):
        if other.kernel != last.kernel or other.image_node in (None, here):
            continue
        if other.memory_bytes.keys() != last.memory_bytes.keys():
            continue
        moved = other.memory_bytes[here] - last.memory_bytes[here]
        if parts <= moved <= size:  # else there is more that has changed
            return Span(moved, moved)
    return None


def _is_of(machine: Machine, boots: Sequence[Boot]) -> bool:
    """Tell whether the last boot is that of this machine."""
    memory = {node.id: node.memory_bytes for node in machine.nodes}
    return bool(boots) and boots[-1].memory_bytes == memory


def with_recorded_image(inputs: ValidationInput, boots: Sequence[Boot]) -> ValidationInput:
    """Take the kernel image from the record, where ``/proc/iomem`` could not be read."""
    image = inputs.kernel_image
    if (image and image.size_bytes) or not _is_of(inputs.machine, boots):
        return inputs
    if boots[-1].image_bytes is None:
        return inputs
    return evolve(inputs, kernel_image=_image(boots[-1].image_bytes, boots[-1].image_parts_bytes))


def _image(size_bytes: int, parts_bytes: int | None = None) -> KernelImage:
    return KernelImage(
        status=ImageStatus.OK, size_bytes=size_bytes, segments=(), parts_bytes=parts_bytes
    )


def _image_node(machine: Machine, boots: Sequence[Boot]) -> int | None:
    """Return where the image lies; None when it is not known, or on several NUMA nodes."""
    with_memory = [node.id for node in machine.nodes if node.memory_bytes]
    if len(with_memory) == 1:
        return with_memory[0]
    return boots[-1].image_node if boots else None


def _image_bounds(image: KernelImage | None) -> Span:
    """Bound what the image occupies: at least its named parts, at most all from start to end."""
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
    """Name the steps after which kubelet starts, wherever the kernel image lies.

    Each step is taken on paper, kubelet is restarted, and the reboot forecast again. The last step
    is `Action.LOOK` where no more is known to help. The other arguments are those of the forecast.

    >>> from memqos.memory_manager import Machine, NUMANode
    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> start = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> forecast = forecast_reboot(start, ())
    >>> [str(step.action) for step in prepare_reboot(forecast, start, ())]
    ['reset']
    """
    inputs = with_recorded_image(inputs, boots)
    steps: list[Remedy] = []
    while forecast.outcome is not RebootOutcome.STARTS:
        step = _next_step(inputs, forecast)
        if _kind(step) in map(_kind, steps):  # repeating it does not help
            break
        steps.append(step)
        if step.tolerance is not None:
            repaired = rebaseline(evolve(inputs, drift_tolerance=step.tolerance))
            inputs = evolve(inputs, checkpoint=repaired.checkpoint)
        elif step.action is Action.REBASELINE:
            rebaselined = True
        elif step.action is Action.RESET and step.state_file is not None:
            inputs = evolve(inputs, cpu_checkpoint=None)
        elif step.action is Action.RESET:
            inputs = inputs.with_new_checkpoint()
        elif step.action is Action.CONFIGURE and inputs.config is not None:
            config = inputs.config.with_fields(step.fields)
            inputs = evolve(inputs, config=config, feature_gates={}, drift_tolerance=None)
            inputs = inputs.with_new_checkpoint() if inputs.checkpoint is None else inputs
        else:
            break
        try:
            forecast = forecast_reboot(
                inputs, boots, next_image_bytes=next_image_bytes, rebaselined=rebaselined
            )
        except InputError:  # the rest depends on what was not collected
            break
    return tuple(steps)


def _kind(remedy: Remedy) -> tuple[object, ...]:
    return remedy.action, remedy.state_file, remedy.tolerance, set(remedy.fields)


def _next_step(inputs: ValidationInput, forecast: Forecast) -> Remedy:
    """Return what helps a kubelet that is down already, or else at the worst landing."""
    if forecast.decision.other_failures:
        return advise_failure(inputs, forecast.decision.other_failures[0])
    now = advise(inputs, forecast.decision)
    if now.tolerance is not None:  # beyond what the boot-time unit accepts
        return now
    if not forecast.placements or now.action not in (Action.NOTHING, Action.REBASELINE):
        return now
    return max(
        forecast.placements, key=lambda item: list(RebootOutcome).index(item.outcome)
    ).advice
