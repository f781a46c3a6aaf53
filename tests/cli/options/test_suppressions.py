"""Tests for ``--write-baseline``."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator

from memqos.adapters.package_data import schema_text
from tests.support.commands.cases import CASES, Step, case_directories, load_case
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_qos.plans import pod, resources


BASELINE = Path("baseline.json")
WRITE = f"--write-baseline={BASELINE}"
KUBELET = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
EXPECTED = """\
{
  "apiVersion": "memqos/v1",
  "kind": "Baseline",
  "findings": [
    {"code": "limit-too-small", "pod": "Pod/default/db", "container": "c0", \
"severity": "warning", "file": "pods.yaml"},
    {"code": "limit-too-small", "pod": "Pod/default/web", "container": "c0", \
"severity": "error", "file": "pods.yaml"}
  ]
}
"""


@pytest.fixture(autouse=True)
def _workspace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_pods(web="512Ki", db="8Mi")


def write_pods(**limits: str) -> None:
    pods = (
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}}
        | pod(resources(limit=limit))
        for name, limit in limits.items()
    )
    Path("pods.yaml").write_text("".join(f"---\n{json.dumps(item)}\n" for item in pods))


def plan(*options: str) -> CommandResult:
    return memqos("plan-cgroups", ".", *options)


def listed(name: str) -> list[str]:
    return [entry[name] for entry in json.loads(BASELINE.read_text())["findings"]]


def test_run_prints_the_report_that_the_new_baseline_gives() -> None:
    result = plan(WRITE)

    assert (result.code, BASELINE.read_text()) == (0, EXPECTED)
    assert result.out == plan(f"--baseline={BASELINE}").out
    assert "wrote 2 findings" in result.err


@pytest.mark.parametrize("old", [None, "", EXPECTED, f"<<<<<<< HEAD\n{EXPECTED}"])
def test_bytes_do_not_depend_on_sizes_order_or_the_old_baseline(old: str | None) -> None:
    Path(".memqos.yaml").write_text(f"baseline: {BASELINE}")
    write_pods(sound="1Gi", db="9Mi", web="600Ki")
    if old is not None:
        BASELINE.write_text(old)

    assert (plan(str(BASELINE), WRITE).code, BASELINE.read_text()) == (0, EXPECTED)


def test_ignored_findings_are_not_listed() -> None:
    Path(".memqos.yaml").write_text("ignore: [{code: limit-too-small, object: '*/db', reason: a}]")

    assert (plan(WRITE).code, listed("pod")) == (0, ["Pod/default/web"])


@pytest.mark.parametrize(("fail_on", "count"), [("warning", 0), ("protection-node-wide", 1)])
def test_information_is_listed_only_if_it_fails_the_check(fail_on: str, count: int) -> None:
    plan(WRITE, "--memory-reservation-policy=TieredReservation", "--fail-on", fail_on)

    assert listed("severity").count("info") == count


def test_file_with_other_content_is_not_replaced() -> None:
    BASELINE.write_text("{}")

    assert (plan(WRITE).code, BASELINE.read_text()) == (3, "{}")


@pytest.mark.parametrize(("name", "code"), [("", 2), ("-", 2), (".", 3), ("missing/a.json", 3)])
def test_unusable_name_is_an_error(name: str, code: int) -> None:
    assert plan(f"--write-baseline={name}").code == code


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("kubelet.yaml", f"{KUBELET}memoryThrottlingFactor: 2"),
        ("broken.yaml", "apiVersion: v1\nkind: Pod\nspec: ["),
    ],
)
def test_check_that_cannot_pass_reports_as_usual_and_keeps_the_file(file: str, text: str) -> None:
    Path("kubelet.yaml").write_text(KUBELET)
    Path(file).write_text(text)
    usual = plan("--kubelet-config=kubelet.yaml")
    BASELINE.write_text("memqos/v1")

    result = plan("--kubelet-config=kubelet.yaml", WRITE)

    assert (result.code, result.out, BASELINE.read_text()) == (1, usual.out, "memqos/v1")


def test_only_the_command_line_can_write_a_baseline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MEMQOS_WRITE_BASELINE", str(BASELINE))
    assert plan().code == 1

    Path(".memqos.yaml").write_text(f"write-baseline: {BASELINE}")
    assert (plan().code, BASELINE.exists()) == (3, False)


def test_entry_without_a_setting_accepts_any_setting() -> None:
    Path("kubelet.yaml").write_text(f"{KUBELET}memoryThrotlingFactor: 0.9")
    entry = {"code": "unknown-kubelet-field", "severity": "error"}
    BASELINE.write_text(json.dumps({"status": "FAIL", "findings": [entry]}))

    result = plan("--kubelet-config=kubelet.yaml", f"--baseline={BASELINE}", "-o", "json")

    assert result.json["suppressed"] == 1


def test_symbolic_link_is_neither_followed_nor_replaced() -> None:
    Path("other").write_text("memqos/v1")
    BASELINE.symlink_to("other")

    assert (plan(WRITE).code, BASELINE.is_symlink()) == (3, True)
    assert Path("other").read_text() == "memqos/v1"


def test_rollback_does_not_claim_that_accepted_values_are_gone() -> None:
    result = memqos("audit-cgroups", EXAMPLES / "memory-qos.tar.gz", "--rollback", WRITE)

    assert "stale-high" in listed("code")
    assert result.out.startswith("OK: memqos found no new problems")


def case_steps() -> Iterator[Any]:
    """Yield the steps of the regression cases that can take a baseline."""
    for directory in case_directories():
        case = load_case(directory)
        marks = [pytest.mark.tools] if case.renders else []
        for index, step in enumerate(case.steps):
            if step.run[0] in ("plan-cgroups", "audit-cgroups") and "--help" not in step.run:
                name = f"{directory.relative_to(CASES)}-{index}"
                yield pytest.param(directory, step, marks=marks, id=name)


@pytest.mark.sweep(keep=6)
@pytest.mark.usefixtures("as_root", "workstation")
@pytest.mark.parametrize(("directory", "step"), list(case_steps()))
def test_regression_case_passes_with_the_baseline_that_it_writes(
    directory: Path, step: Step, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    if request.node.get_closest_marker("tools"):
        request.getfixturevalue("renderers")
    else:
        monkeypatch.setenv("PATH", "/nonexistent")
    file = BASELINE.resolve()
    monkeypatch.chdir(directory)
    stdin = Path(step.stdin) if step.stdin else b""

    result = memqos(*step.run, f"--write-baseline={file}", stdin=stdin)

    assert result.code == (0 if file.exists() else step.exit)
    if result.code == 0:
        schema = json.loads(schema_text("Baseline"))
        Draft202012Validator(schema).validate(json.loads(file.read_text()))
        assert memqos(*step.run, f"--baseline={file}", stdin=stdin).code == 0
