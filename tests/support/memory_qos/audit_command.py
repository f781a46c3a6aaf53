"""Nodes and helpers for the tests of ``memqos audit-cgroups``."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.cgroups import Tree, captured, changed, scenario, write_tree
from tests.support.paths import DATA


VECTORS = DATA / "vectors" / "memoryqos-audit.json"
CASES = json.loads(VECTORS.read_text(encoding="utf-8"))["cases"]

TIERED = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "memoryReservationPolicy": "TieredReservation",
    "memoryThrottlingFactor": 0.9,
}
OFF = {**KUBELET_TYPE, "featureGates": {"MemoryQoS": False}}


def running_pod(
    name: str,
    uid: str,
    *,
    containers: Mapping[str, tuple[str | None, str | None, str]],
    **extra: Any,
) -> Any:
    """Build a running pod. `containers` maps names to (memory request, memory limit, ID)."""
    body: list[Any] = []
    for key, (request, limit, _) in containers.items():
        resources: dict[str, Any] = {}
        if request is not None:
            resources["requests"] = {"memory": request}
        if limit is not None:
            resources["limits"] = {"memory": limit}
        body.append({"name": key, "resources": resources})
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": "default",
            "uid": uid,
            **extra.pop("metadata", {}),
        },
        "spec": {"containers": body},
        "status": {
            "phase": "Running",
            "containerStatuses": [
                {
                    "name": key,
                    "containerID": f"containerd://{identifier}",
                    "state": {"running": {}},
                }
                for key, (_, _, identifier) in containers.items()
            ],
            **extra,
        },
    }


def pod_list(*items: Any) -> bytes:
    """Make a PodList, as kubectl prints it."""
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items}).encode()


def audit(
    root: Path, *arguments: str | Path, pods: bytes | None = None, config: Any = None
) -> CommandResult:
    """Audit a tree of files."""
    if config is not None:
        file = root.parent / "kubelet.json"
        file.write_text(json.dumps({**KUBELET_TYPE, **config}))
        arguments = (*arguments, "--kubelet-config", file)
    if pods is not None:
        arguments = (*arguments, "-f", "-")
    return memqos("audit-cgroups", "--cgroup-root", root, *arguments, stdin=pods or b"")


ID = "c0" * 32
PATHS = {
    "kubepods": "/kubepods",
    "qos:burstable": "/kubepods/burstable",
    "qos:besteffort": "/kubepods/besteffort",
    "pod:b": "/kubepods/burstable/podb",
    "container:b/c": f"/kubepods/burstable/podb/{ID}",
    "pod:x": "/kubepods/burstable/podx",
    "container:x/c": f"/kubepods/burstable/podx/{ID}",
    "pod:g": "/kubepods/podg",
    "pod:g1": "/kubepods/podg1",
    "pod:g2": "/kubepods/podg2",
    "container:g/c": f"/kubepods/podg/{ID}",
}

# For each case, the pods that produce its expected cgroup values.
BURSTABLE = running_pod("b", "b", containers={"c": ("128Mi", "256Mi", ID)})
PODS: dict[str, tuple[Any, Any]] = {
    "page-rounding-is-not-a-difference": (
        TIERED,
        running_pod("x", "x", containers={"c": ("100000000", None, ID)}),
    ),
    "stale-protection-still-effective": (
        OFF,
        running_pod("b", "b", containers={"c": ("128Mi", None, ID)}),
    ),
    "min-equals-max-page-cache": (
        TIERED,
        running_pod("g", "g", containers={"c": ("1Gi", "1Gi", ID)}, qosClass="Guaranteed"),
    ),
    # This vector has no pods and no reservation policy.
    "kernel-old-but-no-high": (
        {**OFF, "featureGates": {"MemoryQoS": True}},
        None,
    ),
}

# Files that kubelet also writes, but that the vector omits.
IMPLIED_FILES: dict[str, Mapping[str, Mapping[str, str]]] = {
    "page-rounding-is-not-a-difference": {
        "kubepods": {"memory.min": "99999744", "memory.low": "99999744"},
        "qos:burstable": {"memory.low": "99999744"},
        # Without a limit, memory.high depends on the node capacity, which is unknown.
        "container:x/c": {"memory.min": "0", "memory.low": "99999744"},
    },
    "min-equals-max-page-cache": {
        "kubepods": {"memory.min": "1073741824", "memory.low": "0"},
        "qos:burstable": {"memory.low": "0"},
    },
    "kernel-old-but-no-high": {
        "kubepods": {"memory.low": "0"},
        "qos:burstable": {"memory.low": "0"},
    },
}


def tree_of(case: Any) -> dict[str, dict[str, str]]:
    """Return the cgroup files of a vector, plus those that kubelet and the kernel add."""
    inputs = case["input"]
    tree: dict[str, dict[str, str]] = {}
    for role, files in inputs.get("actual", {}).items():
        tree.setdefault(PATHS[role], {}).update(
            {name: f"{text}\n" for name, text in files.items()}
        )
    for role, files in IMPLIED_FILES.get(case["name"], {}).items():
        target = tree.setdefault(PATHS[role], {})
        for name, text in files.items():
            target.setdefault(name, f"{text}\n")
    for role, usage in inputs.get("usage", {}).items():
        tree[PATHS[role]]["memory.current"] = f"{usage}\n"
    for role, text in inputs.get("psi", {}).items():
        tree.setdefault(PATHS[role], {})["memory.pressure"] = text
    if inputs.get("desired") and inputs["env"]["cgroupVersion"] == 2:
        tree.setdefault(PATHS["qos:besteffort"], {})
        if "pod:b" in inputs["actual"] and case["name"] not in PODS:
            tree[PATHS["pod:b"]]["memory.max"] = "268435456\n"  # the sum of its limits
    return tree


def counters(case: Any, moment: str) -> dict[str, dict[str, str]]:
    """Return the event files of a vector at `moment`, which is "before" or "after"."""
    names = {"all": "memory.events", "local": "memory.events.local"}
    return {
        PATHS[role]: {
            names[key]: "".join(f"{name} {value}\n" for name, value in counts.items())
            for key, counts in samples[moment].items()
            if key in names
        }
        for role, samples in case["input"].get("events", {}).items()
    }


VECTOR = pytest.mark.parametrize("case", [pytest.param(case, id=case["name"]) for case in CASES])


def arrange(case: Any, directory: Path) -> tuple[list[str | Path], Any, Any]:
    """Write the cgroup trees of a vector, and return the arguments, pods and kubelet config."""
    inputs, env = case["input"], case["input"]["env"]
    root = directory / "now"
    root.mkdir()
    tree = tree_of(case)
    for path, files in counters(case, "after").items():
        tree.setdefault(path, {}).update(files)
    write_tree(root, tree)
    arguments: list[str | Path] = ["-o", "json", "--fail-on", "info"]
    if env["cgroupVersion"] == 1:
        (root / "memory").mkdir()
        (root / "memory/cgroup.procs").touch()
        if env.get("hybrid"):
            (root / "unified").mkdir()
            (root / "unified/cgroup.controllers").touch()
    else:
        recursive = "memory_recursiveprot" in env["mountOptions"]
        arguments += ["--memory-recursiveprot" if recursive else "--no-memory-recursiveprot"]
        arguments += ["--kernel", env["kernel"], "--page-size", str(env["pageSize"])]
    config, item = PODS.get(case["name"], (TIERED, BURSTABLE))
    return arguments, [item] * bool(item) if inputs.get("desired") else None, config


def measure(before: Path, after: Path, *options: str) -> CommandResult:
    """Measure the events between two copies of a tree."""
    return memqos("measure-events", "--before", before, "--after", after, "-o", "json", *options)


UIDS = {
    name: f"5f0c9a1e-000{number}-4b6d-9c3a-0d2e6f7a000{number}"
    for number, name in enumerate(("g1", "b1", "b2", "e1", "e2"), 1)
}
REQUESTS: dict[str, list[tuple[str, str | None, str | None]]] = {
    "g1": [("g1", "256Mi", "256Mi")],
    "b1": [("b1", "128Mi", "256Mi")],
    "b2": [("b2", "64Mi", None), ("b2.2", "32Mi", "96Mi")],
    "e1": [("e1", None, None)],
    "e2": [("e2", None, None)],
}


def pods_of(name: str) -> bytes:
    """Return a scenario's pods as API objects."""
    paths = scenario(name)["containers"]
    classes = {"g": "Guaranteed", "b": "Burstable", "e": "BestEffort"}
    return pod_list(
        *(
            running_pod(
                key,
                UIDS[key],
                containers={
                    container: (request, limit, container_id(paths[container]))
                    for container, request, limit in inner
                },
                qosClass=classes[key[0]],
            )
            for key, inner in REQUESTS.items()
        )
    )


