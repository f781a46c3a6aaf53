"""Check that no failing example or case becomes OK because memqos cannot use one of its inputs."""

import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest

from memqos_cli.main import cli
from memqos_cli.options.report import ReportCommand
from tests.support.commands.cases import case_directories, load_case
from tests.support.commands.permissions import unreadable
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.inputs.archives import extract_archive


FAILING_EXAMPLES = (
    "audit-cgroups rolled-back.tar.gz --rollback",
    "audit-cgroups after.tar.gz -f pods.json --kubelet-config kubelet.yaml --fail-on info",
    "measure-events --before before.tar.gz --after after.tar.gz -f pods.json",
    "plan-cgroups pods.json --kubelet-config kubelet.yaml --fail-on info",
    "validate-checkpoint --root rebooted",
    "validate-checkpoint --root rebooted --kubelet-config kubelet.yaml",
)
MALFORMED = (b"\x00\xff\xfe not a supported input \x01", b'{"kind": "Pod", "items": [{"meta')

STALLED = "sys/fs/cgroup/kubepods/burstable/podca8a*/7ed9*"


def stalled_files(root: str, names: str) -> list[str]:
    """Return the patterns for memory files of the container that stalls in the examples."""
    return [f"{root}/{STALLED}/memory.{name}" for name in names.split()]


# Failing commands, each with the files inside its snapshots that it reads.
FAILING_SNAPSHOTS = {
    "audit-cgroups after": [
        *stalled_files("after", "current min low high max swap.max oom.group"),
        *stalled_files("after", "pressure events stat"),
    ],
    "doctor after": stalled_files("after", "pressure"),
    "audit-cgroups rolled-back --rollback": stalled_files("rolled-back", "min low high"),
    "measure-events before after": [
        *stalled_files("before", "pressure events events.local"),
        *stalled_files("after", "pressure events events.local"),
    ],
    "plan-cgroups pods.json --root before --diff low-factor.yaml": [
        *stalled_files("before", "current stat"),
        "before/proc/meminfo",
        "before/proc/sys/kernel/osrelease",
    ],
    "validate-checkpoint --root rebooted": [
        "rebooted/var/lib/kubelet/config.yaml",
        "rebooted/sys/devices/system/node/node0/meminfo",
    ],
}


def failing_commands() -> Iterator[Any]:
    """Yield the directory and the arguments of each check that fails."""
    for line in FAILING_EXAMPLES:
        yield pytest.param(EXAMPLES / "worker-1", shlex.split(line), id=line)
    for directory in case_directories():
        case = load_case(directory)
        for step in () if case.renders else case.steps:
            command = cli.get_command(click.Context(cli), step.run[0])
            is_check = isinstance(command, ReportCommand) and not step.stdin
            if is_check and step.exit == 1:
                yield pytest.param(directory, step.run, id=directory.name)
                break  # The other steps of a case read the same files.


COMMANDS = pytest.mark.parametrize(("directory", "arguments"), list(failing_commands()))


def check(arguments: list[str]) -> CommandResult:
    """Run a check, and require a valid report whose status matches the exit code."""
    result = memqos(*arguments, "-o", "json")
    assert "internal error" not in result.err
    if result.code != 2:
        assert result.json["status"] == {0: "OK", 1: "FAIL", 3: "UNKNOWN"}[result.code]
    return result


def skips_more(result: CommandResult, complete: CommandResult) -> bool:
    """Return whether a result lists a skipped check that the one with all inputs does not."""
    return any(item not in complete.json["skippedChecks"] for item in result.json["skippedChecks"])


