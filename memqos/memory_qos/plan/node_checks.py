"""What goes wrong on a node although kubelet writes just what it should.

Each comes from a public report or from kubelet's source.
"""

from __future__ import annotations

from collections.abc import Iterator

from memqos._util import counted
from memqos.kubelet.config import smaller_reservations
from memqos.manifests import NodeFacts
from memqos.memory_qos.findings import (
    KERNEL,
    NODE,
    Finding,
    FindingCode,
    NextStep,
    Severity,
    configure,
)
from memqos.memory_qos.model import KUBE_RESERVED, SYSTEM_RESERVED, Plan, PlannedCgroup
from memqos.memory_qos.paths import Driver, kubepods_path
from memqos.versions import (
    Feature,
    kubelet_has,
)


# Gates that add cgroups or amounts which memqos does not plan; alpha and off.
_NOT_PLANNED = ("QOSReserved", "DRANodeAllocatableResources", "NodeSystemPartition")
_FIRST_KERNEL = (5, 9)  # memory.high can livelock before it (kernel commit b3ff92916af3)


def kernel_livelock(node: NodeFacts, severity: Severity) -> Finding | None:
    """Return kubelet's own warning of an old kernel; None for a newer or an unknown one."""
    if node.kernel_version is None or node.kernel_version >= _FIRST_KERNEL:
        return None
    return Finding(
        code=FindingCode.KERNEL_LIVELOCK,
        severity=severity,
        message=f"memory.high can livelock processes on kernel {node.kernel}; 5.9 is the first "
        "without it (back-ports are not recognised)",
        actual=node.kernel,
        next=NextStep(
            explanation="install kernel 5.9 or later; until then, leave "
            "memoryThrottlingFactor unset",
            place=NODE,
            fields={"kernel": "5.9"},
        ),
    )


#: What ends the findings about cgroup v1.
BOOT_V2 = NextStep(
    explanation="boot the node with cgroup v2",
    place=KERNEL,
    fields={"systemd.unified_cgroup_hierarchy": 1},
)


def refusals(plan: Plan) -> Iterator[Finding]:
    """Yield why kubelet does not start: its configuration first, then the node."""
    yield from plan.config.errors
    release = plan.config.release
    fails = plan.config.kubelet.fail_cgroup_v1
    if plan.node.cgroup_version == 1 and (
        kubelet_has(release, Feature.FAIL_CGROUP_V1) if fails is None else fails
    ):
        yield _finding(
            FindingCode.CGROUP_V1_REFUSED,
            Severity.ERROR,
            f"kubelet 1.{release} does not start on a node with cgroup v1 unless failCgroupV1 is "
            "false",
            BOOT_V2,
        )
    reservation, capacity = plan.allocatable.reservation, plan.node.capacity_bytes
    if reservation is not None and capacity is not None and reservation > capacity:
        yield _finding(
            FindingCode.RESERVATION_EXCEEDS_CAPACITY,
            Severity.ERROR,
            f"{reservation} bytes are reserved of {capacity}; kubelet refuses to start",
            configure(
                "reserve what the system needs, not more",
                **smaller_reservations(plan.config.kubelet, capacity),
            ),
        )
    if plan.driver is not Driver.SYSTEMD:
        return
    root = _cgroup_root(plan)
    if "_" in root:
        yield _finding(
            FindingCode.CGROUP_ROOT_UNDERSCORE,
            Severity.ERROR,
            f"cgroupRoot {root} has an underscore, which kubelet's systemd names cannot have; "
            "kubelet panics",
            configure(
                "kubelet writes '-' as '_' in the names of slices, so this is the same cgroup",
                cgroupRoot=root.replace("_", "-"),
            ),
        )
    for cgroup in _reserved(plan):
        if cgroup.path.endswith(".service.slice"):
            yield _finding(
                FindingCode.RESERVED_SERVICE,
                Severity.ERROR,
                f"the {cgroup.role} cgroup would be {cgroup.path}, which does not exist: a "
                "service cannot be used with the systemd driver, and kubelet refuses to start",
                configure(
                    "enforce nothing there, or name a slice that exists",
                    enforceNodeAllocatable=_enforced_without(plan, cgroup.role),
                ),
            )


def _enforced_without(plan: Plan, role: str, instead: str | None = None) -> list[str]:
    """Return ``enforceNodeAllocatable`` without a key, or with another in its place."""
    keys = [
        instead if key == role else key for key in plan.config.kubelet.enforce_node_allocatable
    ]
    return [key for key in keys if key is not None] or ["none"]


def _finding(code: FindingCode, severity: Severity, message: str, step: NextStep) -> Finding:
    return Finding(code=code, severity=severity, message=message, next=step)


