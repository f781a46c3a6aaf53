"""Read the inputs for planning a node's ``reservedMemory``.

Planning needs less than validating a checkpoint does. It works without root privileges and without
the node's ``/sys``, so this reader does without the files that `read_node_inputs` insists on.
"""

from __future__ import annotations

from contextlib import suppress

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint.machine import (
    describe_topology_source,
    read_kernel_image,
    read_topology,
    with_node_state,
)
from memqos.adapters.node.checkpoint.origin import find_origin
from memqos.adapters.node.checkpoint.state_files import (
    checkpoint_content,
    read_adjacent_cpu_checkpoint,
    read_named_checkpoint,
)
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir
from memqos.adapters.node.memory import has_topology, locate_checkpoint, read_checkpoint
from memqos.errors import HostIOError
from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.startup.inputs import Coverage, ValidationInput
from memqos.memory_manager.startup.reading import assess_reservation
from memqos.reporting.missing_inputs import MissingInput


def read_reservation_input(
    host: Host,
    kubelet: KubeletReader,
    *,
    machine_info: str | None = None,
    checkpoint: str | None = None,
    needs_checkpoint: bool = False,
) -> tuple[ValidationInput, str]:
    """Read the inputs of `plan_reservation`, and name the source of their NUMA topology.

    The topology comes from the first of these that exists: `machine_info`, the node's ``/sys``,
    and the sizes that the checkpoint records. Otherwise it is a placeholder, whose source is "".

    Args:
        host: The node. This machine counts as one only if it has kubelet's root directory.
        kubelet: Reads the configuration and the version.
        machine_info: A cAdvisor MachineInfo file.
        checkpoint: A file to read instead of the node's checkpoint.
        needs_checkpoint: Whether it is an error if the node's checkpoint cannot be read, which
            takes root privileges.

    Raises:
        HostIOError: A required file cannot be read.
        InputError: A file is invalid.
    """
    host.check()
    root_dir = find_root_dir(host, kubelet.given_root_dir)
    origin = find_origin(host, checkpoint, machine_info, root_dir=root_dir)
    is_node = origin.describes_node
    # A copied checkpoint stands for its own node, to which this machine's settings do not apply.
    # `select_config` would still use them if the user passed no configuration file.
    is_foreign_copy = not is_node and not origin.is_live
    config = (
        kubelet.given_config if is_foreign_copy else kubelet.select_config(host_is_node=is_node)
    )

    content = None
    missing: tuple[MissingInput, ...] = ()
    if checkpoint is not None:
        file = read_named_checkpoint(host, checkpoint)
        content, _ = checkpoint_content(file, is_named=True, missing_ok=False, is_live=False)
    elif is_node:
        content, missing = _try_own_checkpoint(host, root_dir, is_required=needs_checkpoint)

    machine = None
    if (is_node and has_topology(host)) or machine_info:
        machine, _ = read_topology(host, machine_info)
    image, _ = read_kernel_image(host, iomem=None, is_remote=not is_node)
    inputs = ValidationInput(
        machine=machine or placeholder_machine(config),
        checkpoint=content,
        kernel_image=image,
        config=config,
        kubelet_version=kubelet.version,
        coverage=Coverage(machine_known=machine is not None, missing_inputs=missing),
    )
    if is_node:
        inputs = with_node_state(inputs, host, kubelet, is_live=origin.is_live)
        with suppress(HostIOError):  # Only root can read this file.
            cpu_checkpoint = read_adjacent_cpu_checkpoint(host, root_dir, checkpoint)
            inputs = evolve(inputs, cpu_checkpoint=cpu_checkpoint)
    inputs = assess_reservation(inputs)  # It replaces a placeholder with the recorded sizes.

    if machine is not None:
        return inputs, describe_topology_source(host, machine_info)
    if inputs.resolved.stored_state:
        checkpoint_path = checkpoint or host.display(locate_checkpoint(root_dir))
        return inputs, describe_topology_source(host, checkpoint_path)
    return inputs, ""


def _try_own_checkpoint(
    host: Host, root_dir: str, *, is_required: bool
) -> tuple[bytes | None, tuple[MissingInput, ...]]:
    """Return the node's checkpoint, if any, and the input to report if it is unreadable."""
    location = locate_checkpoint(root_dir)
    try:
        return read_checkpoint(host, location=location, directory_required=False), ()
    except HostIOError:
        if is_required:
            raise
        return None, (MissingInput.CHECKPOINT,)
