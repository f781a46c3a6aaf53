"""memqos rebaseline-checkpoint, as a user runs it."""

import errno
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v2, encode_v3
from memqos.memory_manager.checkpoint.loader import Format, LoadedCheckpoint, load
from memqos.memory_manager.config import GATE
from tests.cli.commands.test_validate_checkpoint import kubelet_config, machine_info
from tests.support.program import memqos, run_program
from tests.support.vectors import Case, content, vectors


EXAMPLES = Path(__file__).parents[3] / "examples" / "nodes"
STATE = "var/lib/kubelet/memory_manager_state"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Return a copy of the drifted example node."""
    return Path(shutil.copytree(EXAMPLES / "drifted", tmp_path / "host"))


def tolerated() -> list[Case]:
    """Return the vectors that kubelet tolerates."""
    return [case for case in vectors("validate") if case["expect"]["verdict"] == "tolerated"]


def decoded(case: Case) -> dict[str, Any]:
    """Return the content of a case's checkpoint."""
    document: dict[str, Any] = case["checkpoint"]
    if "text" in document:
        document = json.loads(document["text"])
    return json.loads(document["data"]) if "data" in document else document


def inputs(case: Case, folder: Path, *, tolerance: bool) -> list[str]:
    """Write what a case describes as files, and return the options that name them."""
    config = kubelet_config(case)
    if not tolerance:
        config["featureGates"] = dict(case["gates"]) | {GATE: False}
        del config["memoryManagerPolicyOptions"]
    options = ["--kubelet-version", "1.39"]
    for option, text in (
        ("--kubelet-config", json.dumps(config)),
        ("--machine-info", json.dumps(machine_info(case))),
        ("--iomem", case.get("iomem") or ""),
    ):
        path = folder / option.strip("-")
        path.write_text(text, encoding="utf-8")
        options += [option, str(path)]
    return options


@pytest.mark.parametrize("format_", ["v1", "v2", "v3"])
@pytest.mark.parametrize("case", tolerated(), ids=lambda case: str(case["name"]))
def test_every_tolerated_vector_as_a_file(case: Case, format_: str, tmp_path: Path) -> None:
    """The file is, byte for byte, what kubelet writes of state_after."""
    encode = {"v1": encode_v1, "v2": encode_v2, "v3": encode_v3}[format_]
    document = decoded(case)
    before, after = (
        encode(content(document | {"machineState": state}))
        for state in (document["machineState"], case["expect"]["state_after"])
    )
    path = tmp_path / "memory_manager_state"
    path.write_text(before, encoding="utf-8")
    command = ["rebaseline-checkpoint", str(path), "--write", "--force", "-o", "json"]

    first = memqos(*command, *inputs(case, tmp_path, tolerance=True))

    assert (first.code, first.json["written"]) == (0, True), first
    assert path.read_text(encoding="utf-8") == after
    assert Path(first.json["backup"]).read_text(encoding="utf-8") == before
    assert first.json["checkpoint"]["format"] == format_
    exact = inputs(case, tmp_path, tolerance=False)
    check = memqos("validate-checkpoint", str(path), "-o", "json", *exact).json
    assert (check["verdict"], check["reason"]) == ("exact", "equal")
    second = memqos(*command, *inputs(case, tmp_path, tolerance=True))
    assert (second.code, second.json["written"]) == (0, False)
    assert path.read_text(encoding="utf-8") == after


def test_dry_by_default(root: Path) -> None:
    """Without --write the diff is printed, and no byte changes."""
    before = (root / STATE).read_bytes()
    answer = memqos("rebaseline-checkpoint", "--root", root, "-o", "wide")
    assert answer.code == 0
    assert "$.machineState.0.memoryMap.memory.total         1055453184   1016893440" in answer.out
    assert re.findall(r"\$\S+", answer.out) == [
        f"$.machineState.{node}.memoryMap.memory.{name}"
        for node in (0, 1)
        for name in ("total", "allocatable", "free")
    ]
    assert (root / STATE).read_bytes() == before
    names = sorted(entry.name for entry in (root / STATE).parent.iterdir())
    assert names == ["config.yaml", "memory_manager_state"]


