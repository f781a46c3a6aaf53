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
from memqos.adapters.node.checkpoint.origin import find_origin, select_config
from memqos.adapters.node.checkpoint.state_files import (
    checkpoint_content,
    read_adjacent_cpu_checkpoint,
    read_checkpoint_file,
)
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.root_dir import find_root_dir
from memqos.adapters.node.memory import has_topology, locate_checkpoint, read_checkpoint
from memqos.errors import HostIOError
from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.startup.reading import assess_reservation
from memqos.memory_manager.startup.validate import Coverage, ValidationInput
from memqos.reporting.advice import MissingInput


def read_reservation_input(
    host: Host,
    kubelet: KubeletReader,
    *,
    machine_info: str | None = None,
    checkpoint: str | None = None,
    needs_checkpoint: bool = False,
) -> tuple[ValidationInput, str]:
    """Read the inputs of `plan_reservation`, and name the source of their NUMA topology.

    This machine counts as the node only if it has kubelet's root directory. Without its /sys,
    the topology is what the checkpoint records, or a placeholder. Only root can read the node's
    own checkpoint, so a failure is an error only if `needs_checkpoint` is set. See
    `InputOverrides` for the other arguments, and `read_node_inputs` for the errors.
    """
    host.check()
    root_dir = find_root_dir(host, kubelet.given_root_dir)
    origin = find_origin(host, checkpoint, machine_info, root_dir=root_dir)
    is_node = origin.describes_node
    # A copied checkpoint stands for its own node, whose memory it records.
    is_own = is_node or origin.is_live
    config = select_config(kubelet, origin) if is_own else kubelet.given_config
    content = None
    missing: tuple[MissingInput, ...] = ()
    if checkpoint is not None:
        data, path, _ = read_checkpoint_file(host, checkpoint, root_dir, directory_required=False)
        content, _ = checkpoint_content(
            data, path, is_explicit=True, missing_ok=False, is_live=False
        )
    elif is_node:
        location = locate_checkpoint(root_dir)
        try:
            content = read_checkpoint(host, location=location, directory_required=False)
        except HostIOError:
            if needs_checkpoint:
                raise
            missing = (MissingInput.CHECKPOINT,)
    # A copy of a node may lack /sys. Its checkpoint or the caller then names the NUMA nodes.
    is_readable = is_node and has_topology(host)
    machine = read_topology(host, machine_info)[0] if is_readable or machine_info else None
    inputs = ValidationInput(
        machine=machine or placeholder_machine(config),
        checkpoint=content,
        kernel_image=read_kernel_image(host, None, is_remote=not is_node)[0],
        config=config,
        kubelet_version=kubelet.version,
        coverage=Coverage(machine_known=machine is not None, missing_inputs=missing),
    )
    if is_node:
        inputs = with_node_state(inputs, host, kubelet)
        with suppress(HostIOError):  # only root can read it
            cpu_checkpoint = read_adjacent_cpu_checkpoint(host, root_dir, checkpoint)
            inputs = evolve(inputs, cpu_checkpoint=cpu_checkpoint)
    inputs = assess_reservation(inputs)
    if machine is not None:
        return inputs, describe_topology_source(host, machine_info)
    if inputs.resolved.stored_state:
        name = checkpoint or host.display(locate_checkpoint(root_dir))
        return inputs, describe_topology_source(host, name)
    return inputs, ""
