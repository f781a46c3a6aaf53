"""The top-level API rejects invalid arguments with a message that names them."""

from functools import partial
from typing import Any

import pytest

import memqos
from memqos.cgroup import CgroupTree
from memqos.errors import InputError
from memqos.manifests import NodeFacts
from memqos.memory_manager import Machine, NUMANode


MACHINE = Machine((NUMANode(0, memory_bytes=8 << 30, hugepages=()),), capacity_bytes=8 << 30)
validation_input = partial(
    memqos.ValidationInput, machine=MACHINE, checkpoint=None, kernel_image=None, config=None
)
plan = partial(memqos.plan_cgroups, {})
audit = partial(memqos.audit_cgroups, CgroupTree(cgroups=()))


@pytest.mark.parametrize(
    ("function", "arguments", "message"),
    [
        (validation_input, {"checkpoint": "{}"}, "^checkpoint is of type str; expected bytes$"),
        (validation_input, {"cpu_checkpoint": "{}"}, "^cpu_checkpoint is of type str"),
        (validation_input, {"drift_tolerance": 4096}, "^drift_tolerance is of type int"),
        (validation_input, {"minor_version": "1.37"}, "^minor_version is of type str"),
        (validation_input, {"online_cpus": "0-3"}, "^online_cpus is of type str"),
        (validation_input, {"feature_gates": {"MemoryQoS": "false"}}, "expected bool$"),
        (NodeFacts, {"capacity_bytes": "64Gi"}, "^capacity_bytes is of type str"),
        (NodeFacts, {"kubelet_version": 1.37}, "^kubelet_version is of type float"),
        (plan, {"pods": ["kind: Pod"]}, "must hold mappings"),
        (plan, {"pods": memqos.parse_manifests([])}, "pass its pods attribute"),
        (audit, {"before": "before.tar.gz"}, "^before is of type str"),
        (memqos.parse_manifests, {"text": None}, "^text is of type NoneType"),
        (memqos.Candidate, {"path": 1, "oom_class": "Burstable"}, "^path is of type int"),
        (memqos.OOMConfig, {"trigger": "true", "ranking": "1.0"}, "parse_config"),
        (memqos.select_victim, {"candidates": None}, "^candidates is of type NoneType"),
    ],
)
def test_wrong_type_raises_type_error(
    function: Any, arguments: dict[str, Any], message: str
) -> None:
    with pytest.raises(TypeError, match=message):
        function(**arguments)


@pytest.mark.parametrize(
    ("function", "name", "value"),
    [
        (validation_input, "minor_version", -1),
        (NodeFacts, "capacity_bytes", -1),
        (plan, "driver", "docker"),
    ],
)
def test_value_out_of_range_raises_input_error(function: Any, name: str, value: object) -> None:
    with pytest.raises(InputError, match=f"^{name} must"):
        function(**{name: value})


def test_compare_drift_without_numa_nodes_raises_input_error() -> None:
    with pytest.raises(InputError, match="both empty; pass at least one NUMA node"):
        memqos.compare_drift({}, {})
    assert memqos.compare_drift({}, {0: 4096}).added_nodes == (0,)
