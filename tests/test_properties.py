"""What holds for every input, whatever it is.

Two more are elsewhere: a recording replays to what the watch did
(tests/adapters/oom/test_watcher.py),
and a snapshot answers like its host (tests/cli/commands/test_snapshot.py).
"""

import json
from collections.abc import Mapping
from random import Random
from typing import Any

from attrs import evolve
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from memqos.cgroup import CgroupFiles, CgroupTree
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod
from memqos.manifests.pod_spec import parse_pod
from memqos.memory_manager import ValidationInput, Verdict, rebaseline, validate_checkpoint
from memqos.memory_qos import (
    Driver,
    FindingCode,
    Plan,
    audit_cgroups,
    effective_protection,
    plan_cgroups,
)
from memqos.oom import parse_config, select_victim_in_tree
from tests.conformance.questions import random_cgroups, random_start
from tests.support.vectors import machine_of


MIB = 1 << 20
anything = given(chance=st.randoms(use_true_random=True))


# --- Memory Manager ------------------------------------------------------------------------------


def shuffled(value: Any, chance: Random) -> Any:
    """Put the members of every object in another order."""
    if isinstance(value, dict):
        names = chance.sample(list(value), len(value))
        return {name: shuffled(value[name], chance) for name in names}
    return [shuffled(item, chance) for item in value] if isinstance(value, list) else value


def make_start(chance: Random, minor: int = 36) -> ValidationInput:
    """Make a node, its configuration, and a checkpoint of it as it was, or nearly."""
    asked = random_start(chance, minor)
    document = {
        "kind": "KubeletConfiguration",
        "memoryManagerPolicy": asked["policy"],
        "systemReserved": asked["reservation"],
        "evictionHard": {"memory.available": "0%"},
        "reservedMemory": asked["reserved"],
    }
    return ValidationInput(
        machine=machine_of(asked["nodes"]),
        checkpoint=asked["checkpoint"].encode(),
        kernel_image=None,
        config=parse_kubelet_config(document),
        minor_version=minor,
    )


@settings(max_examples=20)
@anything
def test_a_new_baseline_is_exact(chance: Random) -> None:
    """With the file that `rebaseline` makes, a kubelet without any tolerance starts."""
    starts = (evolve(make_start(chance), drift_tolerance="64Mi") for _ in range(1000))
    start = next(start for start in starts if rebaseline(start).checkpoint is not None)
    made = rebaseline(start)
    after = evolve(start, checkpoint=made.checkpoint, drift_tolerance=None)
    assert validate_checkpoint(after).verdict is Verdict.EXACT
    assert rebaseline(after).checkpoint is None


@anything
def test_the_order_in_a_checkpoint_decides_nothing(chance: Random) -> None:
    """Members of objects and nodes of the machine may come in any order."""
    start = make_start(chance)
    document = json.loads(start.checkpoint or b"")
    nodes = tuple(chance.sample(start.machine.nodes, len(start.machine.nodes)))
    other = evolve(
        start,
        checkpoint=json.dumps(shuffled(document, chance)).encode(),
        machine=evolve(start.machine, nodes=nodes),
    )
    one, two = validate_checkpoint(start), validate_checkpoint(other)
    assume(not one.order_dependent)
    assert (one.verdict, one.reason, one.drifts) == (two.verdict, two.reason, two.drifts)


# --- Memory QoS ----------------------------------------------------------------------------------


def make_plan(chance: Random) -> tuple[KubeletConfig, NodeFacts, list[Pod], Driver]:
    """Make a configuration, a node and a few pods that run there."""
    asked = random_cgroups(chance, 37)
    document = json.loads(asked["files"]["kubelet.json"])
    node = NodeFacts(capacity_bytes=asked["capacity"], swap_bytes=asked["swap_capacity"])
    pods = []
    for pod in asked["pods"]:
        status = {
            f"{kind}Statuses": [
                {"name": each["name"], "containerID": f"cri-o://{chance.getrandbits(256):064x}"}
                for each in pod["spec"].get(f"{kind}s", ())
            ]
            for kind in ("container", "initContainer")
        }
        pods.append(parse_pod("Pod", pod["metadata"], pod["spec"], status))
    return parse_kubelet_config(document), node, pods, Driver(document["cgroupDriver"])


