"""Reading what a kubelet's start is decided on: a node, its kubelet's settings and checkpoint."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from attrs import evolve

from memqos.adapters.fs.files import (
    MAX_INPUT_BYTES,
    MAX_LOG_BYTES,
    decode_input,
    decode_log,
    read_input,
)
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cpus import read_cpu_checkpoint, read_online_cpus
from memqos.adapters.node.kubelet_config import find_node_config, read_kubelet_config
from memqos.adapters.node.kubelet_flags import (
    DEFAULT_ROOT_DIR,
    find_root_dir,
    read_recorded_root_dir,
)
from memqos.adapters.node.kubelet_version import read_kubelet_version
from memqos.adapters.node.memory import (
    CHECKPOINT,
    IOMEM,
    locate_checkpoint,
    read_checkpoint,
    read_image,
    read_image_file,
    read_machine,
)
from memqos.adapters.node.memory_loss import check_memory_loss
from memqos.adapters.node.processes import find_kubelet
from memqos.errors import HostIOError, InputError
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager import (
    KernelImage,
    Machine,
    NodeAccess,
    ValidationInput,
    parse_machine_info,
)
from memqos.memory_manager.checkpoint.detect import describe_other_file, restore_checkpoint
from memqos.memory_manager.config import placeholder_machine
from memqos.memory_manager.machine import find_logged_machine
from memqos.memory_manager.validate import require_matching_machine
from memqos.results import MissingInput, MissingInputError


_DISTRIBUTION_UNITS = (
    "k3s",
    "k3s-agent",
    "rke2-server",
    "rke2-agent",
    "k0sworker",
    "k0scontroller",
    "microshift",
    "snap.microk8s.daemon-kubelite",
)


class NodeInputs(NamedTuple):
    """A start, and where the parts of it come from.

    Attributes:
        start: what to decide on; None when the checkpoint given is a log of kubelet.
        log: that log.
        image: the kernel image, None when it is not known.
        checkpoint_path: as the user would type it.
        checkpoint_file: the file to replace, None when it came from standard input.
        node_checkpoint: the absolute path of the checkpoint on its node.
        unit: the systemd unit of kubelet, None if unknown.
        pod_names: ``namespace/name`` by pod UID, as far as known.
        version_source: how the release of kubelet is known, in words.
        warnings: what looked odd on the way.
    """

    validation: ValidationInput | None
    log: str | None
    image: KernelImage | None
    checkpoint_path: str
    checkpoint_file: str | None
    node_checkpoint: str
    unit: str | None
    pod_names: Mapping[str, str]
    version_source: str
    warnings: tuple[str, ...]


def read_validation_input(root: Root = "/") -> ValidationInput:
    """Read a node, or a saved snapshot of one, for `memqos.memory_manager.validate_checkpoint`.

    Raises:
        HostIOError: something cannot be read.
        InputError: something cannot be understood.
    """
    start = read_node_inputs(open_host(root)).validation
    assert start is not None  # noqa: S101  # only a file that was named can be a log
    return start


def read_node_inputs(
    host: Host,
    *,
    kubelet_version: int | None = None,
    drift_tolerance: str | None = None,
    checkpoint: str | None = None,
    first_start: bool = False,
    kubelet_config: Sequence[str] = (),
    machine_info: str | None = None,
    iomem: str | None = None,
    flags: Mapping[str, Any] | None = None,
) -> NodeInputs:
    """Read every input, from the host or from the files given in its place.

    Args:
        host: where the default paths are.
        kubelet_version: NN of kubelet 1.NN; None to find it out.
        drift_tolerance: sets the option and its gate, for the question "what if".
        checkpoint: a file in place of kubelet's own; ``-`` is standard input, here and below.
        first_start: that file may be missing.
        kubelet_config: files in place of kubelet's own, see `read_kubelet_config`.
        machine_info: cAdvisor's MachineInfo in place of ``/sys``.
        iomem: a file in place of ``/proc/iomem``.
        flags: the fields that kubelet's flags set, see `memqos.kubelet.flags.parse_flags`.

    Raises:
        HostIOError: something cannot be read.
        InputError: something cannot be understood.
    """
    host.check()
    flags = flags or {}
    gates = flags.get("featureGates", {})
    if not kubelet_config and flags.keys() == {"featureGates"}:
        flags = {}  # gates alone do not describe a kubelet
    described = bool(kubelet_config or flags)
    config = read_kubelet_config(kubelet_config, flags) if kubelet_config else None
    configured_dir = config.root_dir if config else None
    root_dir = find_root_dir(host, configured_dir) if checkpoint is None else DEFAULT_ROOT_DIR
    data, path, file = _read_checkpoint(
        host, checkpoint, root_dir, directory_required=not described
    )
    is_log = data is not None and checkpoint is not None and _is_log(data)
    # A log, or a machine that is described, is hardly of the machine that memqos runs on.
    elsewhere = host.root == "/" and (is_log or machine_info is not None)
    image, image_warning = _read_image(host, iomem, elsewhere=elsewhere)
    inputs = NodeInputs(
        validation=None,
        log=decode_log(data or b"", path) if is_log else None,
        image=image,
        checkpoint_path=path,
        checkpoint_file=file,
        node_checkpoint="/" + locate_checkpoint(read_recorded_root_dir(host) or root_dir),
        unit=None if elsewhere else find_unit(host),
        pod_names=read_pod_names(host),
        version_source="",
        warnings=(image_warning,) if image_warning and (iomem or not is_log) else (),
    )
    if is_log:
        return inputs
    if len(data or b"") > MAX_INPUT_BYTES:
        raise HostIOError(path, f"larger than {MAX_INPUT_BYTES} bytes")
    found, notes = _check_checkpoint(
        data,
        path,
        given=checkpoint is not None,
        may_miss=first_start,
        is_live=_is_live(host, checkpoint, root_dir),
    )
    if found != data:  # it is only a part of the file
        inputs = inputs._replace(checkpoint_file=None)
    config = config or read_kubelet_config(flags=flags, host=host)
    if config is not None and flags and not kubelet_config and find_node_config(host) is None:
        config = evolve(config, is_partial=True)  # the options cover only the Memory Manager
    is_node = checkpoint is not None or host.exists(root_dir.lstrip("/"))
    machine, machine_warnings = _find_machine(host, machine_info, config, is_node=is_node)
    release, source = _release(host, kubelet_version)
    start = ValidationInput(
        machine=machine or placeholder_machine(config),
        checkpoint=found,
        kernel_image=image,
        config=config,
        feature_gates=gates,
        minor_version=release,
        drift_tolerance=drift_tolerance,
        missing_inputs=_missing_inputs(host, config, release),
        machine_known=machine is not None,
    )
    if machine_info is None:
        start = _add_cpu_inputs(start, host, root_dir, checkpoint)
    if machine is None:
        notes, inputs = (), inputs._replace(warnings=())
    place = _check_local_machine(host, checkpoint, machine_info, start)
    warnings = (
        *notes,
        *place,
        *(config.notes if config else ()),
        *machine_warnings,
        *start.warnings,
        *check_memory_loss(None if elsewhere else host, file, start),
    )
    if start.settings.policy_name == "Static":  # or nothing depends on the kernel image
        warnings += inputs.warnings
    return inputs._replace(validation=start, version_source=source, warnings=warnings)


def _missing_inputs(
    host: Host, config: KubeletConfig | None, kubelet_version: int | None
) -> tuple[MissingInput, ...]:
    """List what a copy of a node lacks. collect.sh saves neither configuration nor version."""
    if host.root == "/" or (config is not None and read_recorded_root_dir(host) is None):
        return ()
    missing = []
    if config is None:
        missing.append(MissingInput.KUBELET_CONFIG)
    if kubelet_version is None:
        missing.append(MissingInput.KUBELET_VERSION)
    return tuple(missing)


def _is_live(host: Host, checkpoint: str | None, root_dir: str) -> bool:
    """Return whether a kubelet reads this very file. A copy has no pods directory next to it."""
    if checkpoint is None:
        return host.root == "/" or host.exists(f"{root_dir}/pods".lstrip("/"))
    return os.path.isdir(os.path.join(os.path.dirname(checkpoint), "pods"))


def _find_machine(
    host: Host, machine_info: str | None, config: KubeletConfig | None, *, is_node: bool
) -> tuple[Machine | None, tuple[str, ...]]:
    """Read the NUMA nodes and any warnings; None if the configuration is checked without them."""
    if config is None or machine_info is not None:
        return _read_machine(host, machine_info)
    if host.root == "/" and not is_node:  # the NUMA nodes of a CI runner are irrelevant
        return None, ()
    try:
        return read_machine(host)
    except HostIOError:
        if is_node and config.memory_manager_policy != "None":
            raise
        return None, ()


def _add_cpu_inputs(
    start: ValidationInput, host: Host, root_dir: str, checkpoint: str | None
) -> ValidationInput:
    """Add the online CPUs and the CPU Manager's state, which is next to the checkpoint."""
    if checkpoint is None:
        data = read_cpu_checkpoint(host, root_dir)
    elif os.path.basename(checkpoint) == os.path.basename(CHECKPOINT):
        data = read_cpu_checkpoint(Host(os.path.dirname(checkpoint) or "."), "")
    else:
        return start
    online_cpus = read_online_cpus(host, (node.id for node in start.machine.nodes))
    return evolve(start, cpu_checkpoint=data, online_cpus=online_cpus)


