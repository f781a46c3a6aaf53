"""Read a node's checkpoint, kubelet configuration and NUMA topology for validation."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from attrs import evolve

from memqos.adapters.fs.files import (
    MAX_INPUT_BYTES,
    MAX_LOG_BYTES,
    decode_input,
    decode_log,
    explaining_log_size,
    open_file,
    read_input,
)
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cgroup.mount import may_run_guaranteed_pods, read_cgroup_version
from memqos.adapters.node.checkpoint.access import find_unit, read_pod_names
from memqos.adapters.node.checkpoint.backups import read_backups
from memqos.adapters.node.cpus import read_cpu_checkpoint, read_online_cpus
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.node_name import read_node_name
from memqos.adapters.node.kubelet.processes import find_kubelet
from memqos.adapters.node.kubelet.services import find_root_dir, read_recorded_root_dir
from memqos.adapters.node.kubelet.sources import require_saved_flags
from memqos.adapters.node.kubelet.state import is_rebaselined, read_kubelet_state
from memqos.adapters.node.kubelet.version import read_kubelet_version
from memqos.adapters.node.memory import (
    CHECKPOINT,
    IOMEM,
    has_topology,
    is_live_node,
    locate_checkpoint,
    read_checkpoint,
    read_image,
    read_image_file,
    read_kernel,
    read_machine,
)
from memqos.adapters.node.swap import has_swap
from memqos.base.versions import NEWEST_KUBELET
from memqos.core import KernelImage
from memqos.errors import HostIOError, InputError, UnreadSettingError
from memqos.formats.documents import parse_documents
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR
from memqos.kubelet.validation.next_start import without_checked
from memqos.memory_manager.checkpoint.detect import extract_checkpoint
from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.policy.machine import Machine, find_logged_machine, parse_machine_info
from memqos.memory_manager.remediation.steps import InputNames
from memqos.memory_manager.startup.prediction import (
    fails_on_any_machine,
    without_incomplete_config,
)
from memqos.memory_manager.startup.reading import NodeReading, assess, assess_reservation
from memqos.memory_manager.startup.validate import Coverage, ValidationInput, with_coverage
from memqos.placement.site import Site, site_of
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Note


_UNKNOWN_DRIFT = "memqos cannot tell how much a reboot can change the size of a NUMA node"
_NO_IOMEM = Note(f"without the node's /proc/iomem, {_UNKNOWN_DRIFT}", MissingInput.REMOTE_IOMEM)


class Origin(NamedTuple):
    """How the files that a command was given relate to the machine at its root.

    Attributes:
        is_live: Whether the checkpoint is in kubelet's root directory on a running node.
        is_copy: Whether the checkpoint is a copy, rather than the file on the live node.
        is_remote: Whether a log or a MachineInfo file stands for a different machine.
        has_kubelet: Whether there is a checkpoint, or kubelet's root directory to hold one.
        describes_node: Whether the machine at the root is the node, rather than a laptop or a CI
            runner. Only then do its flags, CPUs, swap and cgroups apply.
    """

    is_live: bool
    is_copy: bool
    is_remote: bool
    has_kubelet: bool
    describes_node: bool


def find_origin(
    host: Host,
    checkpoint: str | None,
    machine_info: str | None,
    *,
    root_dir: str = DEFAULT_ROOT_DIR,
    is_log: bool = False,
) -> Origin:
    """Decide whether `host` is the node that the named files, if any, belong to."""
    is_local = host.is_local
    is_live = _is_live(host, checkpoint, root_dir)
    is_remote = is_local and (is_log or machine_info is not None)
    has_kubelet = checkpoint is not None or host.exists(root_dir.lstrip("/"))
    return Origin(
        is_live=is_live,
        is_copy=not is_live and os.path.abspath(checkpoint or "") != f"/{CHECKPOINT}",
        is_remote=is_remote,
        has_kubelet=has_kubelet,
        describes_node=not is_local or (is_live and has_kubelet and not is_remote),
    )


class InputOverrides(NamedTuple):
    """The files and settings that `read_node_inputs` uses instead of the node's own.

    Any file name can be ``-`` for standard input.

    Attributes:
        checkpoint: A checkpoint file or a kubelet log.
        first_start: Whether `checkpoint` may be missing.
        machine_info: A cAdvisor MachineInfo file to read instead of ``/sys``.
        iomem: A file to read instead of ``/proc/iomem``.
        drift_tolerance: A ``memory-drift-tolerance`` to simulate.
        feature_gates: Overrides for the feature gates, which apply even without a configuration.
        needs_node: Whether the ``--root-dir`` in a supplied configuration must exist even on a
            machine without kubelet.
    """

    checkpoint: str | None = None
    first_start: bool = False
    machine_info: str | None = None
    iomem: str | None = None
    drift_tolerance: str | None = None
    feature_gates: Mapping[str, bool] | None = None
    needs_node: bool = True


class _Source(NamedTuple):
    """The file that holds the checkpoint or the kubelet log. `data` is None if it is missing."""

    data: bytes | None
    path: str
    writable_path: str | None
    root_dir: str
    is_log: bool
    origin: Origin


class NodeInputs(NamedTuple):
    """The inputs of checkpoint validation, and their sources.

    Attributes:
        host: The node's root filesystem.
        names: The files and settings that the user passed.
        validation: The data to validate, or None if a kubelet log was passed instead.
        log: The kubelet log, if one was passed.
        image: The kernel image, if known.
        kernel_release: The output of ``uname -r``, if known.
        checkpoint_path: The path to display.
        checkpoint_file: The file that an update replaces, or None if there is no such file.
        node_checkpoint: The absolute path of the checkpoint on its node.
        is_copy: Whether the checkpoint is a copy, rather than the file on the live node.
        node_name: The name of the Node object, if known.
        unit: kubelet's systemd unit, if known.
        pod_names: The known ``namespace/name`` of each pod, by UID.
        version_source: A description of how the kubelet version was determined.
        notes: Problems found while reading.
        machine_source: Where the NUMA topology comes from. Empty if it is unknown.
        site: Where the fixes are made.
    """

    host: Host
    names: InputNames
    validation: ValidationInput | None
    log: str | None
    image: KernelImage | None
    kernel_release: str | None
    checkpoint_path: str
    checkpoint_file: str | None
    node_checkpoint: str
    is_copy: bool
    node_name: str | None
    unit: str | None
    pod_names: Mapping[str, str]
    version_source: str
    notes: tuple[Note, ...]
    machine_source: str
    site: Site

    def require_validation(self) -> ValidationInput:
        """Return the data to validate. Raise `InputError` if a kubelet log was passed instead."""
        if self.validation is None:
            message = "the file is a kubelet log; pass memory_manager_state instead"
            raise InputError(message, source=self.checkpoint_path)
        return self.validation


def read_validation_input(root: Root = "/") -> ValidationInput:
    """Read a live node or a snapshot for `memqos.validate_checkpoint`.

    Args:
        root: The node's root directory or snapshot; this machine by default.

    Returns:
        The node's checkpoint, NUMA topology, kernel image, kubelet configuration and version.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is invalid.
    """
    return read_node_inputs(open_host(root)).require_validation()


def read_node_inputs(
    host: Host, kubelet: KubeletReader | None = None, options: InputOverrides | None = None
) -> NodeInputs:
    """Read the inputs of checkpoint validation from a node.

    Args:
        host: The node's root filesystem.
        kubelet: Reads the configuration and version of `host`. By default, both are detected.
        options: The files and settings to use instead of the node's own.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is invalid.
    """
    host.check()
    kubelet = kubelet or KubeletReader(host)
    options = options or InputOverrides()
    source = _read_source(host, kubelet, options)
    image, image_note = _read_image(host, options.iomem, is_remote=source.origin.is_remote)
    validation = None
    notes: tuple[Note, ...] = ()
    if not source.is_log:
        validation, notes = assess(_read_node(host, kubelet, options, source, image, image_note))
    elif options.iomem and image_note:
        notes = (image_note,)
    has_machine = validation is not None and validation.coverage.machine_known
    # Rewriting a checkpoint that was extracted from other text would discard that text.
    is_extracted = validation is not None and validation.checkpoint != source.data
    config = validation.config if validation else kubelet.given_config
    return NodeInputs(
        host=host,
        names=InputNames(
            checkpoint=options.checkpoint,
            root=host.root,
            config_files=kubelet.files,
            machine_info=options.machine_info,
            iomem=options.iomem,
            flags=kubelet.flags,
            feature_gates=options.feature_gates or {},
            version=kubelet.requested_version,
        ),
        validation=validation,
        log=decode_log(source.data or b"", source.path) if source.is_log else None,
        image=image,
        kernel_release=read_kernel(host),
        checkpoint_path=source.path,
        checkpoint_file=None if is_extracted else source.writable_path,
        node_checkpoint="/" + locate_checkpoint(read_recorded_root_dir(host) or source.root_dir),
        is_copy=source.origin.is_copy,
        node_name=read_node_name(host) if source.origin.describes_node else None,
        unit=None if source.origin.is_remote else find_unit(host),
        pod_names=read_pod_names(host),
        version_source=_version_source(kubelet, validation) if validation else "",
        notes=notes,
        machine_source=_machine_source(host, options.machine_info) if has_machine else "",
        site=site_of(
            config,
            read_distribution(host),
            files=kubelet.config_files,
            minor_version=kubelet.version,
        ),
    )


def _read_source(host: Host, kubelet: KubeletReader, options: InputOverrides) -> _Source:
    """Read the checkpoint or log that `options` names, or else the node's own checkpoint."""
    name, configured_dir = options.checkpoint, kubelet.given_root_dir
    if name is None:
        require_saved_flags(host)  # They say where the checkpoint is.
    root_dir = find_root_dir(host, configured_dir) if name is None else DEFAULT_ROOT_DIR
    if (
        name is None
        and configured_dir
        and not (options.needs_node or _may_be_node(host, root_dir))
    ):
        data, path, writable_path = None, host.display(locate_checkpoint(root_dir)), None
    else:
        data, path, writable_path = _read_checkpoint(
            host, name, root_dir, directory_required=not (kubelet.files or kubelet.flags)
        )
    is_log = data is not None and name is not None and _is_log(data)
    if not is_log and len(data or b"") > MAX_INPUT_BYTES:
        raise HostIOError(path, f"the file is larger than {MAX_INPUT_BYTES} bytes")
    origin = find_origin(host, name, options.machine_info, root_dir=root_dir, is_log=is_log)
    return _Source(data, path, writable_path, root_dir, is_log, origin)


