"""Tests for ``memqos list-killable``."""

import json
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.oom.commands import config_file, unwrap


POD = """\
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: %s}
spec:
  containers: [{name: main, resources: {%s}}]
"""


@pytest.fixture
def manifests(tmp_path: Path) -> Path:
    """Return two pods: one protected, one not."""
    path = tmp_path / "pods.yaml"
    safe = "limits: {memory: 1Gi, cpu: 1}"
    path.write_text(f"{POD % ('db', 'prod', safe)}---\n{POD % ('job', 'batch', '')}")
    return path


def test_json_lists_pods_in_manifest_order(manifests: Path) -> None:
    result = memqos("list-killable", "-f", manifests, "-o", "json")
    assert result.code == 0
    actual = [(pod["pod"], pod["class"], pod["eligible"]) for pod in result.json["pods"]]
    assert actual == [
        ("Pod/prod/db", "Guaranteed", False),
        ("Pod/batch/job", "Besteffort", True),
    ]
    assert result.json["pods"][0]["memoryMax"] == 1024**3


def test_table_lists_pods_in_kill_order(manifests: Path) -> None:
    lines = memqos("list-killable", "-f", manifests).out.splitlines()
    assert lines[4].split() == ["batch/job", "BestEffort", "none", "1"]
    assert lines[5].split() == ["prod/db", "Guaranteed", "1Gi", "never"]


@pytest.mark.parametrize(("strict", "cells"), [(False, ["by score"] * 2), (True, ["1", "1"])])
def test_order_that_the_score_decides_points_to_select_victim(
    tmp_path: Path, strict: bool, cells: list[str]
) -> None:
    path = tmp_path / "pods.yaml"
    limited, unlimited = "limits: {memory: 1Gi}", "requests: {memory: 1Gi}"
    path.write_text(f"{POD % ('a', 'prod', limited)}---\n{POD % ('b', 'prod', unlimited)}")
    ranking = "memory_max.hasValue() ? 2.0 : 1.0"
    config = config_file(
        tmp_path, cgroupRankingExpression=ranking, strictCgroupClassOrdering=strict
    )

    out = memqos("list-killable", path, "--config", config).out

    rows = [line for line in out.splitlines() if line.startswith("prod/")]
    assert [row.split(maxsplit=3)[3] for row in rows] == cells
    assert "select-victim" in out


@pytest.mark.parametrize(
    ("pattern", "code"), [("prod/*", 0), ("batch/job", 1), ("*/*", 1), ("batch/jo", 3)]
)
def test_protect_exits_1_if_a_matching_pod_is_killable(
    manifests: Path, pattern: str, code: int
) -> None:
    result = memqos("list-killable", "-f", manifests, "--protect", pattern)
    assert result.code == code
    assert ("error[protected-pod-killable] batch/job" in unwrap(result.out)) is (code == 1)


def test_trigger_without_ranking_warns_about_older_talos(manifests: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path, triggerExpression="false")
    result = memqos("list-killable", "-f", manifests, "--config", config)
    assert "ignores triggerExpression unless" in result.err


def test_failing_ranking_makes_eligibility_unknown(manifests: Path, tmp_path: Path) -> None:
    ranking = "double(memory_max.value())"  # fails without a limit
    config = config_file(tmp_path, cgroupRankingExpression=ranking)
    arguments = ("list-killable", "-f", manifests, "--config", config, "--protect", "batch/*")
    result = memqos(*arguments)
    assert result.code == 1
    (row,) = (line for line in result.out.splitlines() if line.startswith("batch/job"))
    assert row.endswith(" unknown")
    assert "never" not in row
    assert "batch/job When the OOM trigger fires, this pod might be killed" in unwrap(result.out)
    pod = memqos(*arguments, "-o", "json").json["pods"][1]
    assert (pod["eligible"], pod["order"]) == (None, None)


def test_failing_ranking_without_protect_is_unknown(manifests: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path, cgroupRankingExpression="double(memory_max.value())")
    result = memqos("list-killable", "-f", manifests, "--config", config)
    assert (result.code, result.out[:8]) == (3, "UNKNOWN:")
    assert "For 1 pod, the ranking expression fails" in unwrap(result.out)