def read_own_checkpoint(host: Host) -> bytes | None:
    """Read the checkpoint in kubelet's root directory, None if there is none.

    Raises:
        HostIOError: it cannot be read.
    """
    location = locate_checkpoint(find_root_dir(host))
    return read_checkpoint(host, location=location, directory_required=False)


def read_node_access(host: Host) -> NodeAccess:
    """Find the checkpoint's path on the node, and the unit that runs kubelet."""
    location = locate_checkpoint(read_recorded_root_dir(host) or find_root_dir(host))
    return NodeAccess(checkpoint=f"/{location}", unit=find_unit(host), is_local=host.root == "/")


def read_pod_names(host: Host) -> Mapping[str, str]:
    """Read ``namespace/name`` by pod UID from the names of the log directories."""
    try:
        directories = [name.split("_") for name in host.list("var/log/pods")]
    except HostIOError:
        return {}
    return {parts[2]: f"{parts[0]}/{parts[1]}" for parts in directories if len(parts) == 3}


def _is_log(data: bytes) -> bool:
    from memqos.memory_manager.kubelet_log import is_kubelet_log  # few checkpoints are named

    return is_kubelet_log(data)


def _check_checkpoint(
    data: bytes | None, path: str, *, given: bool, may_miss: bool, is_live: bool
) -> tuple[bytes | None, tuple[str, ...]]:
    """Refuse a file that is not there or was never a checkpoint; return it, and what to know.

    A file of kubelet's own name may hold anything, as kubelet reads it all the same.
    """
    name = os.path.basename(CHECKPOINT)
    if data is None:
        # The advice to do without a checkpoint moves it aside like that.
        if given and not may_miss and not os.path.lexists(f"{path}.old"):
            raise MissingInputError(MissingInput.EXISTING_CHECKPOINT, "no such file", source=path)
        return None, (f"{path}: no such file; assuming kubelet's first start",)
    if given and os.path.basename(path) != name:
        if data[257:262] == b"ustar":  # the mark of tar
            raise MissingInputError(
                MissingInput.MATCHING_MACHINE, "is a snapshot, not a checkpoint", source=path
            )
        if (other := describe_other_file(data)) is not None:
            if (whole := restore_checkpoint(data)) is not None:
                note = (
                    "extracted a checkpoint with a valid checksum and ignored the surrounding text"
                )
                return whole, (f"{path}: {note}",)
            wanted = f"expected kubelet's {name} (or, for validate-checkpoint, a kubelet log)"
            raise InputError(f"{other}; {wanted}", source=path)
    # kubectl debug and ssh print their own lines before the file that they copy.
    has_banner = not is_live and not data.lstrip().startswith(b"{") and b"\n{" in data
    if has_banner and (whole := restore_checkpoint(data)) is not None:
        return whole, (f"{path}: ignored the text before the checkpoint; its checksum is valid",)
    return data, ()


