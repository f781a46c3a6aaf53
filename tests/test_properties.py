"""Property tests that check invariants on random input."""

import json
from collections.abc import Mapping
from random import Random
from typing import Any

import pytest
from attrs import evolve
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from memqos.cgroup.drivers import Driver
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_manager.reasons import Verdict
from memqos.memory_manager.remediation.rebaseline import rebaseline
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.memory_qos.audit.auditor import draft_audit
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.planner import draft_plan
from memqos.memory_qos.protection import effective_protection
from memqos.oom.candidates import select_victim_in_tree
from memqos.oom.config import parse_oom_config
from tests.conformance.queries import random_cgroups, random_start
from tests.support.inputs.vectors import machine_of
from tests.support.kubelet.header import KUBELET_TYPE


MIB = 1 << 20
with_rng = given(rng=st.randoms(use_true_random=True))


# --- Memory Manager ------------------------------------------------------------------------------


def shuffled(value: Any, rng: Random) -> Any:
    """Shuffle the keys of every mapping, recursively."""
    if isinstance(value, dict):
        names = rng.sample(list(value), len(value))
        return {name: shuffled(value[name], rng) for name in names}
    return [shuffled(item, rng) for item in value] if isinstance(value, list) else value


def make_inputs(rng: Random, minor: int = 38) -> ValidationInput:
    """Generate a node, its configuration and a checkpoint that may have drifted."""
    case = random_start(rng, minor)
    document = {
        **KUBELET_TYPE,
        "memoryManagerPolicy": case["policy"],
        "systemReserved": case["reservation"],
        "evictionHard": {"memory.available": "0%"},
        "reservedMemory": case["reserved"],
    }
    return ValidationInput(
        machine=machine_of(case["nodes"]),
        checkpoint=case["checkpoint"].encode(),
        kernel_image=None,
        config=parse_kubelet_config(document),
        kubelet_version=minor,
    )


def rebooted(inputs: ValidationInput, rng: Random) -> ValidationInput:
    """Change the memory of each NUMA node by up to 64 MiB, as a reboot does."""
    nodes = tuple(
        evolve(node, memory_bytes=node.memory_bytes + rng.randint(-64, 64) * MIB)
        for node in inputs.machine.nodes
    )
    return evolve(inputs, machine=evolve(inputs.machine, nodes=nodes))


@pytest.mark.parametrize("seed", range(20))
def test_rebaselined_checkpoint_matches_exactly(seed: int) -> None:
    rng = Random(seed)
    starts = (evolve(rebooted(make_inputs(rng), rng), drift_tolerance="64Mi") for _ in range(1000))
    inputs = next(inputs for inputs in starts if rebaseline(inputs).checkpoint is not None)
    repaired = rebaseline(inputs)
    after = evolve(inputs, checkpoint=repaired.checkpoint, drift_tolerance=None)
    assert predict_startup(after).verdict is Verdict.EXACT
    assert rebaseline(after).checkpoint is None


@with_rng
def test_verdict_does_not_depend_on_key_or_node_order(rng: Random) -> None:
    inputs = make_inputs(rng)
    document = json.loads(inputs.checkpoint or b"")
    nodes = tuple(rng.sample(inputs.machine.nodes, len(inputs.machine.nodes)))
    other = evolve(
        inputs,
        checkpoint=json.dumps(shuffled(document, rng)).encode(),
        machine=evolve(inputs.machine, nodes=nodes),
    )
    original, reordered = predict_startup(inputs), predict_startup(other)
    assume(not original.order_dependent)
    assert (original.verdict, original.reason, original.drifts) == (
        reordered.verdict,
        reordered.reason,
        reordered.drifts,
    )


# --- Memory QoS ----------------------------------------------------------------------------------


def make_plan(rng: Random) -> tuple[KubeletConfig, NodeFacts, list[Pod], Driver]:
    """Generate a configuration, a node and its pods."""
    case = random_cgroups(rng, 37)
    document = json.loads(case["files"]["kubelet.json"])
    node = NodeFacts(capacity_bytes=case["capacity"], swap_bytes=case["swap_capacity"])
    pods = []
    for pod in case["pods"]:
        status = {
            f"{kind}Statuses": [
                {"name": each["name"], "containerID": f"cri-o://{rng.getrandbits(256):064x}"}
                for each in pod["spec"].get(f"{kind}s", ())
            ]
            for kind in ("container", "initContainer")
        }
        pods.append(parse_pod("Pod", pod["metadata"], pod["spec"], status))
    return parse_kubelet_config(document), node, pods, Driver(document["cgroupDriver"])


