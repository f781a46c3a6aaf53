"""The library and the CLI agree on the Memory QoS inputs of the examples and regression cases."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.cgroups import AUDIT_FILES, read_cgroups, read_facts
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.errors import InputError
from memqos.manifests import NodeFacts
from memqos.memory_qos import Finding, audit_cgroups, plan_cgroups
from memqos_cli.output.results import advice_fields
from tests.support.program import memqos


ROOT = Path(__file__).parents[2]
FILE_OPTIONS = ("-f", "--kubelet-config")


def inputs_of(command: str, *examples: str) -> list[Any]:
    """Return the distinct inputs of a command. Only adapters read directories of manifests."""
    runs = [(ROOT / "examples", example.split()) for example in examples]
    for case in sorted(ROOT.glob("tests/data/reports/*/*/case.json")):
        steps = json.loads(case.read_text())["steps"]
        runs += [(case.parent, step["run"]) for step in steps if step["run"][0] == command]
    inputs = {}
    for directory, words in runs:
        names = (*FILE_OPTIONS, "--root", "--kubelet-version")
        options = {name: words[words.index(name) + 1] for name in names if name in words}
        if all((directory / options[name]).is_file() for name in FILE_OPTIONS if name in options):
            inputs["-".join([directory.name, *options.values()])] = (directory, options)
    return [pytest.param(*values, id=name) for name, values in inputs.items()]


def read(name: str | None) -> str | None:
    return None if name is None else Path(name).read_text()


def run(command: str, options: dict[str, str]) -> Any:
    words = [word for option in options.items() for word in option]
    return memqos(command, *words, "--no-ignores", "-o", "json")


def assert_same(findings: Iterable[Finding], printed: list[dict[str, Any]]) -> None:
    expected = [
        [item.code, item.severity, item.message, advice_fields(item.advice)] for item in findings
    ]
    actual = [[item[key] for key in ("code", "severity", "message", "next")] for item in printed]
    assert actual == json.loads(json.dumps(expected))


@pytest.mark.parametrize(
    ("directory", "options"),
    inputs_of(
        "plan-cgroups",
        "-f ci/pods.yaml --kubelet-config ci/kubelet.yaml",
        "-f ci/pods.yaml --kubelet-config ci/kubelet-next.yaml",
    ),
)
def test_plan_from_text_matches_the_command(
    directory: Path, options: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    answer = run("plan-cgroups", options | {"--capacity": "memory=8Gi"})
    try:
        plan = plan_cgroups(
            read(options.get("--kubelet-config")) or {},
            NodeFacts(capacity_bytes=8 << 30),
            read(options.get("-f")) or (),
            kubelet_version=options.get("--kubelet-version"),
        )
    except InputError:
        assert answer.code == 3
        return

    if answer.code == 3:
        assert "pods" in {check.needs for check in plan.skipped}, answer.err
    else:
        assert_same(plan.findings, answer.json["warnings"])
        assert [item.files for item in plan.cgroups] == [
            item["files"] for item in answer.json["cgroups"]
        ]


@pytest.mark.parametrize(
    ("directory", "options"), inputs_of("audit-cgroups", "--root memory-qos.tar.gz")
)
def test_audit_from_text_matches_the_command(
    directory: Path, options: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    host = open_host(options["--root"])

    audit = audit_cgroups(
        read_cgroups(host, AUDIT_FILES),
        read(options.get("--kubelet-config")) or read_kubelet_config((), host=host),
        read_facts(host),
        read(options.get("-f")),
        kubelet_version=options.get("--kubelet-version"),
    )

    assert_same(audit.findings, run("audit-cgroups", options).json["findings"])
