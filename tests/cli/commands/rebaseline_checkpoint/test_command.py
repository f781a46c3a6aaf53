"""Tests for memqos rebaseline-checkpoint."""

import errno
import hashlib
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE
from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v2, encode_v3
from memqos.memory_manager.checkpoint.loader import Format, LoadedCheckpoint, load
from tests.support.commands.program import memqos, run_program
from tests.support.docs.snippets import snippet
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.inputs.vectors import Case, content, vectors
from tests.support.memory_manager.checkpoint_command import kubelet_config, machine_info
from tests.support.memory_manager.nodes import HEAD


EXAMPLES = Path(__file__).parents[4] / "examples" / "nodes"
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


def inputs(case: Case, directory: Path, *, tolerance: bool) -> list[str]:
    """Write a vector's input files, and return the options that read them."""
    config = kubelet_config(case)
    if not tolerance:
        config["featureGates"] = dict(case["gates"]) | {DRIFT_TOLERANCE_GATE: False}
        del config["memoryManagerPolicyOptions"]
    options = ["--kubelet-version", NEXT_RELEASE]
    for option, text in (
        ("--kubelet-config", json.dumps(config)),
        ("--machine-info", json.dumps(machine_info(case))),
        ("--iomem", case.get("iomem") or ""),
    ):
        path = directory / option.strip("-")
        path.write_text(text, encoding="utf-8")
        options += [option, str(path)]
    return options


@pytest.mark.parametrize("format_", ["v1", "v2", "v3"])
@pytest.mark.parametrize("case", tolerated(), ids=lambda case: str(case["name"]))
def test_tolerated_vector_is_rewritten_to_the_expected_bytes(
    case: Case, format_: str, tmp_path: Path
) -> None:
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


def test_dry_run_lists_the_changes_and_writes_nothing(root: Path) -> None:
    before = (root / STATE).read_bytes()
    result = memqos("rebaseline-checkpoint", "--root", root, "-o", "wide")
    assert result.code == 0
    assert "$.machineState.0.memoryMap.memory.total         1055453184   1016893440" in result.out
    assert re.findall(r"\$\S+", result.out) == [
        f"$.machineState.{node}.memoryMap.memory.{name}"
        for node in (0, 1)
        for name in ("total", "allocatable", "free")
    ]
    assert (root / STATE).read_bytes() == before
    names = sorted(entry.name for entry in (root / STATE).parent.iterdir())
    assert names == ["config.yaml", "memory_manager_state"]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--drift-tolerance", "36Mi"], "error[drift-exceeds-bound]"),
        (["--memory-manager-policy", "None"], "error[policy-mismatch]"),
    ],
)
def test_checkpoint_that_is_not_tolerated_is_left_unchanged(
    root: Path, options: list[str], message: str
) -> None:
    before = (root / STATE).read_bytes()
    result = memqos("rebaseline-checkpoint", "--root", root, "--write", "--force", *options)
    assert result.code == 1
    assert message in " ".join(result.out.split())
    assert (root / STATE).read_bytes() == before


@pytest.mark.parametrize("command", ["validate-checkpoint", "rebaseline-checkpoint"])
def test_auto_tolerance_without_kernel_addresses_exits_3(command: str, root: Path) -> None:
    (root / "proc/iomem").write_text("00000000-00000000 : Kernel code\n")
    result = memqos(command, "--root", root, "--drift-tolerance", "auto")
    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert "CAP_SYS_ADMIN" in result.err


def test_archive_cannot_be_written(root: Path, tmp_path: Path) -> None:
    archive = shutil.make_archive(str(tmp_path / "node"), "tar", root)
    for options, code in (([], 0), (["--write"], 2)):
        result = memqos("rebaseline-checkpoint", "--root", archive, *options)
        assert result.code == code
        assert "on the node, or on the unpacked files" in " ".join(
            (result.out + result.err).split()
        )