def read_back(name: str, text: str) -> str:
    """Round a size down to whole pages, as the kernel does."""
    is_size = text.isdecimal() and name != "memory.oom.group"
    return str(int(text) // 4096 * 4096) if is_size else text


def applied(plan: Plan, pods: list[Pod]) -> CgroupTree:
    """Build the cgroup tree that results from applying a plan."""
    ids = {
        f"container:{pod.kind}/{pod.namespace}/{pod.name}/{name}": container_id
        for pod in pods
        for name, container_id in pod.container_ids
    }
    defaults = {"memory.min": "0", "memory.low": "0", "memory.high": "max", "memory.max": "max"}
    return CgroupTree(
        cgroups=tuple(
            CgroupFiles(
                f"/{cgroup.path.replace('?', ids.get(cgroup.role, '')).strip('/')}",
                0,
                {
                    name: read_back(name, text)
                    for name, text in {**defaults, **cgroup.files}.items()
                },
            )
            for cgroup in plan.cgroups
        )
    )


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("seed", range(50))
def test_applied_plan_has_no_wrong_or_missing_values(seed: int) -> None:
    rng = Random(seed)
    for _ in range(100):
        config, node, pods, driver = make_plan(rng)
        plan = draft_plan(config, node, pods, driver=driver)
        if plan.kubelet_starts:
            break
    assert plan.kubelet_starts
    audit = draft_audit(applied(plan, pods), config, node, pods, kubelet_version=37)
    wrong = {"value-differs", "value-missing", "cgroup-missing"}
    assert [item for item in audit.report.findings if item.code in wrong] == []


@settings(max_examples=50)
@with_rng
def test_plan_does_not_depend_on_pod_order(rng: Random) -> None:
    config, node, pods, driver = make_plan(rng)

    def files(listed: list[Pod]) -> Mapping[str, Mapping[str, str]]:
        plan = draft_plan(config, node, listed, driver=driver)
        return {f"{cgroup.role} {cgroup.path}": cgroup.files for cgroup in plan.cgroups}

    assert files(pods) == files(rng.sample(pods, len(pods)))


@with_rng
def test_effective_protection_is_limited_by_parent_and_own_value(rng: Random) -> None:
    """Only memory_recursiveprot lets a cgroup exceed its own value."""
    is_recursive = rng.random() < 0.5
    paths = [""]
    for _ in range(rng.randint(1, 12)):
        paths.append(f"{rng.choice(paths)}/{len(paths)}")
    cgroups = [
        CgroupFiles(
            path,
            0,
            {
                f"memory.{name}": str(rng.choice((0, 1, 4, 16, 64)) * MIB)
                for name in ("current", "min", "low")
            },
        )
        for path in rng.sample(paths[1:], len(paths) - 1)
    ]
    tree = CgroupTree(cgroups=tuple(cgroups), recursive=is_recursive)
    by_path = {item.cgroup.path: item for item in effective_protection(tree.ordered(), 4096)}
    for path, item in by_path.items():
        parent = by_path.get(path.rpartition("/")[0])
        for own, effective, parent_effective in (
            (item.cgroup.min, item.effective_min, parent and parent.effective_min),
            (item.cgroup.low, item.effective_low, parent and parent.effective_low),
        ):
            assert parent is None or (effective or 0) <= (parent_effective or 0)
            assert is_recursive or (effective or 0) <= own


# --- victims -------------------------------------------------------------------------------------


@pytest.mark.parametrize("seed", range(100))
def test_victim_does_not_depend_on_cgroup_order(seed: int) -> None:
    rng = Random(seed)
    tree = {
        f"kubepods/{group}pod{number}": {
            "memory.current": str(rng.choice((1, 2, 3)) * MIB),
            "memory.max": rng.choice(("max", str(4 * MIB))),
        }
        for number, group in enumerate(rng.choices(("", "burstable/", "besteffort/"), k=6))
    }
    tree |= {path: {} for path in ("kubepods", "kubepods/burstable", "kubepods/besteffort")}
    for strict in (True, False):
        config = parse_oom_config(strict=strict)
        original = select_victim_in_tree(config, tree)
        assert original.victim == select_victim_in_tree(config, shuffled(tree, rng)).victim
