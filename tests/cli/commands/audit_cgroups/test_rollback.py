"""Tests for ``memqos audit-cgroups`` after a change of the configuration on a real node."""

from pathlib import Path
from typing import Any

import pytest

from memqos.memory_qos.advice import CLEARS_OOM_GROUP
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.inputs.archives import extract_archive


pytestmark = pytest.mark.usefixtures("as_root")

AUDITS = CASES / "audit-cgroups"
#: kubelet 1.38 after a change from Hard to None.
ROLLED_BACK = AUDITS / "rollback-ok-but-leftover-kills/node.tar.gz"


def with_code(code: str, *arguments: str | Path) -> list[Any]:
    """Return the findings of an audit that have a code."""
    findings = memqos("audit-cgroups", *arguments, "-o", "json").json["findings"]
    return [item for item in findings if item["code"] == code]


def unpack(snapshot: Path, directory: Path) -> Path:
    """Unpack a snapshot, and return its cgroup root."""
    extract_archive(snapshot, directory)
    return directory / "sys/fs/cgroup"


@pytest.mark.parametrize("options", [(), ("--rollback",)])
def test_only_the_leftovers_of_the_containers_that_were_killed_are_active(
    options: tuple[str, ...],
) -> None:
    active = with_code("stale-protection-effective", ROLLED_BACK, *options)

    assert {(item["pod"], item["container"], item["severity"]) for item in active} == {
        ("Pod/default/gua-node", "gua", "error"),
        ("Pod/default/single-node", "single", "error"),
    }
    assert len(with_code("stale-protection-neutral", ROLLED_BACK, *options)) == 10


def test_table_marks_the_inactive_leftovers_that_apply_at_the_limit() -> None:
    text = memqos("audit-cgroups", ROLLED_BACK, "--rollback").out

    assert {" ".join(line.split()) for line in text.splitlines()} >= {
        "default/gua-node gua memory.min 64Mi yes container restart/resize",
        "default/gua-node memory.min 64Mi no recreating the pod",
        "default/bur-node eq memory.min 40Mi partly container restart/resize",
        "A partly active value applies only when the pod reaches its memory limit.",
    }


@pytest.mark.parametrize(("reset", "code"), [("container", 0), ("pod", 1)])
def test_rollback_passes_once_the_containers_are_reset(
    reset: str, code: int, tmp_path: Path
) -> None:
    root = unpack(ROLLED_BACK, tmp_path)
    for finding in with_code("stale-protection-effective", tmp_path, "--rollback"):
        container = root / finding["path"].lstrip("/")
        cgroup = container if reset == "container" else container.parent
        (cgroup / "memory.min").write_text("0\n")

    assert memqos("audit-cgroups", tmp_path, "--rollback").code == code


def test_preview_does_not_pass_the_throttling_of_an_earlier_factor(tmp_path: Path) -> None:
    root = unpack(CASES.parent / "inputs/real-kubelet/1.38/soft/node.tar.gz", tmp_path)
    (file,) = root.rglob("*-6a21a821*.scope/memory.high")  # The factor of 0.9 gives 118.4Mi.
    file.write_text(f"{70 << 20}\n")

    assert memqos("audit-cgroups", tmp_path, "--rollback").code == 1


def test_leftovers_that_fill_the_limit_only_together_are_all_active(tmp_path: Path) -> None:
    root = unpack(ROLLED_BACK, tmp_path)
    (pod,) = root.rglob("*pod186d2a5c*.slice")  # Its containers protect 32Mi and 40Mi.
    (pod / "memory.max").write_text(f"{72 << 20}\n")

    active = with_code("stale-protection-effective", tmp_path, "--rollback")

    assert {item["container"] for item in active} == {"gua", "single", "lim", "eq"}


@pytest.mark.parametrize(("spare_pages", "is_active"), [(0, True), (1, False)])
def test_rounding_to_pages_does_not_hide_leftovers_that_fill_the_limit(
    spare_pages: int, is_active: bool, tmp_path: Path
) -> None:
    """Two containers of 1G protect one page less than their pod's limit of 2G."""
    (pod,) = unpack(ROLLED_BACK, tmp_path).rglob("*pod186d2a5c*.slice")
    (pod / "memory.max").write_text(f"{(2 * 10**9 // 4096 + spare_pages) * 4096}\n")
    for file in pod.glob("*.scope/memory.min"):
        if int(file.read_text()):
            file.write_text(f"{10**9 // 4096 * 4096}\n")

    active = with_code("stale-protection-effective", tmp_path, "--rollback")

    assert ({"lim", "eq"} <= {item["container"] for item in active}) == is_active


@pytest.mark.sweep
@pytest.mark.parametrize("has_pods", [True, False])
@pytest.mark.parametrize("has_config", [True, False])
def test_unprotected_totals_are_first_checked_again_after_a_minute(
    has_pods: bool, has_config: bool, tmp_path: Path
) -> None:
    case = AUDITS / "first-minute-after-kubelet-restart"
    root = unpack(case / "node.tar.gz", tmp_path)
    node = (tmp_path,) if has_config else ("--cgroup-root", root)
    pods = ("-f", case / "pods.json") if has_pods else ()

    findings = memqos("audit-cgroups", *node, *pods, "-o", "json").json["findings"]

    errors = [item for item in findings if item["severity"] == "error"]
    assert errors
    assert all("wait a minute" in item["advice"]["explanation"][:40] for item in errors)