def test_running_kubelet_blocks_the_write_unless_forced(root: Path) -> None:
    (root / "proc" / "4711").mkdir()
    (root / "proc" / "4711" / "comm").write_text("kubelet\n", encoding="utf-8")
    (root / "proc" / "4711" / "cmdline").write_text("kubelet\0", encoding="utf-8")
    result = memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert result.code == 1
    assert "proc/4711: a kubelet is running" in " ".join(result.out.split())
    assert "--force" not in memqos("rebaseline-checkpoint", root, "--write", "-o", "json").out
    assert memqos("rebaseline-checkpoint", "--root", root, "--write", "--force").code == 0


def test_write_needs_no_force_when_kubelet_is_stopped(root: Path) -> None:
    (root / "proc" / "1").mkdir()
    (root / "proc" / "1" / "comm").write_text("systemd\n", encoding="utf-8")
    (root / "proc" / "1" / "cmdline").write_text("/sbin/init\0", encoding="utf-8")
    result = memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert (result.code, result.out.split()[2]) == (0, "updated")


def test_temporary_file_of_a_killed_run_is_removed(root: Path) -> None:
    stray = root / "var/lib/kubelet/.memory_manager_state.memqos"
    stray.write_text("half", encoding="utf-8")
    memqos("rebaseline-checkpoint", "--root", root, "--write", "--force")
    assert not stray.exists()
    stray.write_text("half", encoding="utf-8")
    memqos("rebaseline-checkpoint", "--root", root, "--write", "--force")
    assert not stray.exists()