def _cgroup_root(plan: Plan) -> str:
    return plan.config.kubelet.cgroup_root.rstrip("/")


def _reserved(plan: Plan) -> list[PlannedCgroup]:
    return [cgroup for cgroup in plan.cgroups if cgroup.role in (SYSTEM_RESERVED, KUBE_RESERVED)]


def node_findings(plan: Plan) -> Iterator[Finding]:
    """Yield the findings about the node and its own cgroups."""
    config, node = plan.config, plan.node
    is_v2 = node.cgroup_version == 2
    if config.enabled and not is_v2:
        text = "Memory QoS has no effect with cgroup v1"
        yield _finding(FindingCode.CGROUP_V1, Severity.WARNING, text, BOOT_V2)
    elif config.enabled:
        finite = any(item.files.get("memory.high", "max") != "max" for item in plan.cgroups)
        found = kernel_livelock(node, Severity.WARNING if finite else Severity.INFO)
        if found is not None:
            yield found
    if node.capacity_bytes is None:
        yield _finding(
            FindingCode.CAPACITY_UNKNOWN,
            Severity.WARNING,
            "the node's capacity is not known, so kubepods memory.max, the memory.high of "
            "containers without a limit, and shares of swap are not planned; give --capacity or "
            "--node",
            NextStep(
                explanation="save the nodes, then plan again with --node nodes.yaml",
                command="kubectl get nodes -o yaml > nodes.yaml",
            ),
        )
    if node.swap_bytes and config.kubelet.fail_swap_on:
        yield _finding(
            FindingCode.SWAP_REFUSED,
            Severity.WARNING,
            "the node has swap, and kubelet does not start there unless failSwapOn is false, in "
            "its configuration or as a flag",
            configure("kubelet then starts with swap on", failSwapOn=False),
        )
    yield from _ignored(plan)
    for gate in _NOT_PLANNED:
        if gate in config.gates.on:
            yield _finding(
                FindingCode.GATE_NOT_PLANNED,
                Severity.INFO,
                f"the feature gate {gate} is on; what it adds is not in this plan",
                configure(
                    "without this gate the plan is whole",
                    featureGates={**config.kubelet.feature_gates, gate: False},
                ),
            )
    if config.enabled and is_v2:
        yield from _throttling(plan)
    yield from _root(plan)
    yield from _pods_not_enforced(plan)
    for cgroup in _reserved(plan):
        yield from _reserved_findings(plan, cgroup)
    if is_v2 and config.tiered:
        yield from _protection(plan)


def _ignored(plan: Plan) -> Iterator[Finding]:
    config, kubelet = plan.config, plan.config.kubelet
    if kubelet.memory_throttling_factor is not None and not config.enabled:
        yield _finding(
            FindingCode.SETTING_IGNORED,
            Severity.INFO,
            "memoryThrottlingFactor does nothing: the feature gate MemoryQoS is off in this "
            f"kubelet 1.{config.release}",
            configure("remove it, or turn the gate on", memoryThrottlingFactor=None),
        )
    if kubelet.memory_reservation_policy not in ("", "None") and not config.has_policy:
        yield _finding(
            FindingCode.SETTING_IGNORED,
            Severity.INFO,
            f"kubelet 1.{config.release} does not know memoryReservationPolicy, and ignores it",
            configure("remove it until kubelet is 1.36 or later", memoryReservationPolicy=None),
        )


def _pods_not_enforced(plan: Plan) -> Iterator[Finding]:
    allocatable, kubelet = plan.allocatable, plan.config.kubelet
    if not kubelet.cgroups_per_qos or allocatable.kubepods_max == allocatable.absolute:
        return
    keys = [key for key in kubelet.enforce_node_allocatable if key != "none"]
    yield _finding(
        FindingCode.PODS_NOT_ENFORCED,
        Severity.INFO,
        'enforceNodeAllocatable lacks "pods": memory.max of kubepods is the whole capacity, '
        f"{allocatable.kubepods_max} bytes, not the {allocatable.absolute} allocatable "
        "(kubernetes/kubernetes#88197)",
        configure(
            "pods are then killed before they take what is reserved for the system",
            enforceNodeAllocatable=["pods", *keys],
        ),
    )


def _throttling(plan: Plan) -> Iterator[Finding]:
    config = plan.config
    if config.factor == 1.0:
        yield _finding(
            FindingCode.FACTOR_ONE,
            Severity.INFO,
            "memoryThrottlingFactor 1.0 is not null: memory.high is still written, at the limit "
            "rounded down to a page",
            configure("kubelet writes no memory.high then", **config.unthrottled()),
        )
    throttled = sum(
        1
        for cgroup in plan.cgroups
        if cgroup.container is not None and cgroup.files.get("memory.high", "max") != "max"
    )
    if throttled and plan.node.swap_bytes == 0:
        yield _finding(
            FindingCode.THROTTLED_WITHOUT_SWAP,
            Severity.WARNING,
            f"the node has no swap, and memory.high is set for {counted(throttled, 'container')}: "
            "one with more anonymous memory than that is throttled without end, and never killed "
            "(FootprintAI/Containarium#1454)",
            configure(
                "without throttling, such a container is killed at its limit",
                **config.unthrottled(),
            ),
        )


