"""Test the Python examples in examples/library, the guides and the docstrings."""

import doctest
import io
import json
import runpy
import shlex
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from attrs import evolve

from hack.public_api import exports
from memqos import (
    adapters,
    audit_cgroups,
    parse_iomem,
    parse_kubelet,
    parse_oom_config,
    plan_cgroups,
    rebaseline,
    validate_checkpoint,
)
from memqos.adapters import read_cgroups
from memqos.cgroup.tree import CgroupTree
from memqos.errors import InputError
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.remediation.advisor import advise
from memqos.memory_manager.reports.kubelet_log import explain_startup_log
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_qos.audit.events import CgroupState
from memqos.memory_qos.canary.report import measure_events
from memqos.oom.candidates import select_victim_in_tree
from memqos.oom.killable import find_killable
from memqos.oom.recording import replay
from tests.support.cluster.objects import node_object, pod_object
from tests.support.commands.cases import CASES
from tests.support.commands.program import PROGRAM, CommandResult, memqos, run_program
from tests.support.docs.screens import PAGES, code_blocks
from tests.support.memory_qos.cgroups import capture
from tests.support.paths import ROOT


EXAMPLES = ROOT / "examples/library"
SNAPSHOT = ROOT / "examples/worker-1/before.tar.gz"
NODES = sorted(
    [
        *(path.parent for path in ROOT.glob("examples/**/proc")),
        *ROOT.glob("examples/worker-1/*.tar.gz"),
    ]
)
STATE = "var/lib/kubelet/memory_manager_state"


def run_example(name: str, *arguments: str | Path) -> CommandResult:
    """Run an example in this process. tests/cluster runs those that need an API server."""
    path = str(EXAMPLES / f"{name}.py")
    with patch("sys.argv", [path, *map(str, arguments)]), redirect_stdout(io.StringIO()) as out:
        try:
            runpy.run_path(path)
        except SystemExit as stop:
            return CommandResult(int(bool(stop.code)), out.getvalue(), "")
    return CommandResult(0, out.getvalue(), "")


@pytest.fixture
def drifted(tmp_path: Path) -> Path:
    return shutil.copytree(ROOT / "examples/worker-1/rebooted", tmp_path / "node")


@pytest.mark.parametrize("root", [SNAPSHOT, SNAPSHOT.with_name("rolled-back.tar.gz")])
def test_agent_audits_like_the_command(root: Path) -> None:
    result = run_example("agent", "audit", root)

    expected = memqos("audit-cgroups", root, "-o", "json")
    assert expected.json["findings"]
    assert (result.code, result.json) == (expected.code, expected.json)


def test_audit_with_pods_equals_the_command() -> None:
    pods = SNAPSHOT.with_name("pods.json")

    audit = adapters.audit_node(SNAPSHOT, pods=pods.read_text())

    assert audit.to_dict() == memqos("audit-cgroups", SNAPSHOT, "-f", pods, "-o", "json").json


def test_agent_repairs_like_the_command_and_keeps_a_backup(drifted: Path) -> None:
    original = (drifted / STATE).read_bytes()
    command = ("rebaseline-checkpoint", "--root", drifted, "-o", "json")
    assert run_example("agent", "repair", drifted).json == memqos(*command).json
    assert (drifted / STATE).read_bytes() == original

    result = run_example("agent", "repair", drifted, "--write").json

    assert Path(result["backup"]).read_bytes() == original
    assert adapters.validate_node(drifted).result.starts
    (drifted / STATE).write_bytes(original)
    assert result == memqos(*command, "--write").json


def test_agent_does_not_write_while_kubelet_runs(drifted: Path) -> None:
    original = (drifted / STATE).read_bytes()
    (drifted / "proc/4711").mkdir()
    (drifted / "proc/4711/comm").write_text("kubelet\n")
    (drifted / "proc/4711/cmdline").write_text("kubelet\0")

    result = run_example("agent", "repair", drifted, "--write")

    assert (result.code, result.json["written"]) == (1, False)
    assert (drifted / STATE).read_bytes() == original
    assert result.json == memqos("rebaseline-checkpoint", drifted, "--write", "-o", "json").json


def test_only_one_thread_repairs_a_checkpoint(drifted: Path) -> None:
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(partial(adapters.rebaseline_node, write=True), [drifted] * 4))

    assert sum(result.outcome.written for result in results) == 1
    assert adapters.validate_node(drifted).result.starts