def _read_node(
    host: Host,
    kubelet: KubeletReader,
    options: InputOverrides,
    source: _Source,
    image: KernelImage | None,
    image_note: Note | None,
) -> NodeReading:
    """Read the configuration, the machine and the other files that belong to a checkpoint."""
    origin = source.origin
    content, checkpoint_notes = _check_checkpoint(
        source.data,
        source.path,
        is_explicit=options.checkpoint is not None,
        missing_ok=options.first_start,
        is_live=origin.is_live,
    )
    config, config_gap = _read_config(kubelet, origin, has_checkpoint=content is not None)
    if config and (start := config.source.next_start):
        passed = {**kubelet.flags, "featureGates": options.feature_gates}
        config = with_source(config, next_start=without_checked(start, passed))
    is_unrelated = host.is_local and origin.is_copy and fails_on_any_machine(content, config)
    machine, warnings = _find_machine(
        host, options.machine_info, config, has_kubelet=origin.has_kubelet and not is_unrelated
    )
    validation = ValidationInput(
        machine=machine or placeholder_machine(config),
        checkpoint=content,
        kernel_image=image,
        config=config,
        feature_gates=options.feature_gates or {},
        kubelet_version=kubelet.version,
        drift_tolerance=options.drift_tolerance,
        cpu_checkpoint=_read_cpu_checkpoint(host, source.root_dir, options.checkpoint),
        coverage=Coverage(machine_known=machine is not None, config_gap=config_gap),
    )
    if origin.describes_node and origin.has_kubelet:
        validation = _add_node_state(validation, host, kubelet)
    if not (kubelet.files or kubelet.flags):
        validation = without_incomplete_config(validation)
    return NodeReading(
        inputs=validation,
        name=options.checkpoint,
        is_other_root=not host.is_local,
        is_collected=read_recorded_root_dir(host) is not None,
        uses_local_machine=not is_unrelated and _uses_local_machine(host, options),
        has_run_kubelet=origin.is_live or host.exists(os.path.dirname(CHECKPOINT)),
        backups=read_backups(source.writable_path) if source.writable_path else (),
        checkpoint_notes=checkpoint_notes,
        machine_notes=tuple(map(Note, warnings)),
        image_note=image_note,
    )