def _root(plan: Plan) -> Iterator[Finding]:
    root = _cgroup_root(plan)
    if plan.driver is Driver.SYSTEMD and root.endswith(".slice"):
        name = root.removesuffix(".slice")
        yield _finding(
            FindingCode.CGROUP_ROOT_SLICE,
            Severity.WARNING,
            f"cgroupRoot {root} becomes {root.lstrip('/')}.slice with the systemd driver",
            configure("kubelet adds .slice itself", cgroupRoot=name),
        )
    if root and plan.config.tiered and plan.node.cgroup_version == 2:
        above = kubepods_path(plan.driver, root).rpartition("/")[0]
        yield _finding(
            FindingCode.CGROUP_ROOT_UNPROTECTED,
            Severity.WARNING,
            f"kubepods is below {above}, whose memory.min and memory.low kubelet leaves at 0: "
            "the protection of all pods is worth nothing until they are set there",
            configure(
                f"pods are at the top then; to keep cgroupRoot, give {above} what kubepods has",
                cgroupRoot="/",
            ),
        )


def _reserved_findings(plan: Plan, cgroup: PlannedCgroup) -> Iterator[Finding]:
    step = configure(
        "kubelet then enforces the CPU reservation alone, and leaves the memory files",
        enforceNodeAllocatable=_enforced_without(plan, cgroup.role, f"{cgroup.role}-compressible"),
    )
    if "memory.min" not in cgroup.files:
        yield _finding(
            FindingCode.RESERVED_LIMITED,
            Severity.INFO,
            f"{cgroup.path} gets memory.max={cgroup.files['memory.max']}: what the system uses "
            "beyond its reservation is killed (kubernetes/kubernetes#128284)",
            step,
        )
        return
    yield _finding(
        FindingCode.RESERVED_PROTECTED,
        Severity.WARNING,
        f"{cgroup.path} gets memory.min={cgroup.files['memory.min']}, equal to its memory.max, as "
        f"soon as the MemoryQoS gate is on"
        f"{' (the default since 1.37)' if plan.config.is_beta else ''}; turning it off never "
        "resets the value (see kubernetes/kubernetes#128284)",
        step,
    )
    if "/" in cgroup.path:
        yield _finding(
            FindingCode.RESERVED_NESTED,
            Severity.WARNING,
            f"memory.min of {cgroup.path} is void unless its ancestors have it, too; "
            "kubelet does not set it there",
            step,
        )


def _protection(plan: Plan) -> Iterator[Finding]:
    protected = plan.guaranteed_bytes + plan.burstable_bytes
    absolute, status = plan.allocatable.absolute, plan.allocatable.status
    fields = plan.config.unprotected()
    if absolute is not None and status is not None and protected > status:
        over = protected > absolute
        yield _finding(
            FindingCode.PROTECTION_EXCEEDS_ALLOCATABLE,
            Severity.ERROR if over else Severity.WARNING,
            f"requests protect {protected} bytes, more than the "
            f"{absolute if over else status} allocatable: under pressure the kernel can reclaim "
            "only the unprotected rest, and OOM kills follow",
            configure("put fewer pods on the node, or protect nothing", **fields),
        )
    if protected:
        pods = sum(
            1
            for cgroup in plan.cgroups
            if cgroup.role.startswith("pod:") and {"memory.min", "memory.low"} & set(cgroup.files)
        )
        yield _finding(
            FindingCode.PROTECTION_NODE_WIDE,
            Severity.INFO,
            f"requests protect {counted(pods, 'pod')}, page cache included; no pod can opt out "
            "(kubernetes/kubernetes#140246)",
            configure("fine if you want that; else protect nothing", **fields),
        )
    if plan.config.has_policy and not plan.config.is_beta and plan.burstable_bytes:
        yield _finding(
            FindingCode.BURSTABLE_PROTECTION_VOID,
            Severity.ERROR,
            f"kubelet 1.{plan.config.release} leaves memory.low of kubepods at 0, so the "
            "memory.low of every Burstable pod has no effect (kubernetes/kubernetes#140267)",
            NextStep(
                explanation="upgrade to kubelet 1.37, which writes it; until then, write it to "
                "kubepods yourself",
                place=NODE,
                fields={"kubelet": "1.37"},
            ),
        )