def _check_local_machine(
    host: Host, checkpoint: str | None, machine_info: str | None, inputs: ValidationInput
) -> tuple[str, ...]:
    """Return a warning if a copied checkpoint is compared with the machine that runs memqos."""
    if checkpoint is None or machine_info is not None or host.root != "/":
        return ()
    default_dir = os.path.dirname(CHECKPOINT)
    checkpoint_dir = os.path.dirname(os.path.abspath(checkpoint))
    if checkpoint_dir == f"/{default_dir}":
        return ()
    # A custom root directory, such as /var/lib/k0s/kubelet, contains a pods directory.
    has_kubelet = host.exists(default_dir) or os.path.isdir(f"{checkpoint_dir}/pods")
    if not has_kubelet:
        try:
            require_matching_machine(inputs)
        except InputError as error:
            raise error.locate(source=checkpoint) from None
    return ("the checkpoint is compared with this machine",)


def read_description(
    host: Host,
    *,
    kubelet_config: Sequence[str] = (),
    machine_info: str | None = None,
) -> tuple[KubeletConfig | None, Machine, KernelImage | None]:
    """Read what a kubelet is told and what it runs on, without its checkpoint.

    Args:
        host: where the default paths are.
        kubelet_config: as for `read_node_inputs`.
        machine_info: cAdvisor's MachineInfo in place of ``/sys``.

    Returns:
        The configuration, None when none is found; the NUMA nodes; the kernel image, None when it
        is not known.

    Raises:
        HostIOError: something cannot be read.
        InputError: something cannot be understood.
    """
    host.check()
    config = read_kubelet_config(kubelet_config, host=host)
    machine, _ = _read_machine(host, machine_info)
    elsewhere = host.root == "/" and machine_info is not None
    image, _ = _read_image(host, None, elsewhere=elsewhere)
    return config, machine, image


