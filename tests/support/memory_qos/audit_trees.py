"""Cgroup trees for the tests of the auditor."""

from collections.abc import Mapping
from typing import Any

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.audit.auditor import audit_cgroups
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.reporting.findings import Finding, expand_findings


MIB = 1 << 20
ID = "0201" * 16
UID = "00000000-0000-4000-8000-000000000000"
OTHER_UID = UID.replace("0", "1")
POD = f"/kubepods/pod{UID}"
CONTAINER = f"{POD}/{'a' * 64}"
OTHER_POD = f"/kubepods/pod{OTHER_UID}"
BURSTABLE = "/kubepods/burstable"
BURSTABLE_POD = f"{BURSTABLE}/pod{UID}"
BURSTABLE_CONTAINER = f"{BURSTABLE_POD}/{'a' * 64}"
type Cgroups = Mapping[str, Mapping[str, object]]


def flat(**values: int) -> str:
    return "".join(f"{name} {value}\n" for name, value in values.items())


def usage(mebibytes: int, inactive: int = 0) -> dict[str, object]:
    return {"memory.current": mebibytes * MIB, "memory.stat": flat(inactive_file=inactive * MIB)}


def audit(
    cgroups: Cgroups,
    config: Mapping[str, Any] | None = None,
    *,
    tree: Mapping[str, Any] | None = None,
    node: Mapping[str, Any] | None = None,
    **options: Any,
) -> Audit:
    """Audit a node with 10000Mi of memory. Missing ancestors are added."""
    paths = name_cgroups(["/kubepods", *cgroups]).identities
    items = [
        CgroupFiles(path, 0, {name: f"{text}\n".replace("\n\n", "\n") for name, text in files})
        for path in paths
        for files in [cgroups.get(path, {}).items()]
    ]
    facts: dict[str, Any] = {"capacity_bytes": 10000 * MIB, **(node or {})}
    reading = CgroupTree(cgroups=tuple(items), **(tree or {}))
    return audit_cgroups(reading, config, NodeFacts(**facts), **options)


def found(result: Audit, code: str) -> list[Finding]:
    return [item for item in expand_findings(result.report.findings) if item.code == code]


def skipped(result: Audit, code: str) -> list[str]:
    return [item.needs for item in result.report.skipped if item.check == code]


def throttled(
    current: int, cache: int, some: float, full: float, shmem: int = 0
) -> dict[str, object]:
    averages = "avg60=0.00 avg300=0.00 total=1"
    return {
        "memory.current": current * MIB,
        "memory.high": 100 * MIB,
        "memory.stat": flat(
            file=(cache + shmem) * MIB, shmem=shmem * MIB, inactive_file=cache * MIB
        ),
        "memory.pressure": f"some avg10={some} {averages}\nfull avg10={full} {averages}",
    }


def pod_object(name: str, uid: str, request: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "app", "resources": {"requests": {"memory": request}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "uid": uid},
        "spec": {"containers": [container], **spec},
    }


STALL = {"memory.pressure": throttled(0, 0, 40, 40)["memory.pressure"]}


def tree(cgroups: Mapping[str, Mapping[str, Any]], **mount: Any) -> CgroupTree:
    """Build a cgroup tree. File names omit the ``memory.`` prefix."""
    return CgroupTree(
        cgroups=tuple(
            CgroupFiles(path, 0, {f"memory.{name}": str(text) for name, text in files.items()})
            for path, files in cgroups.items()
        ),
        **mount,
    )


def memory(**mebibytes: int) -> dict[str, object]:
    """Return the files with these sizes. Their names omit the ``memory.`` prefix."""
    return {f"memory.{name}": size * MIB for name, size in mebibytes.items()}


def running_pod(*, runtime: str = "containerd", **status: Any) -> dict[str, Any]:
    """Build the pod of `BURSTABLE_CONTAINER`, with a request of 100Mi and a limit of 300Mi."""
    pod = pod_object("a", UID, "100Mi")
    pod["spec"]["containers"][0]["resources"]["limits"] = {"memory": "300Mi"}
    started = {"name": "app", "containerID": f"{runtime}://{'a' * 64}"}
    return pod | {"status": {"containerStatuses": [started], **status}}