def _read_config(
    kubelet: KubeletReader, origin: Origin, *, has_checkpoint: bool
) -> tuple[KubeletConfig | None, Note | None]:
    """Return kubelet's configuration, and the reason if the check must do without it."""
    try:
        if not has_checkpoint and not kubelet.allow_unread:
            return _select_config(kubelet, origin), None
        if kubelet.files or not has_checkpoint:
            return kubelet.skip_unsupported(_select_config(kubelet, origin))
        return kubelet.config_or_gap()  # The checkpoint alone shows the drift.
    except UnreadSettingError as error:
        return kubelet.skip_unread(error)


def _version_source(kubelet: KubeletReader, validation: ValidationInput) -> str:
    is_stated = kubelet.version is None and not validation.version_assumed
    return "stated in the configuration" if is_stated else kubelet.version_source


def _select_config(kubelet: KubeletReader, origin: Origin) -> KubeletConfig | None:
    """Return the configuration. This machine's flags do not apply to the files of another one."""
    return kubelet.given_config if kubelet.files and not origin.describes_node else kubelet.config


def _may_be_node(host: Host, root_dir: str) -> bool:
    """Return False for a machine without a trace of kubelet, such as a laptop or a CI runner."""
    directories = (root_dir.lstrip("/"), DEFAULT_ROOT_DIR.lstrip("/"))
    return (
        not host.is_local
        or any(map(host.exists, directories))
        or bool(find_kubelet(host).verified)
    )