def test_matching_checkpoint_exits_0_on_a_read_only_file_system(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    command = ["rebaseline-checkpoint", "--root", str(root), "--write", "--force"]
    assert memqos(*command).code == 0

    def refuse(*_args: object, **_options: object) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr(os, "unlink", refuse)
    result = memqos(*command)
    assert (result.code, result.out.split(".")[0], result.err) == (
        0,
        "OK: The sizes in the checkpoint need no update",
        "",
    )
    (root / "var/lib/kubelet/.memory_manager_state.memqos").touch()
    result = memqos(*command)
    assert (result.code, result.out.split(".")[0]) == (
        0,
        "OK: The sizes in the checkpoint need no update",
    )
    assert "cannot remove a temporary file left by an earlier run" in result.err
    assert "Read-only file system" in result.err


def test_excess_reservation_is_reported_when_there_is_nothing_to_write(root: Path) -> None:
    config = HEAD + "systemReserved: {memory: 64Gi}\n"
    (root / "var/lib/kubelet/config.yaml").write_text(config)
    (root / STATE).write_text('{"policyName":"None","machineState":{},"checksum":0}')

    result = memqos("rebaseline-checkpoint", "--root", root)

    assert result.code == 0
    assert result.out.startswith("WARNING: ")
    assert "need no update" in result.out
    assert "warning[reservation-exceeds-capacity]" in result.out


def test_refusal_goes_to_stderr_with_json_output(root: Path) -> None:
    (root / "var/lib/kubelet/pods").mkdir()
    result = memqos("rebaseline-checkpoint", "--root", root, "--write", "-o", "json")
    assert (result.code, result.json["written"], result.json["verdict"]) == (1, False, "tolerated")
    assert result.err.startswith("memqos: the update was refused: ")
    assert "cannot tell whether a kubelet is running" in result.err


def test_missing_backup_directory_is_named(root: Path) -> None:
    options = ["--write", "--force", "--backup-dir", str(root / "nowhere")]
    result = memqos("rebaseline-checkpoint", "--root", root, *options)
    assert (result.code, result.out) == (3, "")
    assert result.err == f"memqos: {root}/nowhere: No such file or directory\n"


def test_conflicting_options_exit_2(root: Path) -> None:
    for options in (["-", "--write"], ["--no-backup", "--backup-dir", "x"]):
        result = memqos("rebaseline-checkpoint", "--root", root, *options)
        assert result.code == 2
        assert result.err.count("\n") == 1


def test_v3_file_stays_readable_for_old_and_new_kubelets(root: Path) -> None:
    config = (root / "var/lib/kubelet/config.yaml").read_text(encoding="utf-8")
    config = config.replace("featureGates:\n  MemoryManagerDriftTolerance: true\n", "")
    (root / "var/lib/kubelet/config.yaml").write_text(config, encoding="utf-8")
    options = ["--root", str(root), "--kubelet-version", "1.36", "--drift-tolerance", "auto"]
    result = memqos("rebaseline-checkpoint", *options, "--write", "--force")
    assert result.code == 0, result
    data = (root / STATE).read_bytes()
    for minor, format_ in ((38, Format.V3), (36, Format.V1), (35, Format.V1)):
        loaded = load(data, minor_version=minor)
        assert isinstance(loaded, LoadedCheckpoint)
        assert loaded.format is format_
    check = memqos("validate-checkpoint", "--root", root, "--kubelet-version", "1.36")
    assert "matches the node exactly" in check.out


def test_v3_file_with_contradictory_legacy_fields_is_refused(root: Path) -> None:
    document = json.loads((root / STATE).read_bytes())
    loaded = load((root / STATE).read_bytes(), minor_version=38)
    assert isinstance(loaded, LoadedCheckpoint)
    other = json.loads(encode_v1(evolve(loaded.content, entries={})))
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
    result = memqos("rebaseline-checkpoint", "--root", root, *options, "--write", "--force")
    assert result.code == 1
    assert "contradict" in result.out or "the verdict is" in result.out


def test_write_is_reported_on_stderr_when_stdout_fails(root: Path) -> None:
    before = (root / STATE).read_bytes()
    with Path("/dev/full").open("wb") as full:
        process = run_program(
            *("rebaseline-checkpoint", "--root", root, "--write", "--force"),
            stdout=full,
            stderr=subprocess.PIPE,
            capture_output=False,
        )
    assert process.returncode == 3
    assert (root / STATE).read_bytes() != before
    assert f"{root / STATE} was updated" in process.stderr


def test_print_unit_uses_the_root_directory_of_kubelet(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("memqos_cli.commands.rebaseline_checkpoint.code_paths", tuple)
    monkeypatch.setattr("sys.argv", ["/usr/local/bin/memqos"])
    (root / "etc/default").mkdir(parents=True)
    (root / "etc/default/kubelet").write_text("KUBELET_EXTRA_ARGS=--root-dir=/data/kubelet\n")

    result = memqos("rebaseline-checkpoint", "--root", root, "--print-unit")

    assert "\nReadWritePaths=/data/kubelet " in result.out


def test_print_unit_refuses_a_hidden_executable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("memqos_cli.commands.rebaseline_checkpoint.code_paths", lambda: ["/home"])

    result = memqos("rebaseline-checkpoint", "--print-unit")

    assert (result.code, result.out) == (3, "")
    assert " ".join(snippet("docs/installation.md", "sudo tar").split()) in result.err


@pytest.mark.parametrize("option", ["--write", "--no-backup", "--drift-tolerance=x", "state.json"])
def test_print_unit_rejects_an_argument_that_it_cannot_use(option: str) -> None:
    assert memqos("rebaseline-checkpoint", "--print-unit", option).code == 2


def test_lost_memory_is_one_error_with_the_loss_the_bound_and_the_steps() -> None:
    result = memqos(
        "rebaseline-checkpoint", Path(__file__).parents[4] / "examples/nodes/lost-dimm"
    )

    assert re.findall(r"error\[(.+)\]", result.out) == ["drift-exceeds-bound"]
    reason = result.out.splitlines()[1]
    assert re.match(r"NUMA node 0 lost 521\.7Mi.* 108Mi\. kubelet will fail", reason)
    assert "kubectl drain" in result.out
    assert result.out.splitlines()[-1].startswith("Found 1 error.")


def test_checkpoint_of_a_real_kubelet_is_repaired_as_in_0_10_0(tmp_path: Path) -> None:
    node = shutil.copytree(EXAMPLES.parent / "worker-1/rebooted", tmp_path / "node")

    result = memqos("rebaseline-checkpoint", "--root", node, "--write")

    assert result.code == 0
    assert hashlib.sha256((node / STATE).read_bytes()).hexdigest() == (
        "7046eb27916bf00d2a7493d3afc113fec68880d2944f714265338ca099833931"
    )
