"""Check that no failing example or case becomes OK because memqos cannot use one of its inputs."""

import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest

from memqos_cli.main import cli
from memqos_cli.options.report import ReportCommand
from tests.regression.test_cases import CASES
from tests.support.examples import EXAMPLES
from tests.support.permissions import unreadable
from tests.support.program import CommandResult, memqos


FAILING_EXAMPLES = (
    "audit-cgroups rolled-back.tar.gz --rollback",
    "audit-cgroups after.tar.gz -f pods.json --kubelet-config kubelet.yaml --fail-on info",
    "measure-events --before before.tar.gz --after after.tar.gz -f pods.json",
    "plan-cgroups pods.json --kubelet-config kubelet.yaml --fail-on info",
    "validate-checkpoint --root rebooted",
    "validate-checkpoint --root rebooted --kubelet-config kubelet.yaml",
    "forecast-reboot rebooted",
)
MALFORMED = (b"\x00\xff\xfe not a supported input \x01", b'{"kind": "Pod", "items": [{"meta')


def failing_commands() -> Iterator[Any]:
    """Yield the directory and the arguments of each check that fails."""
    for line in FAILING_EXAMPLES:
        yield pytest.param(EXAMPLES / "worker-1", shlex.split(line), id=line)
    for case in sorted(CASES.glob("*/*/case.json")):
        content = json.loads(case.read_text(encoding="utf-8"))
        for step in () if content.get("renders") else content["steps"]:
            command = cli.get_command(click.Context(cli), step["run"][0])
            is_check = isinstance(command, ReportCommand) and "stdin" not in step
            if is_check and step.get("exit") == [1]:
                yield pytest.param(case.parent, step["run"], id=case.parent.name)
                break  # The other steps of a case read the same files.


COMMANDS = pytest.mark.parametrize(("directory", "arguments"), list(failing_commands()))


def check(arguments: list[str]) -> CommandResult:
    """Run a check, and require a valid report whose status matches the exit code."""
    result = memqos(*arguments, "-o", "json")
    assert "internal error" not in result.err
    if result.code != 2:
        assert result.json["status"] == {0: "OK", 1: "FAIL", 3: "UNKNOWN"}[result.code]
    return result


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


@COMMANDS
def test_omitted_input_is_ok_only_with_a_skipped_check(
    directory: Path, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    complete = check(arguments)
    assert complete.code == 1
    for index, option in enumerate(arguments[:-1]):
        # Without --root, a command reads this machine. --diff asks a different question.
        if (
            option[0] == "-"
            and option not in ("--root", "--diff")
            and Path(arguments[index + 1]).exists()
        ):
            result = check([*arguments[:index], *arguments[index + 2 :]])
            if result.code == 0:
                known = complete.json["skippedChecks"]
                assert any(item not in known for item in result.json["skippedChecks"]), option