def _is_live(host: Host, checkpoint: str | None, root_dir: str) -> bool:
    """Return whether the checkpoint is in kubelet's root directory on a live node."""
    if checkpoint is None:
        return is_live_node(host, root_dir)
    return checkpoint != "-" and os.path.isdir(os.path.join(os.path.dirname(checkpoint), "pods"))


def _find_machine(
    host: Host, machine_info: str | None, config: KubeletConfig | None, *, has_kubelet: bool
) -> tuple[Machine | None, tuple[str, ...]]:
    """Return the machine's NUMA topology and any warnings.

    The topology is None if only the kubelet configuration can be checked.
    """
    if config is None or machine_info is not None:
        return _read_machine(host, machine_info)
    if host.is_local and not has_kubelet:  # the NUMA nodes of a CI runner are irrelevant
        return None, ()
    try:
        return read_machine(host)
    except HostIOError:
        if has_kubelet and config.memory_manager_policy != "None":
            raise
        return None, ()


def _machine_source(host: Host, machine_info: str | None) -> str:
    source = machine_info or host.root
    return {"/": "this machine", "-": "standard input"}.get(source, source)


def _read_cpu_checkpoint(host: Host, root_dir: str, checkpoint: str | None) -> bytes | None:
    """Read the ``cpu_manager_state`` that is next to the Memory Manager's checkpoint."""
    if checkpoint is None:
        return read_cpu_checkpoint(host, root_dir)
    if os.path.basename(checkpoint) == os.path.basename(CHECKPOINT):
        return read_cpu_checkpoint(Host(os.path.dirname(checkpoint) or "."), "")
    return None


def _add_node_state(
    validation: ValidationInput, host: Host, kubelet: KubeletReader
) -> ValidationInput:
    """Add the node's online CPUs, swap state and cgroup facts to `validation`.

    kubelet's startup checks outside the Memory Manager need these values.
    """
    config = validation.config
    has_pods = config is None or may_run_guaranteed_pods(host, config.cgroup_root)
    # Reading the version can run kubelet's program, and only `upgrade_uncertainty` needs it.
    installed = read_kubelet_version(host) if validation.minor_version > NEWEST_KUBELET else None
    return evolve(
        with_coverage(
            validation,
            is_node=True,
            own_config=config and kubelet.own_config,
            may_run_guaranteed_pods=has_pods,
            is_running=bool(read_kubelet_state(host).is_running),
            is_rebaselined=is_rebaselined(host),
            installed_version=installed[0] if installed else None,
        ),
        online_cpus=read_online_cpus(host, (node.id for node in validation.machine.nodes)),
        has_swap=has_swap(host),
        cgroup_version=read_cgroup_version(host),
    )


def is_checkpoint_file(path: str) -> bool:
    """Return whether a path is a regular file with a checkpoint, rather than a snapshot."""
    if not os.path.isfile(path):
        return False
    with open_file(path) as file:
        head = file.read(4096)
    return b"policyName" in head and b"\0" not in head  # a tar header has NULs


def _is_log(data: bytes) -> bool:
    from memqos.memory_manager.reports.kubelet_log import is_kubelet_log  # noqa: PLC0415 - slow

    return is_kubelet_log(data)


def _check_checkpoint(
    data: bytes | None, path: str, *, is_explicit: bool, missing_ok: bool, is_live: bool
) -> tuple[bytes | None, tuple[Note, ...]]:
    """Extract the checkpoint from a file's content, and return it with any notes.

    Raise InputError if the user passed an unrelated file, or if a required file is missing.
    """
    if data is None:
        # A .old file means that the user followed the advice to reset the checkpoint.
        if is_explicit and not missing_ok and not os.path.lexists(f"{path}.old"):
            raise MissingInputError(MissingInput.EXISTING_CHECKPOINT, "no such file", source=path)
        problem = "there is no such file, so memqos assumes that this is kubelet's first start"
        return None, (evolve(Note.for_file(path, problem), is_detail=True),)
    has_other_name = is_explicit and os.path.basename(path) != os.path.basename(CHECKPOINT)
    try:
        content, warning = extract_checkpoint(data, has_other_name=has_other_name, is_live=is_live)
    except InputError as error:
        raise error.locate(source=path) from None
    return content, (Note.for_file(path, warning),) if warning else ()


