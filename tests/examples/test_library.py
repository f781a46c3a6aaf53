"""The programs of examples/library and docs/library.md, and the examples in docstrings."""

import doctest
import re
import subprocess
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
from memqos.memory_qos import CgroupState, FindingCode
from tests.support.cgroups import capture


ROOT = Path(__file__).parents[2]
DATA = ROOT / "tests" / "data"
STORM = DATA / "recordings" / "starve-classic.jsonl.gz"
DOORS = (kubelet, memory_manager, memory_qos, oom)
KUBELET = "kind: KubeletConfiguration\nmemoryReservationPolicy: TieredReservation\n"


def run(program: Path, *arguments: str | Path, folder: Path | None = None) -> str:
    """Run a program as a user does."""
    done = subprocess.run(
        [sys.executable, program, *arguments],
        capture_output=True,
        text=True,
        check=False,
        cwd=folder,
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Make the files that the page names."""
    (tmp_path / "kubelet.yaml").write_text(KUBELET)
    (tmp_path / "pods.yaml").symlink_to(DATA / "manifests" / "burstable.yaml")
    (tmp_path / "storm.jsonl.gz").symlink_to(STORM)
    (tmp_path / "oom.yaml").write_text(
        "apiVersion: v1alpha1\nkind: OOMConfig\nsampleInterval: 500ms\n"
    )
    (tmp_path / "dmesg.txt").symlink_to(DATA / "reports/oom/dmesg-node")
    (tmp_path / "oomactions.yaml").symlink_to(DATA / "reports/oom/oomactions.yaml")
    (tmp_path / "node").symlink_to(ROOT / "examples" / "kep-6232")
    for name in ("node-1.tar", "node-2.tar"):
        (tmp_path / name).symlink_to(ROOT / "examples" / "nodes" / "lost-dimm")
    (tmp_path / "memory_manager_state").symlink_to(
        tmp_path / "node" / "var" / "lib" / "kubelet" / "memory_manager_state"
    )
    (tmp_path / "tree").symlink_to(capture(tmp_path, "idle-systemd", "t0"))
    return tmp_path


def test_drift(folder: Path) -> None:
    """The verdict that validate-checkpoint gives."""
    out = run(ROOT / "examples/library/drift.py", folder / "node")
    assert out.startswith("tolerated drift_within_bound")


def test_plan(folder: Path) -> None:
    """A Burstable pod's request is protected; every line is a cgroup or a finding."""
    out = run(ROOT / "examples/library/plan.py", folder / "kubelet.yaml", folder / "pods.yaml")
    assert out.startswith("kubepods.slice {'memory.max': '68719476736', 'memory.min': ")
    assert "info protection-node-wide " in out


def test_audit() -> None:
    """The captured node has a Guaranteed pod that is full of memory.min."""
    out = run(ROOT / "examples/library/audit.py", ROOT / "examples/memory-qos.tar.gz")
    assert "warning min-equals-max /kubepods.slice/kubepods-pod5f0c9a1e" in out


def test_victim(folder: Path) -> None:
    """Each fire has its clauses and its victim."""
    (folder / "oom.yaml").write_text(
        'apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: "1 > 0"\n'
    )
    out = run(ROOT / "examples/library/victim.py", folder / "oom.yaml", STORM)
    assert out.startswith("at 0.0 s, as 1 > 0\nkills ")


def test_the_page(folder: Path) -> None:
    """The programs of the page run one after the other, on captures in place of this machine."""
    text = (ROOT / "docs" / "library.md").read_text(encoding="utf-8")
    blocks = re.findall(r"^( *)```python\n(.*?)^ *```", text, re.DOTALL | re.MULTILINE)
    assert len(blocks) >= 8
    program = "".join(
        re.sub(f"^{indent}", "", block, flags=re.MULTILINE) for indent, block in blocks
    )
    program = re.sub(r'(read_validation_input|read_boots)\("/"\)', r'\1("node")', program)
    program = program.replace("read_cgroups()", 'read_cgroups(root="tree")')
    (folder / "program.py").write_text(program)
    assert run(folder / "program.py", folder=folder).endswith("no-fire\n")


def test_fields_of_the_page() -> None:
    """Each field that a table of records names is one."""
    text = (ROOT / "docs" / "library.md").read_text(encoding="utf-8")
    records = {name: getattr(door, name) for door in DOORS for name in door.__all__}
    rows = re.findall(r"^\| `([A-Z]\w+)` \| (.*) \|$", text, re.MULTILINE)
    assert len(rows) > 20
    for name, fields in rows:
        of_the_record = re.split(", each with |: |; a victim has", fields)[0]
        for field in re.findall(r"`([a-z]\w+)[`(]", of_the_record):
            assert hasattr(records[name], field), (name, field)


@pytest.mark.parametrize("door", DOORS, ids=lambda door: door.__name__)
def test_docstrings(door: Any) -> None:
    """Each example gives what it says, with nothing but the door's names."""
    names = {name: getattr(door, name) for name in door.__all__}
    finder, runner = doctest.DocTestFinder(), doctest.DocTestRunner()
    tests = finder.find(door, globs=dict(names))
    for name, item in names.items():
        tests += finder.find(item, name, globs=dict(names))

    results = [runner.run(test) for test in tests if test.examples]

    assert results
    assert not any(result.failed for result in results)


TEXT: Any = "/"
BYTES: Any = b"1-2 : Kernel code"
START = ValidationInput(machine=Machine((), 0), checkpoint=None, kernel_image=None, config=None)
CALLS: list[Callable[[], object]] = [
    lambda: memory_manager.validate_checkpoint(TEXT),
    lambda: memory_manager.advise(TEXT, TEXT),
    lambda: memory_manager.advise(START, TEXT),
    lambda: memory_manager.rebaseline(TEXT),
    lambda: memory_manager.parse_iomem(BYTES),
    lambda: memory_manager.explain_log(BYTES, None),
    lambda: evolve(START, machine=TEXT),
    lambda: evolve(START, checkpoint=TEXT),
    lambda: evolve(START, config=TEXT),
    lambda: evolve(START, minor_version=TEXT),
    lambda: kubelet.parse_kubelet(BYTES),
    lambda: memory_qos.plan_cgroups(TEXT),
    lambda: memory_qos.audit_cgroups(TEXT),
    lambda: memory_qos.audit_cgroups(CgroupTree(), TEXT),
    lambda: memory_qos.effective_protection(TEXT),
    lambda: oom.select_victim_in_tree(TEXT, {}),
    lambda: oom.select_victim_in_tree(oom.parse_config(), TEXT),
    lambda: list(oom.replay(TEXT, [])),
    lambda: oom.find_killable(TEXT, []),
    lambda: adapters.read_cgroups(BYTES),
]


def test_arguments_of_another_type() -> None:
    """They are refused at once, with the name of the argument."""
    for call in CALLS:
        with pytest.raises(TypeError, match=r" is of type \w+; expected | must be "):
            call()


def test_copies_of_a_tree_are_compared(tmp_path: Path) -> None:
    """The inodes of copies are their own: nothing was made anew, and what was counted counts."""
    before, after = (
        read_cgroups(root=capture(tmp_path, "high-systemd", time))
        for time in ("t1-over-high", "t2-throttled")
    )

    deltas = memory_qos.measure_events(before, after)

    assert {delta.state for delta in deltas.values()} == {CgroupState.SAME}
    codes = {finding.code for finding in memory_qos.audit_cgroups(after, before=before).findings}
    assert FindingCode.THROTTLED in codes