def test_namespace_in_path_gets_a_warning(manifests: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path, cgroupRankingExpression='path.contains("prod") ? 0.0 : 1.0')
    result = memqos("list-killable", "-f", manifests, "--config", config)
    assert "contains the pod UID" in unwrap(result.out)


def test_malformed_or_unmatched_protect_pattern_is_reported(manifests: Path) -> None:
    assert memqos("list-killable", "-f", manifests, "--protect", "prod").code == 2
    misspelled = memqos("list-killable", "-f", manifests, "--protect", "kube-sytem/*")
    assert misspelled.code == 3
    assert "kube-sytem/* matches no pod" in misspelled.out


def test_invalid_config_exits_1_without_listing_pods(manifests: Path, tmp_path: Path) -> None:
    config = config_file(tmp_path, cgroupRankingExpression="1")
    arguments = ("list-killable", "-f", manifests, "--config", config)
    result = memqos(*arguments)
    assert (result.code, result.out[:5]) == (1, "FAIL:")
    document = memqos(*arguments, "-o", "json").json
    assert (document["kind"], document["pods"]) == ("KillablePods", [])
    assert [item["code"] for item in document["findings"]] == ["invalid-oom-config"]


def test_ci_formats_locate_the_pod_and_honor_fail_on(manifests: Path) -> None:
    github = memqos("list-killable", manifests, "-o", "github")
    assert (github.code, github.out.split(",")[:2]) == (
        0,
        [f"::warning file={manifests}", "line=7"],
    )
    junit = memqos("list-killable", manifests, "-o", "junit", "--fail-on", "killable-pod")
    assert junit.code == 1
    assert 'tests="2" failures="1"' in junit.out


def test_misspelled_resources_field_is_noted(tmp_path: Path) -> None:
    path = tmp_path / "pod.yaml"
    path.write_text(POD % ("db", "prod", "limit: {memory: 1Gi}"))

    notes = memqos("list-killable", path, "-o", "json").json["notes"]

    assert any("$.spec.containers[0].resources.limit" in note["message"] for note in notes)


@pytest.mark.parametrize(
    ("version", "cpu", "eligible"),
    [("1.13.2", "0", True), ("1.13.4", "0", False), ("1.13.2", "1", False)],
)
def test_limited_pod_is_killable_on_old_talos_unless_guaranteed(
    version: str, cpu: str, eligible: bool
) -> None:
    container = {"name": "c", "resources": {"limits": {"memory": "1Gi", "cpu": cpu}}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}}
    manifest = json.dumps({**pod, "spec": {"containers": [container]}}).encode()
    result = memqos("list-killable", "-f-", "--talos-version", version, "-ojson", stdin=manifest)
    assert result.json["pods"][0]["eligible"] is eligible


@pytest.mark.parametrize(("literal", "count"), [("postgres", 1), ("besteffort", 0)])
def test_name_in_path_gets_the_same_warning_from_both_commands(literal: str, count: int) -> None:
    ranking = f'path.contains("{literal}") ? 0.0 : 1.0'
    config = {"apiVersion": "v1alpha1", "kind": "OOMConfig", "cgroupRankingExpression": ranking}
    for arguments in (
        ("select-victim", "--root", EXAMPLES / "worker-1/after.tar.gz"),
        ("list-killable", "-f", EXAMPLES / "worker-1/pods.json"),
    ):
        result = memqos(*arguments, "--config", "-", stdin=json.dumps(config).encode())
        assert result.code == 0
        assert (result.out + result.err).count(f"'{literal}' cannot identify a pod") == count


def test_quiet_output_names_a_skipped_pod(manifests: Path) -> None:
    finished = POD % ("done", "batch", "") + "status: {phase: Succeeded}\n"
    manifests.write_text(f"{manifests.read_text()}---\n{finished}")

    assert "batch/done" in memqos("list-killable", manifests, "-q").err
