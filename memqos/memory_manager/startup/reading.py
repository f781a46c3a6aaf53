"""Decide what the files that were read from a node can show, and what must be assumed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve, frozen

from memqos.base.versions import DEFAULT_KUBELET
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.sources.settings.fragment import WHOLE_COMMAND
from memqos.kubelet.validation.decoding import decode_errors
from memqos.memory_manager.checkpoint.loader import load
from memqos.memory_manager.policy.config import recorded_machine
from memqos.memory_manager.reasons import WRONG_TOTAL, Reason
from memqos.memory_manager.startup.assumed_version import choose_version
from memqos.memory_manager.startup.inputs import ValidationInput, with_coverage
from memqos.memory_manager.startup.memory_loss import memory_loss_warnings
from memqos.memory_manager.startup.prediction import require_matching_machine
from memqos.memory_manager.startup.unseen_flags import unseen_policy, unseen_reservation
from memqos.memory_manager.startup.validate import evaluate
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput


_LOCAL_MACHINE = Note(
    "the checkpoint is compared with this machine's memory, "
    "but the file may come from a different node",
    MissingInput.MATCHING_MACHINE,
)


@frozen(kw_only=True)
class NodeReading:
    """What was read for the validation of a checkpoint.

    Attributes:
        inputs: The checkpoint, the configuration and the machine, as they were found.
        name: The name of the checkpoint's file, if the user passed one.
        is_other_root: Whether the files are in a snapshot or a directory, rather than in ``/``.
        is_collected: Whether they come from a tool that tries to record kubelet's version.
        uses_local_machine: Whether a checkpoint from outside kubelet's default directory is
            compared with the machine that runs memqos.
        has_run_kubelet: Whether that machine has a root directory of kubelet.
        backups: The contents of earlier checkpoints, oldest first.
        checkpoint_notes: Problems with the checkpoint's file.
        machine_notes: Problems with the NUMA topology.
        image_note: Why the size of the kernel image is unknown or uncertain.
    """

    inputs: ValidationInput
    name: str | None = None
    is_other_root: bool = False
    is_collected: bool = False
    uses_local_machine: bool = False
    has_run_kubelet: bool = True
    backups: Sequence[bytes] = ()
    checkpoint_notes: tuple[Note, ...] = ()
    machine_notes: tuple[Note, ...] = ()
    image_note: Note | None = None


def assess(reading: NodeReading) -> tuple[ValidationInput, tuple[Note, ...]]:
    """Return the inputs with their assumptions, and the notes that matter for their result.

    Raises:
        OtherMachineError: The checkpoint does not match a machine that has never run kubelet.
        MissingInputError: That comparison depends on fields that the configuration omits.
    """
    missing = tuple(_missing_inputs(reading))
    inputs = choose_version(with_coverage(reading.inputs, missing_inputs=missing))
    if reading.uses_local_machine and not reading.has_run_kubelet:
        try:
            require_matching_machine(inputs)
        except InputError as error:
            raise error.locate(source=reading.name) from None
    return inputs, tuple(_notes(reading, inputs))


def assess_reservation(inputs: ValidationInput) -> ValidationInput:
    """Return the inputs of `plan_reservation`. An unknown machine is taken from the checkpoint."""
    inputs = choose_version(inputs)
    if inputs.coverage.machine_known or not inputs.resolved.stored_state:
        return inputs
    return evolve(inputs, machine=recorded_machine(inputs.resolved.stored_state))


def has_numa_sizes(inputs: ValidationInput) -> bool:
    """Return whether the machine or its checkpoint shows the size of each NUMA node."""
    return inputs.coverage.machine_known or bool(inputs.resolved.stored_state)


def without_incomplete_config(inputs: ValidationInput) -> ValidationInput:
    """Treat a failing configuration as unknown if flags that memqos did not see can correct it."""
    if inputs.config is None:
        return inputs
    source = inputs.config.source
    if source.next_start is None or not source.next_start.may_lack_flags:
        return inputs
    # `flag_faults` cannot decide this, because it also lists flags that a later version removes.
    has_rejected_flag = bool(decode_errors(inputs.config, inputs.minor_version).findings)
    if source.faults or has_rejected_flag:  # No other flag corrects these.
        return inputs
    result = evaluate(inputs)
    if not (result.memory_failures or result.other_failures):
        return inputs
    cause = "a shell computes flags in kubelet's unit"
    if not source.next_start.computes_flags:
        cause = f"{source.next_start.unread_file} can set kubelet's flags and cannot be read here"
    gap = Note(f"{cause}, so memqos needs {WHOLE_COMMAND}", MissingInput.KUBELET_CONFIG)
    return _without_config(inputs, gap)


def without_config_that_lacks_policy(inputs: ValidationInput) -> ValidationInput:
    """Treat the configuration as unknown if an unseen source may set the checkpoint's policy.

    The checkpoint is then checked under its own policy, so drift still fails the node.
    """
    gap = unseen_policy(inputs, "memoryManagerPolicy", "Static")
    if gap is None:
        return inputs
    if inputs.config is None:
        sees_no_file = inputs.coverage.is_pod_view and not inputs.coverage.config_gap
        is_static = inputs.resolved.settings.policy_name == "Static"
        return _without_config(inputs, gap) if sees_no_file and is_static else inputs
    result = evaluate(inputs)
    if result.reason is not Reason.POLICY_MISMATCH or result.other_failures:
        return inputs
    return _without_config(inputs, gap)


def without_config_that_lacks_reservation(inputs: ValidationInput) -> ValidationInput:
    """Likewise, if an unseen source may make the reservations add up to the checkpoint's."""
    if inputs.config is None or not inputs.coverage.is_partly_mounted:
        return inputs
    result = evaluate(inputs)
    if result.reason not in WRONG_TOTAL or result.other_failures:
        return inputs
    gap = unseen_reservation(inputs)
    return _without_config(inputs, gap) if gap else inputs


def _without_config(inputs: ValidationInput, gap: Note) -> ValidationInput:
    return with_coverage(evolve(inputs, config=None), config_gap=gap, own_config=None)


def fails_on_any_machine(checkpoint: bytes | None, config: KubeletConfig | None) -> bool:
    """Return whether a Static configuration meets a checkpoint of the policy None."""
    if checkpoint is None or config is None or config.memory_manager_policy != "Static":
        return False
    return load(checkpoint, minor_version=DEFAULT_KUBELET).policy_name == "None"


def _missing_inputs(reading: NodeReading) -> Iterator[MissingInput]:
    """Yield the inputs that are missing from a snapshot, such as one from collect.sh."""
    if not reading.is_other_root:
        return
    lacks_config = reading.inputs.config is None
    if lacks_config:
        yield MissingInput.KUBELET_CONFIG
    if reading.inputs.kubelet_version is None and (lacks_config or reading.is_collected):
        yield MissingInput.KUBELET_VERSION


def _notes(reading: NodeReading, inputs: ValidationInput) -> Iterator[Note]:
    has_machine = inputs.coverage.machine_known
    if has_machine:
        yield from reading.checkpoint_notes
    yield from reading.machine_notes
    yield from map(Note, memory_loss_warnings(inputs, reading.backups))
    if reading.uses_local_machine:
        yield _LOCAL_MACHINE
    if reading.image_note and has_machine and inputs.resolved.settings.policy_name == "Static":
        yield reading.image_note
