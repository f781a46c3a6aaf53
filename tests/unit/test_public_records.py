"""Tests for the record types that callers can reach through the public API."""

import inspect
import re
from enum import Enum

from hack.public_api import exports
from memqos import (
    CgroupFiles,
    CgroupTree,
    Hugepages,
    Machine,
    NodeFacts,
    NUMAAssignments,
    NUMANode,
    plan_cgroups,
)
from memqos.adapters import audit_node, validate_node
from memqos.reporting.advice import Advice
from tests.support.docs.examples import EXAMPLES


def test_every_public_record_is_a_frozen_attrs_class() -> None:
    classes = filter(inspect.isclass, exports().values())
    records = [cls for cls in classes if not issubclass(cls, Enum | Exception)]
    not_frozen = {cls.__name__ for cls in records if cls.__setattr__ is not Advice.__setattr__}
    assert not_frozen == {"ClientObject", "Evidence", "Host"}  # a protocol, a dict and a reader


def test_constructors_accept_lists_and_store_immutable_copies() -> None:
    """The linters run strict mypy on these calls, which tests the annotations."""
    pool, cgroup = Hugepages(2048, 0), CgroupFiles("/", 0, {})
    node = NUMANode(0, 4096, hugepages=[pool])
    facts = NodeFacts(hugepages_by_size=[("hugepages-2Mi", 0), ["hugepages-1Gi", 0]])

    assert node.hugepages == (pool,)
    assert Machine(nodes=[node], capacity_bytes=4096).nodes == (node,)
    assert CgroupTree(cgroups=[cgroup]).cgroups == (cgroup,)
    assert facts.hugepages_by_size == (("hugepages-2Mi", 0), ("hugepages-1Gi", 0))
    assert NUMAAssignments([0], {"uid": {"app": [0]}}).nodes == frozenset({0})


def test_repr_of_a_result_has_its_findings_but_not_its_inputs() -> None:
    container = {"name": "app", "resources": {"limits": {"cpu": "1", "memory": "1Gi"}}}
    pod = {"kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": [container]}}
    results = (
        plan_cgroups({"memoryReservationPolicy": "TieredReservation"}, pods=pod),
        audit_node(EXAMPLES / "worker-1/after.tar.gz"),
        validate_node(EXAMPLES / "worker-1/rebooted"),
    )

    for result in results:
        text, rule = repr(result), result.report.findings[0].rule
        assert rule.code in text
        assert rule.source not in text
        assert not re.search(r"\b(KubeletConfig|NodeFacts|Pod|ValidationInput)\(", text)