def _uses_local_machine(host: Host, options: InputOverrides) -> bool:
    """Return whether this machine is read for a checkpoint outside kubelet's default directory."""
    if options.checkpoint is None or options.machine_info is not None or not host.is_local:
        return False
    directory = os.path.dirname(os.path.abspath(options.checkpoint))
    return options.checkpoint == "-" or directory != DEFAULT_ROOT_DIR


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
    config = _select_config(kubelet, origin) if is_own else kubelet.given_config
    content = None
    missing: tuple[MissingInput, ...] = ()
    if checkpoint is not None:
        data, path, _ = _read_checkpoint(host, checkpoint, root_dir, directory_required=False)
        content, _ = _check_checkpoint(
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
    machine = _read_machine(host, machine_info)[0] if is_readable or machine_info else None
    inputs = ValidationInput(
        machine=machine or placeholder_machine(config),
        checkpoint=content,
        kernel_image=_read_image(host, None, is_remote=not is_node)[0],
        config=config,
        kubelet_version=kubelet.version,
        coverage=Coverage(machine_known=machine is not None, missing_inputs=missing),
    )
    if is_node:
        inputs = _add_node_state(inputs, host, kubelet)
        with suppress(HostIOError):  # only root can read it
            cpu_checkpoint = _read_cpu_checkpoint(host, root_dir, checkpoint)
            inputs = evolve(inputs, cpu_checkpoint=cpu_checkpoint)
    inputs = assess_reservation(inputs)
    if machine is not None:
        return inputs, _machine_source(host, machine_info)
    if inputs.resolved.stored_state:
        name = checkpoint or host.display(locate_checkpoint(root_dir))
        return inputs, _machine_source(host, name)
    return inputs, ""


def _read_checkpoint(
    host: Host, name: str | None, root_dir: str, *, directory_required: bool
) -> tuple[bytes | None, str, str | None]:
    """Return the checkpoint's contents, display path and writable path."""
    if name == "-":
        with explaining_log_size():
            return read_input("-", limit=MAX_LOG_BYTES), "standard input", None
    if name is not None and os.path.isdir(name):
        raise MissingInputError(MissingInput.MATCHING_MACHINE, "is a directory", source=name)
    if name is not None:  # it may be a log, which is longer
        with explaining_log_size():
            data = read_checkpoint(host, name, limit=MAX_LOG_BYTES)
            if data is None or os.path.basename(name) == os.path.basename(CHECKPOINT):
                return data, name, name
            # The file may be compressed, or re-encoded by a Windows tool.
            copy = decode_input(data, name, limit=MAX_LOG_BYTES)
        return copy, name, name if copy == data else None
    location = locate_checkpoint(root_dir)
    data = read_checkpoint(host, location=location, directory_required=directory_required)
    return data, host.display(location), host.writable_path(location)


def _read_machine(host: Host, machine_info: str | None) -> tuple[Machine, tuple[str, ...]]:
    if machine_info is None:
        return read_machine(host)

    data = read_input(machine_info)
    try:
        if (logged := find_logged_machine(data.decode("utf-8", "replace"))) is not None:
            return logged, ()
        is_document = b"topology" in data or data.lstrip()[:1] in b"{["  # excludes lscpu output
        documents = parse_documents(data, machine_info) if is_document else ()
        return parse_machine_info(documents[0].data if documents else {}), ()
    except InputError as error:
        raise error.locate(source=machine_info) from None


def _read_image(
    host: Host, iomem: str | None, *, is_remote: bool
) -> tuple[KernelImage | None, Note | None]:
    """Return the kernel image and a note about it. Either can be None."""
    if iomem is None and is_remote:
        return None, _NO_IOMEM
    if iomem is not None:
        image = read_image_file(iomem)
    else:
        iomem = host.display(IOMEM)
        try:
            image = read_image(host)
        except HostIOError as error:
            problem = f"{error.message}, so {_UNKNOWN_DRIFT}"
            return None, evolve(Note.for_file(error.path, problem), is_detail=True)
    return image, Note.for_file(iomem, image.warning) if image.warning else None
