"""The library and validate-checkpoint give the same verdict and advice for the same input."""

import json
import re
import shutil
from pathlib import Path

import pytest
from attrs import evolve

from memqos import (
    ValidationInput,
    ValidationResult,
    parse_iomem,
    parse_kubelet,
    validate_checkpoint,
)
from memqos.adapters import read_validation_input
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.checkpoint_reader import read_node_inputs
from memqos.errors import MemqosError
from memqos.memory_manager import (
    Remedy,
    advise,
    evaluate,
    explain_log,
    forecast_reboot,
    rebaseline,
)
from memqos.results import MissingInput, MissingInputError
from tests.support.program import memqos


ROOT = Path(__file__).parents[2]
STATE = "var/lib/kubelet/memory_manager_state"
EXAMPLES = sorted(path.parents[3] for path in ROOT.glob(f"examples/**/{STATE}"))
CASES = [
    pytest.param(case.parent, step["run"][1:], step.get("stdin"), id=f"{case.parent.name}-{index}")
    for case in sorted(ROOT.glob("tests/data/reports/*/*/case.json"))
    for index, step in enumerate(json.loads(case.read_bytes())["steps"])
    if step["run"][0] == "validate-checkpoint"
]


def assert_cli_agrees(arguments: list[str], result: ValidationResult, remedy: Remedy) -> None:
    answer = memqos("validate-checkpoint", *arguments, "-o", "json")
    document = answer.json
    assert answer.code == (0 if result.starts else 1)
    assert (document["verdict"], document["reason"]) == (result.verdict, result.reason)
    assert document["next"]["action"] == remedy.action
    assert document["next"]["explanation"] == remedy.explanation
    assert (document["next"]["kubeletConfiguration"] or {}) == remedy.fields


def call_library(arguments: list[str]) -> tuple[ValidationResult, Remedy]:
    """Translate command-line arguments into library calls."""
    if not arguments[0].startswith("-"):
        arguments = ["checkpoint", *arguments]
    options = dict(zip(arguments[::2], arguments[1::2], strict=True))
    config = options.get("--kubelet-config")
    node = read_node_inputs(
        open_host(options.get("--root", "/")),
        checkpoint=options.get("checkpoint"),
        kubelet_config=[config] if config else [],
        machine_info=options.get("--machine-info"),
        iomem=options.get("--iomem"),
        drift_tolerance=options.get("--drift-tolerance"),
    )
    if node.validation is None:
        diagnosis = explain_log(node.log or "", node.image)
        return diagnosis.decision, diagnosis.advice
    result = validate_checkpoint(node.validation)
    return result, advise(node.validation, result)


@pytest.mark.parametrize("node", EXAMPLES, ids=lambda node: node.name)
def test_example_built_from_plain_data_matches_the_cli(node: Path) -> None:
    inputs = ValidationInput(
        machine=read_validation_input(node).machine,
        checkpoint=(node / STATE).read_bytes(),
        kernel_image=parse_iomem((node / "proc/iomem").read_text()),
        config=parse_kubelet((node / "var/lib/kubelet/config.yaml").read_text()),
    )
    result = validate_checkpoint(inputs)
    assert_cli_agrees(["--root", str(node)], result, advise(inputs, result))


@pytest.mark.parametrize(("directory", "arguments", "stdin"), CASES)
def test_regression_case_matches_the_cli(
    directory: Path, arguments: list[str], stdin: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    arguments = [stdin if argument == "-" else argument for argument in arguments]
    answer = memqos("validate-checkpoint", *arguments)
    if answer.code != 3:
        assert_cli_agrees(arguments, *call_library(arguments))
        return
    with pytest.raises(MemqosError) as raised:
        call_library(arguments)
    assert re.sub(r"\s", "", str(raised.value)) in re.sub(r"\s", "", answer.err)


def test_partial_configuration_gets_no_verdict_from_library_or_cli() -> None:
    node = ROOT / "examples/nodes/drifted"
    flags = "--kube-reserved=memory=1Gi"
    inputs = evolve(read_validation_input(node), config=parse_kubelet(flags))

    answer = memqos(
        "validate-checkpoint", "--root", node, "--kubelet-config", "-", stdin=flags.encode()
    )
    assert answer.code == 3
    assert "--kubelet-config" in answer.err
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


def test_node_without_checkpoint_or_configuration_needs_first_start(tmp_path: Path) -> None:
    node = tmp_path / "node"
    ignore = shutil.ignore_patterns("memory_manager_state", "config.yaml")
    shutil.copytree(ROOT / "examples/kep-6232", node, ignore=ignore)
    inputs = read_validation_input(node)

    assert memqos("validate-checkpoint", "--root", node).code == 3
    with pytest.raises(MissingInputError, match="no checkpoint and no kubelet configuration"):
        validate_checkpoint(inputs)
    result = validate_checkpoint(inputs, first_start=True)
    assert result.starts
    assert_cli_agrees(["--root", str(node), "--first-start"], result, advise(inputs, result))