def test_total_that_is_wrong_but_not_zero_is_not_blamed_on_a_restart(tmp_path: Path) -> None:
    case = AUDITS / "first-minute-after-kubelet-restart"
    root = unpack(case / "node.tar.gz", tmp_path)
    (root / "kubepods.slice/memory.min").write_text(f"{1 << 30}\n")

    (finding,) = with_code("value-differs", tmp_path, "-f", case / "pods.json")

    assert "after it starts" not in finding["advice"]["explanation"]


def test_verbose_rollback_on_talos_describes_every_reset(tmp_path: Path) -> None:
    unpack(ROLLED_BACK, tmp_path)
    (tmp_path / "proc/sys/kernel/osrelease").write_text("6.12.9-talos\n")

    text = memqos("audit-cgroups", tmp_path, "--rollback", "-v").out

    assert text.count("Run 'systemctl") == text.count("MemoryMin=0") == 12


def test_only_the_reset_of_a_scope_has_the_caution_about_oom_group() -> None:
    findings = memqos("audit-cgroups", ROLLED_BACK, "--rollback", "-o", "json").json["findings"]
    advice = [item["advice"] for item in findings if item["advice"]["command"]]

    assert {(".scope" in item["command"], *item["sideEffects"]) for item in advice} == {
        (True, CLEARS_OOM_GROUP),
        (False,),
    }


@pytest.mark.parametrize(("options", "count"), [((), 0), (("-v",), 1)])
def test_caution_about_oom_group_is_printed_once_with_the_commands(
    options: tuple[str, ...], count: int
) -> None:
    text = memqos("audit-cgroups", ROLLED_BACK, "--rollback", *options).out

    assert text.count("memory.oom.group") == count


@pytest.mark.parametrize("command", ["audit-cgroups", "doctor"])
def test_workarounds_for_several_stalls_share_the_caution(command: str, tmp_path: Path) -> None:
    stalled = "avg10=90.00 avg60=90.00 avg300=50.00 total=90000000"
    for container in unpack(ROLLED_BACK, tmp_path).rglob("kubepods-burstable-pod*/*.scope"):
        high = (container / "memory.high").read_text().strip()
        if high != "max":
            (container / "memory.current").write_text(f"{int(high) + 4096}\n")
            (container / "memory.pressure").write_text(f"some {stalled}\nfull {stalled}\n")

    text = memqos(command, tmp_path, "-v").out

    assert text.count("MemoryHigh=infinity") == 2
    assert text.count("memory.oom.group") == 1


def test_warning_about_oom_group_names_both_causes(tmp_path: Path) -> None:
    for file in unpack(ROLLED_BACK, tmp_path).rglob("memory.oom.group"):
        file.write_text("0\n")

    (finding,) = with_code("value-missing", tmp_path, "-f", ROLLED_BACK.with_name("pods.json"))

    assert "daemon-reload" in finding["message"]
    assert "set-property" in finding["message"]


@pytest.mark.parametrize(
    ("version", "order"),
    [
        ("1.37", ["below the limit", "requests.memory", "Burstable", "whole node", "cgroups -v"]),
        ("1.38", ["Use the Soft", '"Soft"', "cgroups -v", "alpha", "recreated", "below the"]),
    ],
)
def test_each_remedy_of_min_equals_max_is_followed_by_its_own_steps(
    version: str, order: list[str]
) -> None:
    config = ("--kubelet-config", EXAMPLES / "ci/kubelet-next.yaml", "--kubelet-version", version)

    text = memqos("plan-cgroups", EXAMPLES / "ci/pods.yaml", *config, "-v").out

    advice = text.partition("warning[min-equals-max]")[2]
    assert sorted(order, key=advice.index) == order


def test_verbose_audit_has_the_resets_of_a_rollback_after_their_condition() -> None:
    def resets(*options: str) -> set[str]:
        findings = memqos("audit-cgroups", ROLLED_BACK, *options, "-o", "json").json["findings"]
        stale = [item for item in findings if item["code"].startswith("stale-")]
        return {item["advice"]["command"] for item in stale} - {None}

    text = " ".join(memqos("audit-cgroups", ROLLED_BACK, "-v").out.split())

    assert resets() == set()
    assert resets("-v") == resets("--rollback") != set()
    assert all(command in text for command in resets("-v"))
    assert text.count("Fix: If kubelet uses this configuration, ") == len(resets("-v"))


def test_verbose_audit_has_no_write_for_the_value_of_an_earlier_factor() -> None:
    case = AUDITS / "rollback-of-throttling-only"

    (finding,) = with_code("value-differs", case / "node.tar.gz", "-f", case / "pods.json", "-v")

    assert finding["advice"]["steps"] == []


@pytest.mark.parametrize("command", ["audit-cgroups", "doctor"])
def test_fix_for_the_whole_node_is_offered_once_without_pods(command: str) -> None:
    snapshot = CASES / "doctor/node-wide-fix-without-pods/before.tar.gz"

    text = memqos(command, snapshot, "--fail-on=min-equals-max").out

    assert (text.count("warning[min-equals-max]"), text.count("for the whole node")) == (2, 1)
