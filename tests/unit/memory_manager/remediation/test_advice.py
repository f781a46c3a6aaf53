"""Tests of the advice for randomly generated configurations."""

from random import Random
from typing import Any

import pytest
from attrs import evolve

from memqos.core import parse_iomem
from memqos.errors import InputError
from memqos.kubelet.config import parse_kubelet_config
from memqos.memory_manager.remediation.advisor import advise
from memqos.memory_manager.remediation.node_access import NodeAccess
from memqos.memory_manager.remediation.remedy import Action
from memqos.memory_manager.remediation.steps import plan_steps
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from tests.support.inputs import vectors as of


AMOUNTS = ("1Gi", "0", "-1Mi", "5%", "101%", "x", "", "100Mi", "1e3", "0.5", "993Mi")
IMAGE = parse_iomem("1000000-3bfffff : Kernel code")


def random_config(rng: Random) -> dict[str, Any]:
    """Generate a KubeletConfiguration with a mix of valid and invalid values."""
    pick = rng.choice
    fields = {
        "memoryManagerPolicy": pick(("Static", "Static", "static", "None", "BestEffort", "x")),
        "memoryManagerPolicyOptions": {
            pick(("memory-drift-tolerance", "x")): pick(("auto", "off", "Auto", "128MiB", "0"))
        },
        "systemReserved": {pick(("memory", "memroy", "cpu", "gpu")): pick(AMOUNTS)},
        "kubeReserved": {"memory": pick(AMOUNTS)},
        "evictionHard": {pick(("memory.available", "nodefs.available")): pick(AMOUNTS)},
        "featureGates": {pick(("MemoryQOS", "PodLevelResourceManagers", "x")): True},
        "reservedMemory": [
            {"numaNode": pick((0, 1, 7)), "limits": {pick(("memory", "cpu")): "1Gi"}}
        ],
    }
    return {name: value for name, value in fields.items() if rng.random() < 0.6}


@pytest.mark.sweep
@pytest.mark.parametrize("count", [30, 400])
def test_advised_configuration_needs_no_second_round(count: int) -> None:
    rng = Random(1)
    advised = 0
    for _ in range(count):
        case, document = rng.choice(of.vectors("validate")), random_config(rng)
        inputs = ValidationInput(
            machine=of.machine(case),
            checkpoint=(of.file_text(case) or "").encode(),
            kernel_image=IMAGE,
            config=parse_kubelet_config(document),
            kubelet_version=rng.choice((36, 37, 38)),
        )
        advice = advise(inputs, predict_startup(inputs))
        assert not (advice.instructions and advice.state_files)
        if advice.instructions or not advice.fields:
            continue
        advised += 1
        fixed = evolve(inputs, config=parse_kubelet_config({**document, **advice.fields}))
        if advice.state_files:
            fixed = evolve(fixed, checkpoint=None)
        try:
            remaining = advise(fixed, predict_startup(fixed))
        except InputError:
            continue  # the next check needs a missing input
        assert not remaining.fields
        is_settled = advice.action in (Action.CONFIGURE, Action.RESET)
        assert remaining.action is (Action.NONE if is_settled else advice.action)
    assert advised > 0.1 * count


def test_only_a_reset_of_a_static_node_needs_a_drain() -> None:
    seen = set()
    for case in of.vectors("validate"):
        reserved = [
            {"numaNode": node, "limits": {name: str(size) for name, size in limits.items()}}
            for node, limits in of.reservations(case)
        ]
        document = {
            "memoryManagerPolicy": "Static",
            "reservedMemory": reserved,
            "systemReserved": {
                name: str(size) for name, size in of.node_reservation(case).items()
            },
            "evictionHard": {"memory.available": "0%"},
        }
        text = of.file_text(case)
        inputs = ValidationInput(
            machine=of.machine(case),
            checkpoint=None if text is None else text.encode(),
            kernel_image=IMAGE,
            config=parse_kubelet_config(document),
            kubelet_version=37,
        )

        remedy = advise(inputs, predict_startup(inputs))

        commands = plan_steps(remedy, NodeAccess()).commands
        drains = any(command.argv[:2] == ("kubectl", "drain") for command in commands)
        assert remedy.needs_drain == drains == (remedy.action is Action.RESET), case["name"]
        seen.add(remedy.action)
    assert seen >= {Action.NONE, Action.REBASELINE, Action.RESET}