def read_back(name: str, text: str) -> str:
    """Return what the kernel makes of a value: of sizes, whole pages."""
    is_size = text.isdecimal() and name != "memory.oom.group"
    return str(int(text) // 4096 * 4096) if is_size else text


def applied(made: Plan, pods: list[Pod]) -> CgroupTree:
    """Make the tree of a node on which kubelet has written a plan."""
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
            for cgroup in made.cgroups
        )
    )


@settings(max_examples=50)
@anything
def test_what_was_planned_audits_clean(chance: Random) -> None:
    """An audit of what kubelet wrote finds no value that differs or is missing."""
    config, node, pods, driver = make_plan(chance)
    made = plan_cgroups(config, node, pods, driver=driver)
    assume(made.kubelet_starts)
    found = audit_cgroups(applied(made, pods), config, node, pods, kubelet_version=37)
    wrong = {FindingCode.VALUE_DIFFERS, FindingCode.VALUE_MISSING, FindingCode.CGROUP_MISSING}
    assert [item for item in found.findings if item.code in wrong] == []


@settings(max_examples=50)
@anything
def test_the_order_of_pods_plans_nothing_else(chance: Random) -> None:
    """Each cgroup has the same files."""
    config, node, pods, driver = make_plan(chance)

    def files(listed: list[Pod]) -> Mapping[str, Mapping[str, str]]:
        made = plan_cgroups(config, node, listed, driver=driver)
        return {f"{cgroup.role} {cgroup.path}": cgroup.files for cgroup in made.cgroups}

    assert files(pods) == files(chance.sample(pods, len(pods)))


@anything
def test_protection_is_within_parent_and_own(chance: Random) -> None:
    """No cgroup has more than its parent hands down, nor, without recursion, than it asks for."""
    is_recursive = chance.random() < 0.5
    paths = [""]
    for _ in range(chance.randint(1, 12)):
        paths.append(f"{chance.choice(paths)}/{len(paths)}")
    cgroups = [
        CgroupFiles(
            path,
            0,
            {
                f"memory.{name}": str(chance.choice((0, 1, 4, 16, 64)) * MIB)
                for name in ("current", "min", "low")
            },
        )
        for path in chance.sample(paths[1:], len(paths) - 1)
    ]
    tree = CgroupTree(cgroups=tuple(cgroups), recursive=is_recursive)
    found = {item.cgroup.path: item for item in effective_protection(tree)}
    for path, item in found.items():
        parent = found.get(path.rpartition("/")[0])
        for own, worth, above in (
            (item.cgroup.min, item.effective_min, parent and parent.effective_min),
            (item.cgroup.low, item.effective_low, parent and parent.effective_low),
        ):
            assert parent is None or (worth or 0) <= (above or 0)
            assert is_recursive or (worth or 0) <= own


# --- victims -------------------------------------------------------------------------------------


@anything
def test_the_order_of_cgroups_chooses_nobody_else(chance: Random) -> None:
    """The victim is the same, whichever cgroup the kernel lists first."""
    tree = {
        f"kubepods/{group}pod{number}": {
            "memory.current": str(chance.choice((1, 2, 3)) * MIB),
            "memory.max": chance.choice(("max", str(4 * MIB))),
        }
        for number, group in enumerate(chance.choices(("", "burstable/", "besteffort/"), k=6))
    }
    tree |= {path: {} for path in ("kubepods", "kubepods/burstable", "kubepods/besteffort")}
    for strict in (True, False):
        config = parse_config(strict=strict)
        one = select_victim_in_tree(config, tree)
        assert one.victim == select_victim_in_tree(config, shuffled(tree, chance)).victim
