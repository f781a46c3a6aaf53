"""Every public input accepts NumPy's integers and booleans, and holds Python's own."""

import json
from typing import Any

import numpy as np
import pytest

import memqos
from hack.public_api import INPUTS
from memqos.adapters import audit_node, rebaseline_node, validate_node
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_qos.workloads import TIERED, workload


GIB = 1 << 30
ARGUMENTS: dict[str, dict[str, Any]] = {
    "Candidate": {"path": "a", "oom_class": "Burstable", "memory_max": GIB, "is_protected": True},
    "CgroupFiles": {"path": "/a", "inode": 7, "files": {}},
    "CgroupTree": {
        "version": 2,
        "hybrid": False,
        "recursive": True,
        "local_events": False,
        "mglru": False,
        "swap_bytes": GIB,
        "page_size": 4096,
    },
    "Hugepages": {"page_size_kib": 2048, "pages": 4},
    "Machine": {"nodes": (), "capacity_bytes": GIB},
    "NUMAAssignments": {
        "nodes": frozenset({0}),
        "containers": {"uid": {"app": frozenset({0})}},
        "is_static": True,
    },
    "NUMANode": {"id": 0, "memory_bytes": GIB, "hugepages": (), "has_cpus": False},
    "NodeFacts": {
        "capacity_bytes": 8 * GIB,
        "allocatable_bytes": 6 * GIB,
        "hugepage_bytes": GIB,
        "hugepages_by_size": (("hugepages-1Gi", GIB),),
        "swap_bytes": GIB,
        "runs_with_swap": True,
        "page_size": 4096,
        "cgroup_version": 2,
    },
    "OOMPolicy": {"strict": False},
    "PlanOptions": {
        "kubelet_version": 37,
        "allow_empty": True,
        "use_ignores": False,
        "isolated": True,
    },
    "ValidationInput": {
        "machine": memqos.Machine((), GIB),
        "checkpoint": None,
        "kernel_image": None,
        "config": None,
        "feature_gates": {"MemoryQoS": True},
        "kubelet_version": 37,
        "online_cpus": frozenset({0}),
        "has_swap": False,
        "cgroup_version": 2,
    },
    "parse_kubelet": {"config": {"failSwapOn": False, "reservedMemory": [{"numaNode": 1}]}},
    "parse_oom_config": {
        "source": {"strictCgroupClassOrdering": False},
        "strict": True,
        "interval_ns": 1000,
    },
}


class NAType:
    """Stands for the type of pandas.NA."""


def to_numpy(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: to_numpy(item) for key, item in value.items()}
    if isinstance(value, list | tuple | frozenset):
        return type(value)(map(to_numpy, value))
    return np.array([value])[0] if isinstance(value, int) else value


@pytest.mark.parametrize("name", sorted({*INPUTS, *ARGUMENTS}))
def test_input_holds_plain_values(name: str) -> None:
    build = getattr(memqos, name, None) or getattr(memqos.adapters, name)
    arguments = ARGUMENTS[name]
    assert repr(to_numpy(arguments)) != repr(arguments)

    assert repr(build(**to_numpy(arguments))) == repr(build(**arguments))


@pytest.mark.parametrize(
    ("function", "arguments"),
    [
        (
            memqos.plan_cgroups,
            {
                "config": TIERED,
                "node": {"metadata": {"name": "a"}, "status": {"capacity": {"memory": 8 * GIB}}},
                "pods": workload(resources={"limits": {"memory": GIB}}),
                "colocated": True,
                "use_ignores": False,
            },
        ),
        (audit_node, {"root": EXAMPLES / "worker-1/before.tar.gz", "rollback": True}),
        (validate_node, {"root": EXAMPLES / "worker-1/rebooted"}),
        (rebaseline_node, {"root": EXAMPLES / "worker-1/rebooted", "write": False}),
    ],
)
def test_check_gives_the_same_json(function: Any, arguments: dict[str, Any]) -> None:
    arguments = {**arguments, "kubelet_version": 37}

    result = function(**to_numpy(arguments))

    assert json.dumps(result.to_dict()) == json.dumps(function(**arguments).to_dict())
    assert "np." not in repr(result)


@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("Candidate", "memory_max"),
        ("CgroupTree", "swap_bytes"),
        ("Hugepages", "pages"),
        ("Machine", "capacity_bytes"),
        ("NUMANode", "memory_bytes"),
        ("NodeFacts", "capacity_bytes"),
        ("NodeFacts", "cgroup_version"),
        ("parse_oom_config", "interval_ns"),
    ],
)
def test_float_or_boolean_is_not_an_integer(name: str, field: str) -> None:
    build = getattr(memqos, name)
    for number in (0.0, np.float32(2), np.float64("nan"), NAType()):
        with pytest.raises(TypeError, match=rf"^{field} .*int\(value\), or None"):
            build(**ARGUMENTS[name] | {field: number})
    for flag in (True, np.True_):
        with pytest.raises(TypeError, match=f"^{field} is of type bool; expected int$"):
            build(**ARGUMENTS[name] | {field: flag})


@pytest.mark.parametrize("value", [np.array([True]), np.int64(1), np.nan])
def test_array_or_number_is_not_a_flag(value: Any) -> None:
    with pytest.raises(TypeError, match=r"^runs_with_swap "):
        memqos.NodeFacts(runs_with_swap=value)
