"""KubeletConfiguration: the fields that decide about memory."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from memqos.errors import InputError, QuantityError
from memqos.formats import fields
from memqos.formats.api_fields import Validation, require_known, unknown_fields
from memqos.quantity import Quantity, bytes_quantity, parse_quantity


#: the fields of a KubeletConfiguration that memqos reads
FIELDS = (
    "apiVersion",
    "kind",
    "memoryManagerPolicy",
    "memoryManagerPolicyOptions",
    "reservedMemory",
    "cpuManagerPolicy",
    "cpuManagerPolicyOptions",
    "reservedSystemCPUs",
    "topologyManagerPolicy",
    "topologyManagerPolicyOptions",
    "systemReserved",
    "kubeReserved",
    "evictionHard",
    "evictionSoft",
    "evictionSoftGracePeriod",
    "evictionMinimumReclaim",
    "mergeDefaultEvictionSettings",
    "featureGates",
    "memoryThrottlingFactor",
    "memoryReservationPolicy",
    "cgroupsPerQOS",
    "cgroupDriver",
    "cgroupRoot",
    "enforceNodeAllocatable",
    "systemReservedCgroup",
    "kubeReservedCgroup",
    "singleProcessOOMKill",
    "memorySwap",
    "failSwapOn",
    "failCgroupV1",
)

#: what ``systemReserved`` and ``kubeReserved`` can name
RESERVABLE = ("cpu", "memory", "ephemeral-storage", "pid")
#: what ``evictionHard`` can name
EVICTION_SIGNALS = (
    "memory.available",
    "nodefs.available",
    "nodefs.inodesFree",
    "imagefs.available",
    "imagefs.inodesFree",
    "containerfs.available",
    "containerfs.inodesFree",
    "pid.available",
    "allocatableMemory.available",
)

_KIND = "KubeletConfiguration"
_MAX_INT32 = 2**31 - 1
_DEFAULT_EVICTION_HARD = "100Mi"
MEMORY_AVAILABLE = "memory.available"
_PERCENT = r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?"
_MAX_PERCENT = 1e9  # far outside, and still a float32


class MemoryReservation(NamedTuple):
    """One item of ``reservedMemory``: resource name to quantity on one NUMA node."""

    numa_node: int
    limits: Mapping[str, Quantity]


class KubeletConfig(NamedTuple):
    """A KubeletConfiguration with kubelet's defaults filled in.

    Attributes:
        memory_manager_policy: ``None``, ``Static`` or ``BestEffort``; not checked here.
        memory_manager_policy_options: option name to value.
        reserved_memory: per NUMA node.
        cpu_manager_policy: ``none`` or ``static``; not checked here.
        cpu_manager_policy_options: option name to value.
        reserved_system_cpus: a CPU list such as ``0-1,8``; empty if unset.
        topology_manager_policy: such as ``single-numa-node``; not checked here.
        topology_manager_policy_options: option name to value.
        system_reserved: resource name to quantity text.
        kube_reserved: the same.
        eviction_hard: signal to threshold text, None when the map is missing.
        eviction_soft: signal to threshold text.
        eviction_soft_grace_period: signal to duration text.
        eviction_minimum_reclaim: signal to quantity or percentage text.
        merge_default_eviction_settings: signals missing in `eviction_hard` get their default.
        feature_gates: gate name to value, as far as configured.
        memory_throttling_factor: None where it is missing or null.
        memory_reservation_policy: as configured, empty where it is missing.
        cgroups_per_qos: False: kubelet manages no cgroups of pods.
        cgroup_driver: ``systemd``, ``cgroupfs`` or empty; the runtime can override it.
        cgroup_root: a cgroupfs path, whatever the driver.
        enforce_node_allocatable: the keys, ``pods`` by default.
        system_reserved_cgroup: path, empty for none.
        kube_reserved_cgroup: path, empty for none.
        single_process_oom_kill: None where it is missing.
        swap_behavior: of ``memorySwap``, empty where it is missing.
        fail_swap_on: kubelet does not start on a node with swap.
        fail_cgroup_v1: the same for cgroup v1; None where it is missing.
        root_dir: the value of ``--root-dir`` in a parsed file of flags, or None.
        notes: what was assumed or left out when it was read.
        is_partial: kubelet may have settings that the source does not show.
        unstated: fields about the Memory Manager that are assumed, as their source is only a part
            of what kubelet is told.
    """

    memory_manager_policy: str = "None"
    memory_manager_policy_options: Mapping[str, str] = {}
    reserved_memory: tuple[MemoryReservation, ...] = ()
    cpu_manager_policy: str = "none"
    cpu_manager_policy_options: Mapping[str, str] = {}
    reserved_system_cpus: str = ""
    topology_manager_policy: str = "none"
    topology_manager_policy_options: Mapping[str, str] = {}
    system_reserved: Mapping[str, str] = {}
    kube_reserved: Mapping[str, str] = {}
    eviction_hard: Mapping[str, str] | None = None
    eviction_soft: Mapping[str, str] = {}
    eviction_soft_grace_period: Mapping[str, str] = {}
    eviction_minimum_reclaim: Mapping[str, str] = {}
    merge_default_eviction_settings: bool = False
    feature_gates: Mapping[str, bool] = {}
    memory_throttling_factor: float | None = None
    memory_reservation_policy: str = ""
    cgroups_per_qos: bool = True
    cgroup_driver: str = ""
    cgroup_root: str = "/"
    enforce_node_allocatable: tuple[str, ...] = ("pods",)
    system_reserved_cgroup: str = ""
    kube_reserved_cgroup: str = ""
    single_process_oom_kill: bool | None = None
    swap_behavior: str = ""
    fail_swap_on: bool = True
    fail_cgroup_v1: bool | None = None
    root_dir: str | None = None
    notes: tuple[str, ...] = ()
    unstated: tuple[str, ...] = ()
    is_partial: bool = False

    @property
    def memory_available(self) -> str | None:
        """The hard eviction threshold in effect: a quantity, a percentage, or None."""
        if self.eviction_hard is None:
            return _DEFAULT_EVICTION_HARD
        default = _DEFAULT_EVICTION_HARD if self.merge_default_eviction_settings else None
        return self.eviction_hard.get(MEMORY_AVAILABLE, default)

    @property
    def has_relative_threshold(self) -> bool:
        """Whether the hard eviction threshold depends on the node's capacity."""
        threshold = self.memory_available or ""
        return threshold.endswith("%") and threshold not in ("0%", "100%")

    def with_fields(self, fields: Mapping[str, object]) -> KubeletConfig:
        """Set fields by their names in a KubeletConfiguration, as `advise` gives them.

        Raises:
            InputError: a value has another type.

        >>> KubeletConfig().with_fields({"memoryManagerPolicy": "Static"}).memory_manager_policy
        'Static'
        """
        read = parse_kubelet_config(dict(fields))
        changed = [_attribute(name) for name in FIELDS[2:] if name in fields]
        values = {name: getattr(read, name) for name in changed}
        return self._replace(notes=(*self.notes, *read.notes), **values)


