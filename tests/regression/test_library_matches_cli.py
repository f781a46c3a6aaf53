"""The library and the CLI give the same verdict and advice for every example and regression case.

The command lines come from the cases and the guides; conftest.py covers the regression tests that
have no case.json. A command or an option without a counterpart in tests/support/library_calls.py
fails these tests.
"""

import ast
import json
import os
import re
import shlex
import shutil
import subprocess
from importlib import import_module
from pathlib import Path

import pytest
from attrs import evolve

from memqos import ValidationInput, parse_iomem, parse_kubelet, validate_checkpoint
from memqos.adapters import read_validation_input
from memqos.memory_manager import advise, evaluate, forecast_reboot, rebaseline
from memqos.results import MissingInput, MissingInputError
from memqos_cli.main import cli
from tests.support import library_calls
from tests.support.examples import EXAMPLES, commands
from tests.support.parity import WITHOUT_VERDICT, assert_contains, compare
from tests.support.program import memqos
from tests.support.screens import PAGES, ROOT, check_screens, code_blocks


STATE = "var/lib/kubelet/memory_manager_state"
NODES = sorted(path.parents[3] for path in EXAMPLES.glob(f"**/{STATE}"))
CASES = sorted(path.parent for path in ROOT.glob("tests/data/reports/**/case.json"))
#: The commands to run on each kind of file in examples/.
EXAMPLE_COMMANDS = {
    "validate-checkpoint --root": NODES,
    "rebaseline-checkpoint --root": NODES,
    "forecast-reboot --root": NODES,
    "audit-cgroups --root": sorted(EXAMPLES.rglob("*.tar.gz")),
    "replay-oom": sorted(EXAMPLES.rglob("*.jsonl.gz")),
}


@pytest.fixture
def examples(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Work in a directory that has a copy of examples/, and return that copy."""
    monkeypatch.chdir(tmp_path)
    return shutil.copytree(EXAMPLES, tmp_path / "examples")


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_regression_case_gets_the_same_answer(case: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(case)
    for step in json.loads(Path("case.json").read_bytes())["steps"]:
        compare(step["run"], Path(step["stdin"]).read_bytes() if "stdin" in step else b"")


@pytest.mark.usefixtures("examples")
@pytest.mark.parametrize(
    "page", [page for page in PAGES if code_blocks(page, "console")], ids=lambda page: page.name
)
def test_documented_commands_get_the_same_answer(page: Path) -> None:
    def run(line: str) -> None:
        program, *arguments = shlex.split(line)
        if program == "cd":
            os.chdir(arguments[0])
        elif program == "memqos" and ">" in arguments:
            Path(arguments[-1]).write_text(compare(arguments[:-2]).out)
        elif program == "memqos":
            assert compare(arguments).code != 3
        elif program != "kubectl":  # tests/cluster runs the plugin
            subprocess.run(["sh", "-c", line], check=True)

    check_screens(page, run)


def test_demo_gets_the_same_answers(examples: Path) -> None:
    os.chdir(examples)
    for arguments in commands(Path("demo.sh").read_text()):
        assert compare(arguments).code != 3


@pytest.mark.parametrize("command", EXAMPLE_COMMANDS)
def test_example_files_get_the_same_answer(command: str) -> None:
    exit_codes = {
        compare([*command.split(), str(path)]).code for path in EXAMPLE_COMMANDS[command]
    }
    assert exit_codes & {0, 1}


@pytest.mark.parametrize("node", NODES, ids=lambda node: node.name)
def test_node_built_from_plain_data_gets_the_same_answer(node: Path) -> None:
    inputs = ValidationInput(
        machine=read_validation_input(node).machine,
        checkpoint=(node / STATE).read_bytes(),
        kernel_image=parse_iomem((node / "proc/iomem").read_text()),
        config=(node / "var/lib/kubelet/config.yaml").read_text(),
    )
    result = validate_checkpoint(inputs)
    expected = {
        "reason": result.reason,
        "next": {"explanation": advise(inputs, result).explanation},
    }
    assert_contains(memqos("validate-checkpoint", "--root", node, "-o", "json").json, expected)


@pytest.mark.parametrize(
    ("line", "exit_code"),
    [
        ("validate-checkpoint --root fleet/empty", 3),
        ("validate-checkpoint --root fleet/empty --first-start", 0),
        ("forecast-reboot --root fleet/empty", 3),
        ("report-drift fleet", 3),
        ("rebaseline-checkpoint --root no-iomem --drift-tolerance auto", 3),
        ("plan-cgroups service.yaml", 3),
        ("compare-policies -f service.yaml", 3),
        ("list-killable -f service.yaml", 3),
    ],
)
def test_missing_input_gets_the_same_answer(
    line: str, exit_code: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    node = EXAMPLES / "worker-1/rebooted"
    shutil.copytree(node, "fleet/empty", ignore=shutil.ignore_patterns("*_state", "config.yaml"))
    shutil.copytree(node, "no-iomem", ignore=shutil.ignore_patterns("iomem"))
    Path("service.yaml").write_text("apiVersion: v1\nkind: Service\nmetadata: {name: web}\n")

    assert compare(line.split()).code == exit_code


def test_ignore_rule_gets_the_same_answer(examples: Path) -> None:
    os.chdir(examples / "ci")
    line = "plan-cgroups pods.yaml --kubelet-config kubelet-next.yaml --fail-on min-equals-max"
    assert compare(line.split()).code == 1
    Path(".memqos.yaml").write_text("ignore: [{code: min-equals-max, reason: no page cache}]")
    assert compare(line.split()).code == 0


def test_partial_configuration_gets_no_verdict_from_library_or_cli() -> None:
    node = ROOT / "examples/nodes/drifted"
    flags = "--kube-reserved=memory=1Gi"
    inputs = evolve(read_validation_input(node), config=parse_kubelet(flags))

    result = memqos(
        "validate-checkpoint", "--root", node, "--kubelet-config", "-", stdin=flags.encode()
    )
    assert result.code == 3
    assert "--kubelet-config" in result.err
    with pytest.raises(MissingInputError) as raised:
        validate_checkpoint(inputs)
    assert raised.value.needs is MissingInput.COMPLETE_KUBELET_CONFIG
    assert "--" not in str(raised.value)
    with pytest.raises(MissingInputError):
        advise(inputs, evaluate(inputs))
    with pytest.raises(MissingInputError):
        rebaseline(inputs)
    with pytest.raises(MissingInputError):
        forecast_reboot(inputs, ())


def test_every_command_with_a_verdict_has_a_library_counterpart() -> None:
    names = set(cli.list_commands(cli.make_context("memqos", ["version"])))
    assert names - WITHOUT_VERDICT == library_calls.COMMANDS.keys()


def test_counterparts_import_only_the_public_api_and_adapters() -> None:
    """The exceptions are the parsers for option values: durations and kubelet flags."""
    source = Path(library_calls.__file__).read_text()
    assert "memqos_cli" not in source
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and re.match(
            r"memqos\.(?!adapters|formats\.duration|kubelet\.flags)", node.module or ""
        ):
            public_names = import_module(str(node.module)).__all__
            assert {alias.name for alias in node.names} <= set(public_names)