@pytest.mark.sweep(keep=8)
@COMMANDS
def test_unreadable_forbidden_or_malformed_input_is_never_ok(
    directory: Path, arguments: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(shutil.copytree(directory, tmp_path / "case"))
    for path in (Path(name).absolute() for name in arguments[1:] if Path(name).exists()):
        if path == Path.cwd():  # It cannot be replaced, and holds the other inputs.
            continue
        with unreadable(path):
            assert check(arguments).code != 0, f"{path.name} is forbidden"
        original = path.rename(tmp_path / "original")
        assert check(arguments).code != 0, f"{path.name} is missing"
        for content in MALFORMED:
            path.write_bytes(content)
            assert check(arguments).code != 0, f"{path.name} holds {content!r}"
        path.unlink()
        original.rename(path)


@pytest.mark.sweep
@pytest.mark.parametrize(("line", "patterns"), FAILING_SNAPSHOTS.items(), ids=FAILING_SNAPSHOTS)
def test_file_in_a_snapshot_is_never_ok_if_damaged_and_is_reported_if_missing(
    line: str, patterns: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(shutil.copytree(EXAMPLES / "worker-1", tmp_path / "case"))
    arguments = shlex.split(line)
    for name in {"before", "after", "rolled-back"}.intersection(arguments):
        extract_archive(f"{name}.tar.gz", name)
    complete = check(arguments)
    assert complete.code == 1
    for pattern in patterns:
        (path,) = Path.cwd().glob(pattern)
        original = path.read_bytes()
        with unreadable(path):
            assert check(arguments).code != 0, f"{pattern} is forbidden"
        for content in (b"", MALFORMED[0]):
            path.write_bytes(content)
            assert check(arguments).code != 0, f"{pattern} holds {content!r}"
        path.unlink()
        result = check(arguments)
        assert result.code == 3 or skips_more(result, complete), f"{pattern} is missing"
        path.write_bytes(original)


@pytest.mark.sweep(keep=8)
@COMMANDS
def test_omitted_input_is_ok_only_with_a_skipped_check(
    directory: Path, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    complete = check(arguments)
    assert complete.code == 1
    if directory.name in (
        "asked-for-directory-undoes-the-edit",
        "drafted-cpu-option-is-not-installed",
        "drop-in-empties-evictionhard",
        "gate-needs-a-gate-that-is-off",
        "node-flags-dropped",
        "null-thresholds-in-a-main-file",
        "preview-drops-the-passed-drop-ins",
        "preview-ignores-the-cpus-of-the-node",
        "second-configz-in-a-startup-check",
        "talos-1-15-bad-resources",
        "talos-patch-appends-lists",
        "talos-patch-deletes-a-kubelet-section",
        "talos-role-in-a-patch",
    ):
        return  # Without one of the files, the command checks another, valid configuration.
    if directory.name in ("events-alone-beside-dmesg", "moved-pod-hides-its-eviction"):
        return  # Without -f, the OK is only about the log, which its first line says.
    for index, option in enumerate(arguments[:-1]):
        # Without --root, a command reads this machine. --diff asks a different question.
        if (
            option[0] == "-"
            and option not in ("--root", "--diff")
            and Path(arguments[index + 1]).exists()
        ):
            result = check([*arguments[:index], *arguments[index + 2 :]])
            assert result.code != 0 or skips_more(result, complete), option


def test_victim_is_not_selected_if_a_usage_is_empty_or_missing(tmp_path: Path) -> None:
    extract_archive(EXAMPLES / "worker-1/after.tar.gz", tmp_path)
    (path,) = tmp_path.glob("sys/fs/cgroup/kubepods/burstable/podca8a*/memory.current")
    path.write_text("")

    assert check(["select-victim", str(tmp_path)]).code == 3
    path.unlink()
    assert check(["select-victim", str(tmp_path)]).code == 3


def test_snapshot_of_a_copy_without_cgroup_mounts_can_be_audited(tmp_path: Path) -> None:
    root, snapshot = tmp_path / "node", tmp_path / "node.tar"
    extract_archive(EXAMPLES / "worker-1/after.tar.gz", root)
    (root / "proc/1").mkdir(exist_ok=True)
    (root / "proc/1/mounts").write_text("/dev/root / ext4 rw 0 0\n")

    assert check(["snapshot", str(snapshot), "--root", str(root)]).code == 0
    assert check(["audit-cgroups", str(snapshot)]).code == 1