def _attribute(name: str) -> str:
    """Return the attribute of `KubeletConfig` for a field."""
    if name == "memorySwap":
        return "swap_behavior"
    if name == "reservedSystemCPUs":
        return "reserved_system_cpus"
    return re.sub("(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()


def parse_kubelet_config(
    document: object, *, notes: Iterable[str] = (), validate: Validation = Validation.WARN
) -> KubeletConfig:
    """Read a KubeletConfiguration from plain data.

    Args:
        document: the object.
        notes: what was assumed before.
        validate: what comes of unknown fields, which kubelet ignores: a note by default.

    Raises:
        InputError: it is another kind of object, a field has the wrong type, or no field is one of
            a KubeletConfiguration; `path` says which.
    """
    if not isinstance(document, dict):
        raise InputError("expected a KubeletConfiguration object", path="$")
    config = fields.mapping(document, "$")
    if config.get("kind", _KIND) != _KIND:
        raise InputError(f"expected {_KIND}", path="$.kind")
    require_known(_KIND, config)
    unknown = list(unknown_fields(_KIND, config))
    if validate is Validation.STRICT and unknown:
        raise unknown[0]
    if validate is Validation.IGNORE:
        unknown = []
    driver = _text(config, "cgroupDriver")
    if driver not in ("", "systemd", "cgroupfs"):
        raise InputError("the value is neither systemd nor cgroupfs", path="$.cgroupDriver")
    eviction = config.get("evictionHard")
    gates = fields.mapping(config.get("featureGates"), "$.featureGates")
    return KubeletConfig(
        memory_manager_policy=_text(config, "memoryManagerPolicy") or "None",
        memory_manager_policy_options=fields.string_map(
            config.get("memoryManagerPolicyOptions"), "$.memoryManagerPolicyOptions"
        ),
        reserved_memory=tuple(
            _reservation(item, f"$.reservedMemory[{index}]")
            for index, item in enumerate(
                fields.items(config.get("reservedMemory"), "$.reservedMemory")
            )
        ),
        cpu_manager_policy=_text(config, "cpuManagerPolicy") or "none",
        cpu_manager_policy_options=fields.string_map(
            config.get("cpuManagerPolicyOptions"), "$.cpuManagerPolicyOptions"
        ),
        reserved_system_cpus=_text(config, "reservedSystemCPUs"),
        topology_manager_policy=_text(config, "topologyManagerPolicy") or "none",
        topology_manager_policy_options=fields.string_map(
            config.get("topologyManagerPolicyOptions"), "$.topologyManagerPolicyOptions"
        ),
        system_reserved=fields.string_map(config.get("systemReserved"), "$.systemReserved"),
        kube_reserved=fields.string_map(config.get("kubeReserved"), "$.kubeReserved"),
        eviction_hard=None if eviction is None else fields.string_map(eviction, "$.evictionHard"),
        eviction_soft=fields.string_map(config.get("evictionSoft"), "$.evictionSoft"),
        eviction_soft_grace_period=fields.string_map(
            config.get("evictionSoftGracePeriod"), "$.evictionSoftGracePeriod"
        ),
        eviction_minimum_reclaim=fields.string_map(
            config.get("evictionMinimumReclaim"), "$.evictionMinimumReclaim"
        ),
        merge_default_eviction_settings=_flag(config, "mergeDefaultEvictionSettings") is True,
        feature_gates={
            name: fields.boolean(value, fields.member("$.featureGates", name))
            for name, value in gates.items()
        },
        memory_throttling_factor=_number(config, "memoryThrottlingFactor"),
        memory_reservation_policy=_text(config, "memoryReservationPolicy"),
        cgroups_per_qos=_flag(config, "cgroupsPerQOS") is not False,
        cgroup_driver=driver,
        cgroup_root=_text(config, "cgroupRoot") or "/",
        enforce_node_allocatable=("pods",)
        if config.get("enforceNodeAllocatable") is None
        else fields.strings(config["enforceNodeAllocatable"], "$.enforceNodeAllocatable"),
        system_reserved_cgroup=_text(config, "systemReservedCgroup"),
        kube_reserved_cgroup=_text(config, "kubeReservedCgroup"),
        single_process_oom_kill=_flag(config, "singleProcessOOMKill"),
        swap_behavior=_text(
            fields.mapping(config.get("memorySwap"), "$.memorySwap"), "swapBehavior"
        ),
        fail_swap_on=_flag(config, "failSwapOn") is not False,
        fail_cgroup_v1=_flag(config, "failCgroupV1"),
        notes=(*notes, *(str(error.locate(source=_KIND)) for error in unknown)),
    )


def _text(config: Mapping[str, object], name: str) -> str:
    value = config.get(name)
    return "" if value is None else fields.string(value, f"$.{name}")


def _flag(config: Mapping[str, object], name: str) -> bool | None:
    value = config.get(name)
    return None if value is None else fields.boolean(value, f"$.{name}")


def _number(config: Mapping[str, object], name: str) -> float | None:
    value = config.get(name)
    return None if value is None else fields.number(value, f"$.{name}")


def _reservation(value: object, path: str) -> MemoryReservation:
    item = fields.mapping(value, path)
    limits = fields.mapping(item.get("limits"), f"{path}.limits")
    return MemoryReservation(
        fields.integer(item.get("numaNode") or 0, f"{path}.numaNode", low=0, high=_MAX_INT32),
        {
            name: fields.quantity(amount, fields.member(f"{path}.limits", name))
            for name, amount in limits.items()
        },
    )


def eviction_threshold_bytes(threshold: str | None, capacity_bytes: int) -> int:
    """Turn a hard eviction threshold into bytes, as kubelet does.

    A percentage is single precision, applied to the capacity in double precision and cut; ``0%``
    and ``100%`` mean no threshold.

    Raises:
        InputError: neither a quantity nor a percentage between 0 and 100, or negative.
    """
    if threshold is None or threshold in ("0%", "100%"):
        return 0
    if not threshold.endswith("%"):
        quantity = parse_quantity(threshold)
        if quantity.nanos < 0:
            raise QuantityError(f"the eviction threshold {threshold} is negative")
        return quantity.value
    number = threshold.rstrip("%")
    if len(number) > 40 or not re.fullmatch(_PERCENT, number):
        raise InputError(f"{threshold!r} is not a percentage")
    percent = _float32(min(float(number), _MAX_PERCENT))
    share = _float32(percent / 100)
    if not 0 <= share <= 1:
        raise InputError(f"the eviction threshold {threshold} is not between 0% and 100%")
    return int(float(capacity_bytes) * share)


def reservation_bytes(amounts: Mapping[str, str]) -> int:
    """Return the memory of ``systemReserved`` or ``kubeReserved`` in bytes, 0 for none.

    Raises:
        InputError: not a quantity, or negative.
    """
    if "memory" not in amounts:
        return 0
    quantity = parse_quantity(amounts["memory"])
    if quantity.nanos < 0:
        raise QuantityError(f"{amounts['memory']} is negative")
    return quantity.value


def smaller_reservations(config: KubeletConfig, capacity_bytes: int) -> dict[str, dict[str, str]]:
    """Cut each amount that is set aside to an eighth of the capacity: together they fit.

    Returns:
        The fields to set, by name.
    """
    most = capacity_bytes // 8
    size = str(bytes_quantity(most))
    fields_: dict[str, dict[str, str]] = {}
    if reservation_bytes(config.system_reserved) > most:
        fields_["systemReserved"] = {**config.system_reserved, "memory": size}
    if reservation_bytes(config.kube_reserved) > most:
        fields_["kubeReserved"] = {**config.kube_reserved, "memory": size}
    if eviction_threshold_bytes(config.memory_available, capacity_bytes) > most:
        fields_["evictionHard"] = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: size}
    return fields_


def _float32(value: float) -> float:
    from struct import pack, unpack  # few configurations have a percentage

    rounded: float = unpack("<f", pack("<f", value))[0]
    return rounded