def find_unit(host: Host) -> str | None:
    """Find the unit that runs kubelet, or is enabled to; None without systemd."""
    if not host.exists("run/systemd/system"):
        return None
    processes = find_kubelet(host).verified
    cgroup = processes[0].cgroup if processes else ""
    match = re.search(r"/([\w@.-]+)\.service", cgroup)
    if match:
        return match[1]
    for unit in _DISTRIBUTION_UNITS:
        if host.is_link(f"etc/systemd/system/multi-user.target.wants/{unit}.service"):
            return unit
    return "kubelet"


def _release(host: Host, requested: int | None) -> tuple[int | None, str]:
    """Return kubelet's minor version, or None if it is unknown, and the source of that value."""
    if requested is not None:
        return requested, "specified"
    return read_kubelet_version(host) or (None, "assumed")


def _read_checkpoint(
    host: Host, name: str | None, root_dir: str, *, directory_required: bool
) -> tuple[bytes | None, str, str | None]:
    """Return the bytes, the path as the user would type it, and the file to replace."""
    if name == "-":
        return read_input("-", limit=MAX_LOG_BYTES), "standard input", None
    if name is not None and os.path.isdir(name):
        raise MissingInputError(MissingInput.MATCHING_MACHINE, "is a directory", source=name)
    if name is not None:  # it may be a log, which is longer
        data = read_checkpoint(host, name, limit=MAX_LOG_BYTES)
        if data is None or os.path.basename(name) == os.path.basename(CHECKPOINT):
            return data, name, name
        # A log that was packed, or a copy that went through Windows.
        copy = decode_input(data, name, limit=MAX_LOG_BYTES)
        return copy, name, name if copy == data else None
    location = locate_checkpoint(root_dir)
    data = read_checkpoint(host, location=location, directory_required=directory_required)
    return data, host.display(location), host.writable_path(location)


def _read_machine(host: Host, machine_info: str | None) -> tuple[Machine, tuple[str, ...]]:
    if machine_info is None:
        return read_machine(host)
    from memqos.formats.documents import parse_documents

    data = read_input(machine_info)
    try:
        if (logged := find_logged_machine(data.decode("utf-8", "replace"))) is not None:
            return logged, ()
        is_document = b"topology" in data or data.lstrip()[:1] in b"{["  # not as lscpu prints it
        documents = parse_documents(data, machine_info) if is_document else ()
        return parse_machine_info(documents[0].data if documents else {}), ()
    except InputError as error:
        raise error.locate(source=machine_info) from None


def _read_image(
    host: Host, iomem: str | None, *, elsewhere: bool
) -> tuple[KernelImage | None, str | None]:
    """Return the kernel image, None when it is not known, and what is odd about it."""
    if iomem is None and elsewhere:
        return None, ("the kernel image size is unknown without the node's /proc/iomem")
    if iomem is not None:
        image = read_image_file(iomem)
    else:
        iomem = host.display(IOMEM)
        try:
            image = read_image(host)
        except HostIOError as error:
            return None, f"{error}; the kernel image's size is unknown"
    warning = f"{iomem}: {image.warning}" if image.warning else None
    return image, warning
