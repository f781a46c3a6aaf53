"""The top-level API rejects invalid arguments with a message that names them."""

import inspect
from functools import partial
from typing import Any

import pytest
from attrs import evolve

import memqos
from memqos.cgroup.tree import CgroupTree
from memqos.errors import InputError
from memqos.manifests.node import NodeFacts
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode
from memqos.oom.config import parse_oom_config


MACHINE = Machine((NUMANode(0, memory_bytes=8 << 30, hugepages=()),), capacity_bytes=8 << 30)
validation_input = partial(
    memqos.ValidationInput, machine=MACHINE, checkpoint=None, kernel_image=None, config=None
)
machine = partial(evolve, MACHINE)
numa_node = partial(evolve, MACHINE.nodes[0])
plan = partial(memqos.plan_cgroups, {})
audit = partial(memqos.audit_cgroups, CgroupTree(cgroups=()))


@pytest.mark.parametrize(
    ("function", "arguments", "message"),
    [
        (validation_input, {"checkpoint": "{}"}, "^checkpoint is of type str; expected bytes$"),
        (validation_input, {"cpu_checkpoint": "{}"}, "^cpu_checkpoint is of type str"),
        (validation_input, {"drift_tolerance": 4096}, "^drift_tolerance is of type int"),
        (validation_input, {"kubelet_version": 1.37}, "^kubelet_version must be a string"),
        (validation_input, {"online_cpus": "0-3"}, "^online_cpus is of type str"),
        (validation_input, {"feature_gates": {"MemoryQoS": "false"}}, "expected bool$"),
        (numa_node, {"memory_bytes": "8Gi"}, "^memory_bytes is of type str"),
        (numa_node, {"hugepages": {2048: 1}}, "^hugepages is of type dict"),
        (machine, {"nodes": [8 << 30]}, "^an item of nodes is of type int"),
        (CgroupTree, {"cgroups": {"/": {}}}, "^cgroups is of type dict"),
        (parse_oom_config, {"talos": 1.13}, "^talos is of type float"),
        (parse_oom_config, {"strict": "false"}, "^strict is of type str"),
        (NodeFacts, {"capacity_bytes": "64Gi"}, "^capacity_bytes is of type str"),
        (NodeFacts, {"kubelet_version": 1.37}, "^kubelet_version is of type float"),
        (audit, {"config": 1}, "^config is of type int"),
        (plan, {"pods": ["kind: Pod"]}, "^an item of pods is of type str.*Join YAML strings"),
        (memqos.parse_manifests, {"manifests": None}, "^manifests is of type NoneType"),
        (memqos.Candidate, {"path": 1, "oom_class": "Burstable"}, "^path is of type int"),
        (memqos.OOMConfig, {"trigger": "true", "ranking": "1.0"}, "parse_oom_config"),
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
        (NodeFacts, "capacity_bytes", -1),
        (NodeFacts, "page_size", 0),
        (NodeFacts, "cgroup_version", 3),
        (numa_node, "id", -1),
        (numa_node, "memory_bytes", 2**64),
        (machine, "nodes", MACHINE.nodes * 2),
        (partial(Hugepages, 2048), "pages", -1),
        (partial(evolve, memqos.parse_iomem("")), "size_bytes", -1),
        (parse_oom_config, "interval_ns", -1),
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


#: The required arguments of each exported function and input record.
VALID_ARGUMENTS: dict[str, dict[str, Any]] = {
    "Candidate": {"path": "a", "oom_class": "Burstable"},
    "OOMPolicy": {},
    "check_oom_config": {},
    "list_killable": {"pods": "{kind: Pod, metadata: {name: a}, spec: {containers: [{name: a}]}}"},
    "ValidationInput": validation_input.keywords,
    "audit_cgroups": {"tree": CgroupTree()},
    "compare_drift": {"recorded": {0: 1}, "current": {0: 1}},
    "container_memory": {"qos_class": "Burstable", "request_bytes": 4096},
    "evaluate_trigger": {"variables": {}, "policy": memqos.OOMPolicy(trigger="true")},
    "explain_oom": {"log": "[    0.000000] Linux version 6.12.0\n"},
    "parse_iomem": {"text": ""},
    "parse_kubelet": {"config": {}},
    "parse_manifests": {"manifests": []},
    "parse_oom_config": {},
    "parse_quantity": {"text": "1Mi"},
    "plan_cgroups": {"config": {}},
    "rebaseline": {"inputs": validation_input(checkpoint=b"{")},
    "reserve_memory": {"config": {}, "numa_nodes": [0]},
    "select_victim": {"candidates": []},
    "validate_checkpoint": {"inputs": validation_input(checkpoint=b"{")},
}
FUNCTIONS = [name for name in memqos.__all__ if inspect.isfunction(getattr(memqos, name))]


@pytest.mark.parametrize("name", sorted({*FUNCTIONS, *VALID_ARGUMENTS}))
def test_every_parameter_rejects_an_arbitrary_object_by_name(name: str) -> None:
    function = partial(getattr(memqos, name), **VALID_ARGUMENTS[name])
    function()
    for parameter in inspect.signature(function).parameters:
        with pytest.raises((TypeError, InputError), match=rf"\b{parameter}\b"):
            function(**{parameter: object()})


def test_oom_mapping_needs_no_kind_but_rejects_unknown_fields() -> None:
    candidates = [memqos.Candidate("a", "Burstable", 900), memqos.Candidate("b", "BestEffort", 1)]
    config = {"strictCgroupClassOrdering": False}
    victims = [
        memqos.select_victim(candidates, parse_oom_config(item)).victim for item in ({}, config)
    ]
    assert [victim and victim.path for victim in victims] == ["b", "a"]
    with pytest.raises(InputError, match="Did you mean sampleInterval"):
        parse_oom_config({"strictCgroupClassOrdering": False, "sampleIntervall": "1s"})
