"""Compare plans and audits with what kubelet's own code wrote during in-place resizes."""

import json
from itertools import permutations
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.memory_qos.audit.auditor import audit_cgroups
from memqos.memory_qos.plan.change.comparison import compare_plans
from memqos.memory_qos.plan.pipeline import plan_cgroups
from memqos.memory_qos.updates import When
from memqos.reporting.findings import expand_findings
from tests.conformance.resize_cases import MINORS, PODS, RECORDS, configs


def recorded_resizes(minor: int, config: str) -> list[dict[str, Any]]:
    lines = (RECORDS / f"1.{minor}.jsonl").read_text(encoding="utf-8").splitlines()
    resizes = [case for case in map(json.loads, lines) if case["config"] == config]
    assert len(resizes) == 5
    return resizes


@pytest.mark.parametrize("minor", MINORS)
def test_plan_promises_a_resize_only_if_every_memory_resize_writes_the_file(minor: int) -> None:
    plans = {
        name: plan_cgroups(config, pods=PODS["Burstable"], kubelet_version=minor)
        for name, config in configs(minor).items()
    }
    outcomes = set()
    for old, new in permutations(plans, 2):
        resizes = [
            case
            for case in recorded_resizes(minor, new)
            if case["qos"] == "Burstable" and case["resize"] != "cpu"
        ]
        for change in compare_plans(plans[old], plans[new]).changes or ():
            kind = change.role.partition(":")[0]
            if kind in ("pod", "container"):
                is_written = all(change.file in case[kind] for case in resizes)
                assert (change.when is When.RESIZE) == is_written, (old, new, change)
                outcomes.add(is_written)

    assert outcomes == {True, False}


@pytest.mark.parametrize("minor", MINORS)
def test_audit_says_that_a_resize_clears_exactly_what_kubelet_resets(minor: int) -> None:
    files = {"memory.min": "4096", "memory.low": "4096", "memory.high": "8192"}
    pod = "/kubepods/burstable/poda"
    kinds = {pod: "pod", f"{pod}/{'c0' * 32}": "container"}
    parents = [CgroupFiles(path, 0, {}) for path in ("/kubepods", "/kubepods/burstable")]
    tree = CgroupTree(cgroups=(*parents, *(CgroupFiles(path, 0, files) for path in kinds)))

    for name, config in configs(minor).items():
        findings = audit_cgroups(tree, config, kubelet_version=minor).report.findings
        cleared = {
            (item.path, item.file)
            for item in expand_findings(findings)
            if item.evidence.get("cleared_by") is When.RESIZE
        }
        for case in recorded_resizes(minor, name):
            assert cleared == {
                (path, file)
                for path, kind in kinds.items()
                for file, value in case[kind].items()
                if value in ("0", "max")
            }, case
