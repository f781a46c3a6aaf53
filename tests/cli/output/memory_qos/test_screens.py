"""Tests for the screen layout and the failure threshold of the Memory QoS commands."""

import re
from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.memory_qos.cgroups import MIB, write_tree
from tests.support.memory_qos.plan_command import deployment, plan, pod_manifest, stream
from tests.support.memory_qos.plans import resources


EXAMPLES = Path(__file__).parents[4] / "examples" / "ci"
PLAN = ("plan-cgroups", "pods.yaml", "--kubelet-config", "kubelet-next.yaml", "--capacity", "64Gi")


@pytest.fixture(autouse=True)
def in_example_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(EXAMPLES)


def rows(result: CommandResult) -> list[str]:
    """Return the lines of standard output without column padding."""
    return [" ".join(line.split()) for line in result.out.splitlines()]


def test_plan_shows_quantities_and_locations_within_80_columns() -> None:
    result = memqos(*PLAN)

    assert "shop/web web Burstable - 256Mi 486.4Mi 512Mi" in rows(result)
    assert "pods.yaml:34: warning[min-equals-max] StatefulSet/shop/db" in rows(result)
    assert max(map(len, result.out.splitlines())) <= 80


def test_wide_plan_shows_bytes_and_paths() -> None:
    assert re.search("510025728 .*kubepods-burstable.slice", memqos(*PLAN, "-o", "wide").out)


@pytest.mark.parametrize(
    ("options", "shown", "verdict"),
    [
        ([], 0, "WARNING"),
        (["-v"], 3, "WARNING"),
        (["--fail-on", "besteffort-throttled"], 1, "FAIL"),
    ],
)
def test_info_is_shown_only_if_verbose_or_failing(
    options: list[str], shown: int, verdict: str
) -> None:
    result = memqos(*PLAN, *options)

    assert result.out.count("info[") == shown
    assert result.out.startswith(verdict)
    hidden = f"{3 - shown} more" if shown else "3"
    assert (f"{hidden} informational" in rows(result)[-1]) is (shown < 3)


def test_every_reason_for_no_swap_is_shown(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(
        KUBELET_HEADER + "failSwapOn: false\nmemorySwap: {swapBehavior: LimitedSwap}"
    )
    pods = [*map(pod_manifest, "abcdefg"), pod_manifest("last", **resources("1Gi", "1Gi"))]

    result = plan(
        stream(*pods), "--kubelet-config", config, "--capacity", "8Gi,swap=4Gi", output="text"
    )

    assert "info[no-swap] Pod/default/last" in result.out


def test_plan_with_an_error_exits_1_by_default() -> None:
    result = memqos(*PLAN, "--capacity", "4Gi", "--replicas")

    assert (result.code, result.out[:5]) == (1, "FAIL:")
    assert "error[protection-exceeds-allocatable]" in result.out


def test_failing_table_output_names_the_finding_on_stderr() -> None:
    result = memqos(*PLAN, "-o", "table", "--fail-on", "warning")

    assert result.code == 1
    assert "min-equals-max" in result.err


def test_pod_level_limit_gets_its_own_row() -> None:
    manifest = pod_manifest(**resources("1Gi", "1Gi"))
    manifest["spec"]["resources"] = resources("2Gi", "3Gi")

    assert "default/p (whole pod) Burstable 3Gi" in rows(plan(stream(manifest), output="text"))


def test_workloads_with_the_same_name_keep_their_kind() -> None:
    result = plan(stream(pod_manifest("web"), deployment("web")), output="text")

    assert "\nPod/default/web " in result.out
    assert "\nDeployment/default/web " in result.out


def test_node_name_selects_the_node_and_its_pods() -> None:
    objects = []
    for name, capacity in (("a", "1Gi"), ("b", "2Gi")):
        node = {
            "kind": "Node",
            "metadata": {"name": name},
            "status": {"capacity": {"memory": capacity}},
        }
        bound_pod = pod_manifest(name)
        bound_pod["spec"]["nodeName"] = name
        objects += [node, bound_pod]

    document = plan(stream(*objects), "--node", "b").json

    assert document["nodeAllocatableBytes"] == 2048 * MIB
    assert {item["pod"] for item in document["cgroups"]} == {None, "Pod/default/b"}
    assert "'typo' is not among" in plan(stream(*objects), "--node", "typo").err


@pytest.mark.parametrize(
    ("options", "code", "verdict"),
    [([], 0, "WARNING"), (["--fail-on", "stale-high"], 1, "FAIL"), (["--rollback"], 1, "FAIL")],
)
def test_stale_high_fails_an_audit_only_on_request(
    options: list[str], code: int, verdict: str, tmp_path: Path
) -> None:
    write_tree(tmp_path, {f"/kubepods/burstable/poda/{'c0' * 32}": {"memory.high": MIB}})

    result = memqos(
        *("audit-cgroups", "--cgroup-root", str(tmp_path), "--kubelet-config", "-", *options),
        stdin=KUBELET_HEADER.encode(),
    )

    assert (result.code, result.out.partition(":")[0]) == (code, verdict)


@pytest.mark.parametrize("is_in_container", [True, False])
def test_audit_has_a_footnote_only_for_a_marked_row(
    tmp_path: Path, *, is_in_container: bool
) -> None:
    container = f"/kubepods/burstable/poda/{'c0' * 32}"
    stale = container if is_in_container else "/kubepods/burstable"
    write_tree(tmp_path, {container: {"memory.current": MIB}, stale: {"memory.low": MIB}})

    result = memqos(
        *("audit-cgroups", "--cgroup-root", tmp_path, "--kubelet-config", "-", "-v"),
        stdin=KUBELET_HEADER.encode(),
    )

    assert "stale-protection" in result.out
    assert "CONTAINER" in result.out
    assert ("1Mi*" in result.out) is is_in_container
    assert ("* kubelet is not expected" in result.out) is is_in_container


def test_rollback_without_kubepods_is_unknown(tmp_path: Path) -> None:
    write_tree(tmp_path, {"/system.slice": {"memory.current": MIB}})

    result = memqos("audit-cgroups", "--cgroup-root", tmp_path, "--rollback")

    assert (result.code, result.out.partition(":")[0]) == (3, "UNKNOWN")


@pytest.mark.parametrize(("limit", "is_offered"), [("1Gi", True), ("2Mi", False), ("8Ki", False)])
def test_preview_is_offered_only_if_there_is_no_problem(limit: str, is_offered: bool) -> None:
    container = {"name": "app", "resources": {"limits": {"memory": limit}}}
    manifest = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "p"},
        "spec": {"containers": [container]},
    }

    result = memqos("plan-cgroups", "-", stdin=stream(manifest))

    assert ("--memory-throttling-factor" in result.out) is is_offered


def test_plan_without_a_configuration_has_no_empty_columns_and_one_hint() -> None:
    result = memqos("plan-cgroups", EXAMPLES / "pods.yaml")

    assert result.out.startswith("OK: memqos found no problems in 3 pods.")
    assert "Memory QoS is inactive" in rows(result)[1]
    assert ["WORKLOAD", "CONTAINER", "QOS", "MAX"] in map(str.split, result.out.splitlines())
    assert result.out.count("--kubelet-config") == 1
    assert not result.err
