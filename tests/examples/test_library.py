"""Test the Python examples in examples/library, the guides and the docstrings."""

import doctest
import re
import runpy
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos import adapters, memory_manager, memory_qos, oom
from memqos.adapters import read_cgroups
from memqos.cgroup import CgroupTree
from memqos.kubelet import loader as kubelet
from memqos.memory_manager import Machine, ValidationInput
from memqos.memory_manager.kubelet_log import explain_log
from memqos.memory_manager.remediation.advice import advise
from memqos.memory_qos.audit.events import CgroupState
from memqos.memory_qos.canary.report import measure_events
from memqos.memory_qos.protection import effective_protection
from memqos.oom.candidates import select_victim_in_tree
from memqos.oom.killable import find_killable
from memqos.oom.recording import replay
from tests.support.cgroups import capture
from tests.support.screens import PAGES, ROOT, code_blocks


PUBLIC_MODULES = (kubelet, memory_manager, memory_qos, oom)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("drift", "rejected total-differs"),
        ("plan", "'memory.high': '510025728'"),
        ("audit", "warning min-equals-max /kubepods/pod"),
        ("victim", "16.5s: would kill /sys/fs/cgroup/kubepods/besteffort/pod5f0c9a1e-0004"),
    ],
)
def test_example_program_runs_as_its_usage_line_says(
    name: str, expected: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    source = (ROOT / f"examples/library/{name}.py").read_text(encoding="utf-8")
    (usage,) = re.findall(r"Usage: python (.*)", source)
    monkeypatch.chdir(ROOT)
    monkeypatch.setattr(sys, "argv", usage.split())

    runpy.run_path(sys.argv[0])

    assert expected in capsys.readouterr().out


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


@pytest.mark.parametrize("module", PUBLIC_MODULES, ids=lambda module: module.__name__)
def test_docstring_examples_pass_with_only_public_names(module: Any) -> None:
    names = {name: getattr(module, name) for name in module.__all__}
    finder, runner = doctest.DocTestFinder(), doctest.DocTestRunner()
    tests = finder.find(module, globs=dict(names))
    for name, item in names.items():
        tests += finder.find(item, name, globs=dict(names))

    results = [runner.run(test) for test in tests if test.examples]

    assert results
    assert not any(result.failed for result in results)


TEXT: Any = "/"
BYTES: Any = b"1-2 : Kernel code"
INPUTS = ValidationInput(machine=Machine((), 0), checkpoint=None, kernel_image=None, config=None)
CALLS: list[Callable[[], object]] = [
    lambda: memory_manager.validate_checkpoint(TEXT),
    lambda: advise(TEXT, TEXT),
    lambda: advise(INPUTS, TEXT),
    lambda: memory_manager.rebaseline(TEXT),
    lambda: memory_manager.parse_iomem(BYTES),
    lambda: explain_log(BYTES, None),
    lambda: evolve(INPUTS, machine=TEXT),
    lambda: evolve(INPUTS, checkpoint=TEXT),
    lambda: evolve(INPUTS, config=BYTES),
    lambda: evolve(INPUTS, kubelet_version=BYTES),
    lambda: kubelet.parse_kubelet(BYTES),
    lambda: memory_qos.plan_cgroups(BYTES),
    lambda: memory_qos.audit_cgroups(TEXT),
    lambda: memory_qos.audit_cgroups(CgroupTree(), BYTES),
    lambda: effective_protection(TEXT),
    lambda: select_victim_in_tree(TEXT, {}),
    lambda: select_victim_in_tree(oom.parse_config(), TEXT),
    lambda: list(replay(TEXT, [])),
    lambda: find_killable(TEXT, []),
    lambda: adapters.read_cgroups(BYTES),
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