@pytest.mark.parametrize(
    ("options", "says"),
    [
        (["--drift-tolerance", "36Mi"], "The verdict is rejected (drift_exceeds_bound)"),
        (["--memory-manager-policy", "None"], "The verdict is error"),
    ],
)
def test_refuses_without_tolerance(root: Path, options: list[str], says: str) -> None:
    """A verdict other than tolerated is refused with 1, and nothing is written."""
    before = (root / STATE).read_bytes()
    answer = memqos("rebaseline-checkpoint", "--root", root, "--write", "--force", *options)
    assert answer.code == 1
    assert says in answer.out
    assert (root / STATE).read_bytes() == before


@pytest.mark.parametrize("command", ["validate-checkpoint", "rebaseline-checkpoint"])
def test_not_known(command: str, root: Path) -> None:
    """Without the addresses of the kernel image there is no answer, as for validate-checkpoint."""
    (root / "proc/iomem").write_text("00000000-00000000 : Kernel code\n")
    answer = memqos(command, "--root", root, "--drift-tolerance", "auto")
    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert "which is unknown: " in answer.err


def test_an_archive_is_changed_elsewhere(root: Path, tmp_path: Path) -> None:
    """Nothing in an archive can be replaced; both runs say what to do instead."""
    archive = shutil.make_archive(str(tmp_path / "node"), "tar", root)
    for options, code in (([], 0), (["--write"], 2)):
        answer = memqos("rebaseline-checkpoint", "--root", archive, *options)
        assert answer.code == code
        assert "on the node, or on the unpacked files" in answer.out + answer.err


def test_refuses_beside_a_running_kubelet(root: Path) -> None:
    """A kubelet in the host's process list is named, --force goes on."""
    (root / "proc" / "4711").mkdir()
    (root / "proc" / "4711" / "comm").write_text("kubelet\n", encoding="utf-8")
    (root / "proc" / "4711" / "cmdline").write_text("kubelet\0", encoding="utf-8")
    answer = memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert answer.code == 1
    assert "proc/4711: a kubelet is running" in " ".join(answer.out.split())
    assert memqos("rebaseline-checkpoint", "--root", root, "--write", "--force").code == 0


def test_writes_when_processes_show_no_kubelet(root: Path) -> None:
    """With a process list that has no kubelet, --write needs no --force."""
    (root / "proc" / "1").mkdir()
    (root / "proc" / "1" / "comm").write_text("systemd\n", encoding="utf-8")
    (root / "proc" / "1" / "cmdline").write_text("/sbin/init\0", encoding="utf-8")
    answer = memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert (answer.code, answer.out.split()[1]) == (0, "re-baselined")


def test_removes_what_a_killed_run_left(root: Path) -> None:
    """A temporary file of an earlier run is gone after the next, even when there is no work."""
    stray = root / "var/lib/kubelet/.memory_manager_state.memqos"
    stray.write_text("half", encoding="utf-8")
    memqos("rebaseline-checkpoint", "--root", root, "--write", "--force")
    assert not stray.exists()
    stray.write_text("half", encoding="utf-8")
    memqos("rebaseline-checkpoint", "--root", root, "--write", "--force")
    assert not stray.exists()


