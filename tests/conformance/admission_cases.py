"""Compare pod admission with kubelet's Memory and Topology Managers on random states.

Run as ``python -m tests.conformance.admission_cases``. The cases follow from a fixed seed, so
only kubelet's responses are recorded.
"""

from __future__ import annotations

import json
import subprocess
import sys
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

from attrs import astuple, frozen

from memqos.base.versions import VERIFIED_KUBELETS
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.choices import TOPOLOGY_POLICIES
from memqos.memory_manager.checkpoint.encoder import encode_v1
from memqos.memory_manager.policy.allocation import summarize_allocation
from memqos.memory_manager.policy.assignments import (
    AssignmentFailure,
    apply_assignments,
    assignments,
)
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode, default_state
from memqos.memory_manager.policy.numa_admission import admit_container
from memqos.memory_manager.state import Block, CheckpointContent
from tests.conformance.build import build_admission


RECORDS = Path(__file__).parents[1] / "data" / "conformance" / "admission"
MINORS = tuple(minor for minor in VERIFIED_KUBELETS if minor >= 37)  # older Go APIs differ
GIB = 1 << 30
_HUGEPAGES = ("hugepages-2Mi", "hugepages-1Gi")


@frozen
class Case:
    """A machine with assignments, and a container to admit."""

    machine: Machine
    content: CheckpointContent
    policy: str
    scope: str
    requests: dict[str, int]


@cache
def cases() -> list[Case]:
    """Generate the 2,000 cases."""
    random = Random(1)
    return [_random_case(random) for _ in range(2000)]


def _random_case(random: Random) -> Case:
    ids = sorted(random.sample(range(8), random.choice((1, 2, 2, 3, 4, 4, 5, 6))))
    machine = Machine(tuple(_random_node(random, node_id) for node_id in ids), 0)
    idle = default_state(machine, {ids[0]: {"memory": GIB}})
    content = CheckpointContent("Static", idle, {})
    random.shuffle(ids)
    while ids:
        width = random.choice((1, 1, 1, 2, 3))
        group, ids = tuple(sorted(ids[:width])), ids[width:]
        for number in range(random.choice((0, 0, 1, 2))):
            requests = _random_requests(random, len(group))
            blocks = tuple(Block(group, name, size) for name, size in requests.items())
            entries = {**(content.entries or {}), f"pod-{group[0]}-{number}": {"main": blocks}}
            applied = apply_assignments(idle, assignments(entries, None))
            if not isinstance(applied, AssignmentFailure) and not applied.unsatisfiable:
                content = CheckpointContent("Static", applied.state, entries)
    policy, scope = random.choice(TOPOLOGY_POLICIES), random.choice(("container", "pod"))
    return Case(machine, content, policy, scope, _random_requests(random, random.randint(1, 3)))


def _random_node(random: Random, node_id: int) -> NUMANode:
    pages = (Hugepages(2048, 512 * random.randint(0, 3)), Hugepages(1 << 20, random.randint(0, 3)))
    size = random.choice((1, 4, 8, 8, 16)) * GIB + sum(item.total_bytes for item in pages)
    return NUMANode(node_id, size, pages)


def _random_requests(random: Random, scale: int) -> dict[str, int]:
    requests = {"memory": random.randint(1, 7 * scale) * GIB + random.choice((0, 0, 0, 1))}
    for name in _HUGEPAGES:
        if random.random() < 0.3:
            requests[name] = random.randint(1, scale) * GIB
    return requests


def memqos_response(case: Case, minor: int) -> dict[str, Any]:
    """Return memqos' admission decision for a case, in the format of the kubelet oracle."""
    config = KubeletConfig(topology_manager_policy=case.policy)
    admission = admit_container(summarize_allocation(case.content), case.requests, config, minor)
    return {"rejection": admission.rejection or "", "numaNodes": list(admission.numa_nodes)}


def _query(case: Case) -> dict[str, Any]:
    topology = [
        {
            "node_id": node.id,
            "memory": node.memory_bytes,
            "hugepages": [
                {"page_size": size, "num_pages": count}
                for size, count in map(astuple, node.hugepages or ())
            ],
        }
        for node in case.machine.nodes
    ]
    return {
        "topology": topology,
        "reserved": {"memory": "1Gi"},
        "checkpoint": encode_v1(case.content),
        "policy": case.policy,
        "scope": case.scope,
        "requests": {"cpu": 1, **case.requests},
    }


def compare_admission(minor: int) -> int:
    """Record a kubelet version's admission decisions, and count the differences from memqos."""
    output = subprocess.check_output(
        [build_admission(minor)],
        input="".join(f"{json.dumps(_query(case))}\n" for case in cases()),
        text=True,
    )
    RECORDS.mkdir(exist_ok=True)
    (RECORDS / f"1.{minor}.jsonl").write_text(output, encoding="utf-8")
    differences = 0
    for number, (case, line) in enumerate(zip(cases(), output.splitlines(), strict=True)):
        response = memqos_response(case, minor)
        if json.loads(line) != response:
            differences += 1
            print(f"admission/{number}, {case.policy}: kubelet {line}, memqos {response}")
    total = len(cases())
    print(f"kubelet 1.{minor}, admission: {total - differences} of {total} cases agree")
    return differences


if __name__ == "__main__":
    sys.exit(1 if sum(map(compare_admission, MINORS)) else 0)