def test_writing_to_an_archive_is_an_error() -> None:
    with pytest.raises(InputError, match="archive"):
        adapters.rebaseline_node(SNAPSHOT, write=True)


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("root", NODES, ids=lambda root: root.name)
@pytest.mark.parametrize(
    "settings", [{}, {"kubelet_version": "v1.36.2", "drift_tolerance": "1Mi"}]
)
@pytest.mark.parametrize(
    ("command", "function"),
    [
        ("validate-checkpoint", adapters.validate_node),
        ("rebaseline-checkpoint", adapters.rebaseline_node),
    ],
)
def test_checkpoint_result_equals_the_command(
    command: str, function: Callable[..., Any], settings: dict[str, str], root: Path
) -> None:
    options = [f"--{name.replace('_', '-')}={value}" for name, value in settings.items()]

    expected = memqos(command, "--root", root, *options, "-o", "json").json

    assert function(root, **settings).to_dict() == expected


@pytest.mark.parametrize("root", NODES, ids=lambda root: root.name)
def test_validation_of_plain_data_equals_the_command_except_for_the_paths(root: Path) -> None:
    expected = memqos("validate-checkpoint", "--root", root, "-o", "json").json

    validation = validate_checkpoint(adapters.read_validation_input(root))

    document = CommandResult(0, json.dumps(validation.to_dict()), "").json
    assert validation.starts is expected["kubeletStarts"]
    assert validation.report.status() == expected["status"]
    assert [item.code for item in validation.report.findings] == [
        item["code"] for item in expected["findings"]
    ]
    for key in expected.keys() - {"findings", "notes", "allocation"}:
        assert document[key] == expected[key], key


def test_start_is_not_confirmed_while_the_result_is_unknown() -> None:
    root = CASES / "validate-checkpoint/required-environment-file-is-absent/node.tar.gz"

    validation = adapters.validate_node(root)

    assert (validation.starts, validation.report.status()) == (None, "UNKNOWN")