def test_no_work_needs_no_right_to_write(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An exact checkpoint is 0 on a read-only file system too, even with something left there."""
    command = ["rebaseline-checkpoint", "--root", str(root), "--write", "--force"]
    assert memqos(*command).code == 0

    def refuse(*_args: object, **_options: object) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr(os, "unlink", refuse)
    answer = memqos(*command)
    assert (answer.code, answer.out.split(".")[0], answer.err) == (
        0,
        "OK: nothing to re-baseline",
        "",
    )
    (root / "var/lib/kubelet/.memory_manager_state.memqos").touch()
    answer = memqos(*command)
    assert (answer.code, answer.out.split(".")[0]) == (0, "OK: nothing to re-baseline")
    assert "cannot remove a temporary file of an earlier run" in answer.err
    assert "Read-only file system" in answer.err


def test_kubelet_does_not_start_with_an_exact_checkpoint(root: Path) -> None:
    """More is reserved than the node has: there is nothing to write, and that does not help."""
    config = "kind: KubeletConfiguration\nsystemReserved: {memory: 64Gi}\n"
    (root / "var/lib/kubelet/config.yaml").write_text(config)
    (root / STATE).write_text('{"policyName":"None","machineState":{},"checksum":0}')

    answer = memqos("rebaseline-checkpoint", "--root", root)

    assert answer.code == 0
    assert answer.out.startswith("OK: nothing to re-baseline, but another check fails.")
    assert "error[reservation-exceeds-capacity]" in answer.out


def test_json_says_why_it_was_not_written(root: Path) -> None:
    """A refusal that has no field is a line on standard error."""
    (root / "var/lib/kubelet/pods").mkdir()
    answer = memqos("rebaseline-checkpoint", "--root", root, "--write", "-o", "json")
    assert (answer.code, answer.json["written"], answer.json["verdict"]) == (1, False, "tolerated")
    assert answer.err.startswith("memqos: refused: ")
    assert "cannot see whether a kubelet is running" in answer.err


def test_the_message_names_the_directory_of_backups(root: Path) -> None:
    """One line, on what is missing and not on the checkpoint."""
    options = ["--write", "--force", "--backup-dir", str(root / "nowhere")]
    answer = memqos("rebaseline-checkpoint", "--root", root, *options)
    assert (answer.code, answer.out) == (3, "")
    assert answer.err == f"memqos: {root}/nowhere: No such file or directory\n"


def test_usage(root: Path) -> None:
    """Standard input cannot be replaced, and two backup options cannot be used together."""
    for options in (["-", "--write"], ["--no-backup", "--backup-dir", "x"]):
        answer = memqos("rebaseline-checkpoint", "--root", root, *options)
        assert answer.code == 2
        assert answer.err.count("\n") == 1


def test_v3_file_on_an_older_kubelet(root: Path) -> None:
    """1.36 reads the copy of a v3 file; the re-baselined file is v3 again, for both releases."""
    config = (root / "var/lib/kubelet/config.yaml").read_text(encoding="utf-8")
    config = config.replace("featureGates:\n  MemoryManagerDriftTolerance: true\n", "")
    (root / "var/lib/kubelet/config.yaml").write_text(config, encoding="utf-8")
    options = ["--root", str(root), "--kubelet-version", "1.36", "--drift-tolerance", "auto"]
    answer = memqos("rebaseline-checkpoint", *options, "--write", "--force")
    assert answer.code == 0, answer
    data = (root / STATE).read_bytes()
    for minor, format_ in ((38, Format.V3), (36, Format.V1), (35, Format.V1)):
        loaded = load(data, minor_version=minor)
        assert isinstance(loaded, LoadedCheckpoint)
        assert loaded.format is format_
    check = memqos("validate-checkpoint", "--root", root, "--kubelet-version", "1.36")
    assert check.out.endswith("exact\n")


def test_v3_file_whose_copy_contradicts(root: Path) -> None:
    """Where an older kubelet reads something else than the data, nothing is written."""
    document = json.loads((root / STATE).read_bytes())
    loaded = load((root / STATE).read_bytes(), minor_version=38)
    assert isinstance(loaded, LoadedCheckpoint)
    other = json.loads(encode_v1(loaded.content._replace(entries={})))
    for node in other["machineState"].values():
        node["numberOfAssignments"] = 0
    v1 = load(json.dumps({**other, "checksum": 0}).encode(), minor_version=36)
    assert isinstance(v1, LoadedCheckpoint)
    copy = json.loads(encode_v1(v1.content))
    copy.pop("entries", None)
    document.pop("entries", None)
    (root / STATE).write_text(json.dumps({**document, **copy}), encoding="utf-8")
    options = ["--kubelet-version", "1.36", "--drift-tolerance", "auto"]
    (root / "var/lib/kubelet/config.yaml").unlink()
    answer = memqos("rebaseline-checkpoint", "--root", root, *options, "--write", "--force")
    assert answer.code == 1
    assert "contradicts" in answer.out or "The verdict is" in answer.out


def test_an_answer_that_is_lost(root: Path) -> None:
    """Where the answer cannot be written, the user still learns that the file was."""
    before = (root / STATE).read_bytes()
    with Path("/dev/full").open("wb") as full:
        done = run_program(
            *("rebaseline-checkpoint", "--root", root, "--write", "--force"),
            stdout=full,
            stderr=subprocess.PIPE,
            capture_output=False,
        )
    assert done.returncode == 3
    assert (root / STATE).read_bytes() != before
    assert f"{root / STATE} is re-baselined" in done.stderr
