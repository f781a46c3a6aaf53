"""Read the facts about a machine that kubelet's startup checks depend on.

The NUMA topology is what kubelet compares its checkpoint with. The size of the kernel image limits
how much a reboot can change a NUMA node. The user can pass a file for either of them.
"""

from __future__ import annotations

from attrs import evolve

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.fs.inputs import read_input
from memqos.adapters.node.cgroup.mount import (
    CGROUP_MOUNT,
    may_run_guaranteed_pods,
    read_cgroup_version,
)
from memqos.adapters.node.cpus import read_online_cpus
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.service.state import is_rebaselined, read_kubelet_state
from memqos.adapters.node.kubelet.service.version import read_kubelet_version
from memqos.adapters.node.kubelet.service.visibility import is_partly_mounted
from memqos.adapters.node.memory import IOMEM, read_image, read_image_file, read_machine
from memqos.adapters.node.swap import has_swap
from memqos.base.versions import NEWEST_KUBELET
from memqos.cgroup.paths import is_kubepods
from memqos.cgroup.tree import CgroupFiles
from memqos.core import KernelImage
from memqos.errors import HostIOError, InputError
from memqos.formats.documents import parse_documents
from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager.policy.machine import Machine, find_logged_machine, parse_machine_info
from memqos.memory_manager.startup.enforced_cgroups import CGROUP_FILES, cgroups_to_read
from memqos.memory_manager.startup.inputs import ValidationInput, with_coverage
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput


_UNKNOWN_DRIFT = "memqos cannot tell how much a reboot can change the size of a NUMA node"
_NO_IOMEM = Note(f"without the node's /proc/iomem, {_UNKNOWN_DRIFT}", MissingInput.REMOTE_IOMEM)


def find_machine(
    host: Host, machine_info: str | None, config: KubeletConfig | None, *, has_kubelet: bool
) -> tuple[Machine | None, tuple[str, ...]]:
    """Return the machine's NUMA topology and any warnings.

    The topology is None if only the kubelet configuration can be checked.
    """
    if config is None or machine_info is not None:
        return read_topology(host, machine_info)
    if host.is_local and not has_kubelet:  # the NUMA nodes of a CI runner are irrelevant
        return None, ()
    try:
        return read_machine(host)
    except HostIOError:
        # With the policy None, kubelet does not compare its checkpoint with the NUMA nodes.
        if has_kubelet and config.memory_manager_policy != "None":
            raise
        return None, ()


def read_topology(host: Host, machine_info: str | None) -> tuple[Machine, tuple[str, ...]]:
    """Return the NUMA topology and its warnings, from `machine_info` or else from ``/sys``."""
    if machine_info is None:
        return read_machine(host)

    data = read_input(machine_info)
    try:
        return _parse_topology(data, machine_info), ()
    except InputError as error:
        raise error.locate(source=machine_info) from None


def _parse_topology(data: bytes, name: str) -> Machine:
    """Parse cAdvisor's MachineInfo, as a line in kubelet's log or as a JSON or YAML document."""
    if (logged := find_logged_machine(data.decode("utf-8", "replace"))) is not None:
        return logged
    # Other text, such as lscpu's output, gets the error for a missing topology, not for bad YAML.
    is_document = b"topology" in data or data.lstrip()[:1] in b"{["
    documents = parse_documents(data, name) if is_document else ()
    return parse_machine_info(documents[0].data if documents else {})


def describe_topology_source(host: Host, file: str | None) -> str:
    """Name the file, or else the host, that the NUMA topology was read from."""
    source = file or host.root
    return {"/": "this machine", "-": "standard input"}.get(source, source)


def read_kernel_image(
    host: Host, iomem: str | None, *, is_remote: bool
) -> tuple[KernelImage | None, Note | None]:
    """Return the kernel image if it is known, and a note if its size is unknown or uncertain.

    The file `iomem` replaces the host's ``/proc/iomem``. If the node `is_remote`, the host's own
    kernel says nothing about it.
    """
    if iomem is not None:
        return _with_warning(read_image_file(iomem), iomem)
    if is_remote:
        return None, _NO_IOMEM
    try:
        image = read_image(host)
    except HostIOError as error:
        problem = f"{error.message}, so {_UNKNOWN_DRIFT}"
        return None, evolve(Note.for_file(error.path, problem), is_detail=True)
    return _with_warning(image, host.display(IOMEM))


def _with_warning(image: KernelImage, path: str) -> tuple[KernelImage, Note | None]:
    note = Note.for_file(path, image.warning) if image.warning else None
    return image, note


def with_node_state(
    validation: ValidationInput, host: Host, kubelet: KubeletReader, *, is_live: bool
) -> ValidationInput:
    """Add the node's online CPUs, swap state and cgroup facts to `validation`.

    kubelet's startup checks outside the Memory Manager need these values. `is_live` is false for a
    copy of the node.
    """
    config = validation.config
    may_have_pods = config is None or may_run_guaranteed_pods(host, config.cgroup_root)
    # Reading the version can run kubelet's program. It is needed only to tell whether a version
    # that is newer than memqos knows is an upgrade for this node.
    installed_version = None
    if validation.minor_version > NEWEST_KUBELET and (detected := read_kubelet_version(host)):
        installed_version, _ = detected
    own_config = kubelet.own_config if config else None  # only to compare with `config`
    # The node's unit also applies to settings that the user passed, such as those of /configz.
    turned_off_swap = {
        swap for item in (config, own_config) if item for swap in item.source.turned_off_swap
    }
    is_mounted = is_live and not host.is_local
    return evolve(
        with_coverage(
            validation,
            is_node=True,
            is_mounted=is_mounted,
            is_partly_mounted=is_mounted and is_partly_mounted(host),
            is_pod_view=is_mounted and not host.exists("etc/systemd"),
            has_file_of_flags=kubelet.has_file_of_flags,
            own_config=own_config,
            may_run_guaranteed_pods=may_have_pods,
            cgroups=_read_enforced_cgroups(host, config) if config else None,
            is_running=bool(read_kubelet_state(host).is_running),
            is_rebaselined=is_rebaselined(host),
            installed_version=installed_version,
        ),
        online_cpus=read_online_cpus(host, (node.id for node in validation.machine.nodes)),
        has_swap=has_swap(host, turned_off_swap),
        cgroup_version=read_cgroup_version(host),
    )


def _read_enforced_cgroups(host: Host, config: KubeletConfig) -> dict[str, CgroupFiles] | None:
    """Read the cgroups for `check_enforced_cgroups`, without walking the tree."""
    paths = cgroups_to_read(config)
    if not paths or not _shows_daemon_cgroups(host):
        return None
    cgroups = {}
    for path in paths:
        directory = f"{CGROUP_MOUNT}{path}".rstrip("/")
        if host.exists(directory):
            # An empty cgroup.controllers means that there are none, so leave out missing files.
            names = [name for name in CGROUP_FILES if host.exists(f"{directory}/{name}")]
            files = {name: host.find_text(f"{directory}/{name}") for name in names}
            cgroups[path] = CgroupFiles(path, inode=0, files=files)
    return cgroups


def _shows_daemon_cgroups(host: Host) -> bool:
    """Return False for cgroup v1, a container's own cgroup, or a copy of only kubepods."""
    names = (name for name in list_or_empty(host, CGROUP_MOUNT) if not is_kubepods(name))
    return any(host.exists(f"{CGROUP_MOUNT}/{name}/memory.current") for name in names)
