"""Tests that input cannot become a GitHub Actions workflow command."""

import json
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from memqos_cli.output import document, prometheus
from memqos_cli.output.terminal import error_lines, write, write_nonblocking
from tests.support.commands.program import memqos


HOSTILE = [
    "::stop-commands::a",
    "a\n \t::error::b",
    "a\r::error::b",
    "a ###[error]b \\##[group]",
    "wrapped" + " ::error::b" * 30,
]


def commands(text: str) -> list[str]:
    """Return the lines that ActionCommand in actions/runner would try to parse."""
    return [line for line in text.splitlines() if line.lstrip().startswith("::") or "##[" in line]


@pytest.mark.parametrize("text", HOSTILE)
def test_no_writer_emits_a_command(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    write(f"{text}\n")
    write_nonblocking(sys.stdout, f"{text}\n")
    assert commands(capsys.readouterr().out + error_lines(text)) == []


@pytest.mark.parametrize("output", ["json", "yaml"])
@pytest.mark.parametrize("text", HOSTILE)
def test_document_keeps_its_values(
    text: str, output: str, capsys: pytest.CaptureFixture[str]
) -> None:
    value = {text: [text, 1, None]}
    write(document.render({"value": value}, output))
    out = capsys.readouterr().out
    assert commands(out) == []
    assert (json.loads(out) if output == "json" else yaml.safe_load(out))["value"] == value


def test_metric_label_has_only_valid_escape_sequences(capsys: pytest.CaptureFixture[str]) -> None:
    write(prometheus.render([prometheus.gauge("a", "A.", [({"name": "##[error]"}, 1)])]))
    out = capsys.readouterr().out
    assert r'a{name="##\\u005berror]"}' in out
    assert len(list(text_string_to_metric_families(out))) == 1


@pytest.mark.parametrize("output", ["text", "sarif", "junit", "github"])
def test_report_stays_valid_and_has_only_the_annotations_of_memqos(
    output: str, tmp_path: Path
) -> None:
    case = Path(__file__).parents[2] / "data/reports/plan-cgroups/workflow-command-in-input"
    pods = tmp_path / "##[error]a\n::error::b.yaml"
    pods.write_bytes((case / "pods.yaml").read_bytes())
    options = ("--kubelet-config", case / "kubelet.yaml", "--capacity", "64Gi", "-o", output)

    result = memqos("plan-cgroups", pods, *options, "--fail-on", "warning")

    assert result.code == 1
    assert "##[" not in result.out
    assert commands(result.err) == []
    assert commands(result.out) == (result.out.splitlines() if output == "github" else [])
    if output == "github":
        assert "::warning file=" in result.out
    elif output == "sarif":
        assert json.loads(result.out)["runs"][0]["results"]
    elif output == "junit":
        assert ET.fromstring(result.out).get("failures") == "1"  # our own output