def test_advice_equals_that_of_a_program_that_is_not_on_path(
    drifted: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("memqos.adapters.program.SCRIPT", str(PROGRAM))
    monkeypatch.setenv("PATH", "/nonexistent")

    expected = json.loads(run_program("validate-checkpoint", drifted, "-o", "json").stdout)

    assert adapters.validate_node(drifted).to_dict() == expected
    command = expected["findings"][0]["advice"]["command"]
    assert command == f"{shlex.quote(str(PROGRAM))} rebaseline-checkpoint --root {drifted} --write"


def test_victim_is_that_of_the_command() -> None:
    expected = memqos("select-victim", SNAPSHOT, "-o", "json").json

    assert run_example("victim", SNAPSHOT, "--json").json == expected
    assert expected["victim"]["path"] in run_example("victim", SNAPSHOT).out


@pytest.mark.parametrize(("options", "suppressed"), [((), 1), (("--no-ignores",), 0)])
def test_plan_equals_the_command_except_for_locations(
    options: tuple[str, ...], suppressed: int, tmp_path: Path
) -> None:
    config = ROOT / "examples/ci/kubelet-next.yaml"
    pod = {"apiVersion": "v1", "kind": "Pod", **pod_object("shop/db", "a", "1Gi", "1Gi")}
    pod["metadata"]["annotations"] = {"memqos/ignore": "min-equals-max: no page cache"}
    node = {"apiVersion": "v1", "kind": "Node", **node_object("a")}
    (tmp_path / "pod.json").write_text(json.dumps([pod, node]))
    command = ("plan-cgroups", tmp_path / "pod.json", "--kubelet-config", config, "-o", "json")
    expected = memqos(*command, *options).json
    for finding in expected["findings"]:
        finding["location"] = None

    plan = plan_cgroups(config.read_text(), node, pod, use_ignores=not options)

    assert len(plan.report.suppressed) == suppressed
    assert plan.to_dict() == expected


@pytest.mark.parametrize(
    "source",
    [
        pytest.param(block, id=f"{page.name}-{index}")
        for page in PAGES
        for index, block in enumerate(code_blocks(page, "python"))
    ],
)
def test_documented_program_passes_its_assertions(
    source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "program.py"
    program.write_text(source, encoding="utf-8")
    monkeypatch.chdir(ROOT)

    runpy.run_path(str(program))


@pytest.mark.parametrize(
    "recipe", sorted(ROOT.glob("examples/recipes/*.py")), ids=lambda p: p.name
)
def test_recipe_passes_its_assertions(recipe: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)

    runpy.run_path(str(recipe))


def test_recipe_for_some_workloads_keeps_the_config_map_with_a_wrong_size(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    metadata = {"name": "db", "namespace": "shop"}
    container = {"name": "app", "envFrom": [{"configMapRef": {"name": "db"}}]}
    spec = {"template": {"spec": {"containers": [container]}}}
    data = {"GOMEMLIMIT": "900Mi"}
    objects = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec},
    ]
    pods = tmp_path / "examples/ci/pods.yaml"
    pods.parent.mkdir(parents=True)
    pods.write_text("\n---\n".join(map(json.dumps, objects)))
    monkeypatch.chdir(tmp_path)

    report = runpy.run_path(str(ROOT / "examples/recipes/some_workloads.py"))["plan"].report

    assert [finding.code for finding in report.failures()] == ["runtime-rejects-size"]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("0.9", "0.8", "values will change"),
        ("0.9", "1.5", "No preview: error"),
        ("({},", '({"memoryThrottlingFactor": 1.5},', "rejects the current one"),
        ("pods=pods", 'pods=pods, proposed_version="1.38"', "version is unknown"),
    ],
)
def test_documented_preview_prints_the_changes_or_why_there_is_no_answer(
    old: str, new: str, expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    blocks = code_blocks(ROOT / "docs/library.md", "python")
    (source,) = (block for block in blocks if "proposed_config" in block)
    program = tmp_path / "program.py"
    program.write_text(source.replace(old, new), encoding="utf-8")
    monkeypatch.chdir(ROOT)

    with redirect_stdout(io.StringIO()) as out:
        runpy.run_path(str(program))

    assert expected in out.getvalue()


def test_docstring_examples_pass_with_only_public_names() -> None:
    names = {name.rpartition(".")[2]: item for name, item in exports().items() if callable(item)}
    finder, runner = doctest.DocTestFinder(), doctest.DocTestRunner()
    tests = [test for name, item in names.items() for test in finder.find(item, name, globs=names)]

    results = [runner.run(test) for test in tests if test.examples]

    assert results
    assert not any(result.failed for result in results)


TEXT: Any = "/"
BYTES: Any = b"1-2 : Kernel code"
INPUTS = ValidationInput(machine=Machine((), 0), checkpoint=None, kernel_image=None, config=None)
CALLS: list[Callable[[], object]] = [
    lambda: validate_checkpoint(TEXT),
    lambda: advise(TEXT, TEXT),
    lambda: advise(INPUTS, TEXT),
    lambda: rebaseline(TEXT),
    lambda: parse_iomem(BYTES),
    lambda: explain_startup_log(BYTES, None),
    lambda: evolve(INPUTS, machine=TEXT),
    lambda: evolve(INPUTS, checkpoint=TEXT),
    lambda: evolve(INPUTS, config=BYTES),
    lambda: evolve(INPUTS, kubelet_version=BYTES),
    lambda: parse_kubelet(BYTES),
    lambda: plan_cgroups(BYTES),
    lambda: audit_cgroups(TEXT),
    lambda: audit_cgroups(CgroupTree(), BYTES),
    lambda: select_victim_in_tree(TEXT, {}),
    lambda: select_victim_in_tree(parse_oom_config(), TEXT),
    lambda: list(replay(TEXT, [])),
    lambda: find_killable(TEXT, []),
    lambda: adapters.read_cgroups(BYTES),
    lambda: adapters.rebaseline_node(SNAPSHOT, write=TEXT),
    lambda: adapters.select_node_victim(SNAPSHOT, config=BYTES),
]


def test_wrong_argument_type_raises_type_error() -> None:
    for call in CALLS:
        with pytest.raises(TypeError, match=r" is of type \w+; expected | must be "):
            call()


def test_copied_cgroups_with_new_inodes_are_not_treated_as_recreated(tmp_path: Path) -> None:
    before, after = (
        read_cgroups(root=capture(tmp_path, "high-systemd", time))
        for time in ("t1-over-high", "t2-throttled")
    )

    measured = measure_events(before, after)

    assert {delta.state for delta in measured.deltas.values()} == {CgroupState.SAME}
    findings = measured.report.findings
    assert any("throttled" in finding.codes for finding in findings)


@pytest.mark.parametrize(("version", "is_noted"), [("v1.36.0", True), ("v1.37.0", False)])
def test_factor_in_configz_is_ambiguous_only_before_1_37(version: str, is_noted: bool) -> None:
    configz = {"kubeletconfig": {"memoryThrottlingFactor": 0.9}}

    plan = plan_cgroups(configz, node_object("a", version), proposed_version="1.38")

    assert any(note.needs == "throttling-factor" for note in plan.report.notes) == is_noted