def container_id(path: str) -> str:
    """Extract the container ID from a cgroup path."""
    return path.rpartition("/")[2].removeprefix("cri-containerd-").removesuffix(".scope")


def rolled_back(changes: Mapping[str, Mapping[str, object]] | None = None) -> Tree:
    """Return the idle tree after a kubelet 1.37 rollback, which resets only the ancestors."""
    zero = {"memory.min": 0, "memory.low": 0}
    reset = {"/kubepods.slice": zero, "/kubepods.slice/kubepods-burstable.slice": zero}
    return changed(captured("idle-systemd", "t0"), reset if changes is None else changes)


def host(directory: Path) -> Path:
    """Write a host root with all the files that the audit reads."""
    write_tree(directory / "sys/fs/cgroup", captured("idle-systemd", "t0"))
    files = {
        "proc/1/mounts": "cgroup2 /sys/fs/cgroup cgroup2 rw,memory_recursiveprot 0 0\n",
        "proc/sys/kernel/osrelease": "6.12.0\n",
        "proc/meminfo": "MemTotal:        2097152 kB\nSwapTotal:             0 kB\n",
        "sys/kernel/mm/lru_gen/enabled": "0x0007\n",
        "var/lib/kubelet/config.yaml": json.dumps(TIERED),
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    (directory / f"var/log/pods/default_b1_{UIDS['b1']}").mkdir(parents=True)
    return directory
