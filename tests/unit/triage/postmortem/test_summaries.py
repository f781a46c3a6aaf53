"""Tests for the clauses that describe a group of kills in a headline."""

import json

from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import UID, cgroup_report, killed_pod, log_text


def test_kills_of_several_pods_are_not_attributed_to_one_pod() -> None:
    pods = [
        killed_pod(f"web-5b85d59999-khbj{digit}", uid=UID[:-1] + digit, container_id=digit * 64)
        for digit in "24"
    ]

    (group,) = explain_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods})).groups

    assert "default/web had 2 OOM kills" in group.findings[0].summary
    assert group.findings[0].predicate == "was OOM-killed"


def test_name_is_omitted_if_its_escaped_form_does_not_fit_in_a_headline() -> None:
    (group,) = explain_text(log_text(cgroup_report(name="\a" * 15))).groups

    assert group.findings[0].summary.startswith("a workload was OOM-killed")
