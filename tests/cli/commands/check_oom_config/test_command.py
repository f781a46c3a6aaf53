"""Tests for ``memqos check-oom-config``."""

import re
from pathlib import Path

import pytest

from memqos.core.policy import DEFAULT_TRIGGER
from tests.support.commands.program import memqos
from tests.support.oom.commands import STORM, config_file, unwrap


ROOT = Path(__file__).parents[4]
REPORTS = ROOT / "tests/data/inputs/oom"


@pytest.mark.parametrize(
    "arguments",
    [
        ("check-oom-config", "-", "--config-patch", "-"),
        ("check-oom-config", STORM, "--config-patch", "-", "--config-patch", "-"),
        ("select-victim", "--config", "-", "-f", "-"),
        ("select-victim", "--root", "-", "--config", "-"),
        ("list-killable", "-f", "-", "--config", "-"),
        ("replay-oom", "-", "--config", "-"),
        ("replay-oom", STORM, "--config", "-", "--diff", "-"),
    ],
)
def test_two_inputs_from_stdin_are_a_usage_error(arguments: tuple[str | Path, ...]) -> None:
    result = memqos(*arguments, stdin=b"kubepods/memory.max:max\n")
    assert (result.code, result.out) == (2, "")
    assert "only one input can be '-' (standard input)" in result.err


def test_list_shows_each_variable_with_type_and_unit() -> None:
    result = memqos("check-oom-config", "--list")
    rows = {line.split("  ")[0]: re.split(" {3,}", line) for line in result.out.splitlines()}
    assert rows["qos_memory_current"][1:3] == ["map(int, double)", "bytes"]
    assert rows["memory_max"][1:3] == ["optional_type(uint)", "bytes"]
    assert rows["System"] == ["System", "4"]
    assert rows["MiB"] == ["MiB", "1048576"]
    listed = memqos("check-oom-config", "--list", "-o", "json").json
    assert {"hasValue", "filter", "size"} <= set(listed["functions"])


@pytest.mark.parametrize("arguments", [(), ("--list", "x"), ("--list", "--config-patch", "x")])
def test_exactly_one_of_file_and_list_is_required(arguments: tuple[str, ...]) -> None:
    result = memqos("check-oom-config", *arguments)
    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)


def test_invalid_expression_shows_a_hint_and_a_caret(tmp_path: Path) -> None:
    path = config_file(tmp_path, triggerExpression="memory_ful_avg10 > 12.0")
    result = memqos("check-oom-config", path)
    assert result.code == 1
    assert "Did you mean memory_full_avg10?" in unwrap(result.out)
    assert "\n  | memory_ful_avg10 > 12.0\n  | ^\n" in result.out
    path = config_file(tmp_path, triggerExpression="memory_full_avg10 > 12")
    result = memqos("check-oom-config", path)
    assert "Write a number with a decimal point, such as 12.0" in unwrap(result.out)
    assert " | memory_full_avg10 > 12\n  | ..................^\n" in result.out


@pytest.mark.parametrize(
    ("expression", "right"),
    [
        ("memory_full_avg10 > 9.0 and true", "&&"),
        ("memory_full_avg10 > 9.0 OR true", "||"),
        ("memory_full_avg10 = 9.0", "=="),
        ("memory_full_avg10 => 9.0", ">="),
        ("not (memory_full_avg10 > 9.0)", "!"),
        ("time_since_trigger > 30s", 'duration("30s")'),
        ('time_since_trigger > "5s"', 'duration("30s") for 30 seconds'),
        ("time_since_trigger > duration(5)", 'duration("30s") for 30 seconds'),
        ("memory_full_avg10 &gt; 9.0", ">"),
        ("memory_full_avg10 ≥ 9.0", ">="),
        ("time_since_trigger > duration(“5s”)", '"'),
        ("false  # while we upgrade", "//"),
        ("qos_memory_current[Burstable] > 10Gi", "10u * GiB"),
        ("qos_memory_current[Burstable] > 500M", "500u * MB"),
        ("memory_full_avg10 > 60%", "60.0"),
        ("memory_full_avg10 > 12.5% && true", "12.5"),
        (
            "qos_memory_current[Burstable] > double(10 * GiB)",
            "a number with the suffix u, such as 12u",
        ),
        ('qos_memory_full_avg10["System"] > 9.0', "a name without quotation marks"),
        ("has(memory_max)", "NAME.hasValue() for an optional value"),
        ('"false"', "the expression without inner quotation marks"),
    ],
)
def test_foreign_syntax_suggests_the_cel_equivalent(
    expression: str, right: str, tmp_path: Path
) -> None:
    result = memqos("check-oom-config", config_file(tmp_path, triggerExpression=expression))
    assert f". Write {right}" in unwrap(result.out)


@pytest.mark.parametrize(
    ("field", "expression", "hint"),
    [
        ("triggerExpression", "False", "Did you mean false?"),
        ("triggerExpression", "class == Burstable", "only in cgroupRankingExpression"),
        ("triggerExpression", "swap_free < 9u", "Talos has no swap variables"),
        ("cgroupRankingExpression", "memory_full_avg10", "only in triggerExpression"),
        ("cgroupRankingExpression", "0", "Write a number with a decimal point"),
        (
            "cgroupRankingExpression",
            "{System: 0, Burstable: 1.0}[class]",
            "with a decimal point",
        ),
        ("cgroupRankingExpression", "memory_peak", "double(NAME.orValue(0u))"),
        ("cgroupRankingExpression", "double(memory_peak)", "Write NAME.orValue(0u)"),
        ("cgroupRankingExpression", "double(memory_peak.orValue(0))", "NAME.orValue(0u)"),
    ],
)
def test_wrong_variable_or_type_gets_a_hint(
    field: str, expression: str, hint: str, tmp_path: Path
) -> None:
    result = memqos("check-oom-config", config_file(tmp_path, **{field: expression}))
    assert hint in unwrap(result.out)


def test_interval_without_a_unit_suggests_seconds(tmp_path: Path) -> None:
    result = memqos("check-oom-config", config_file(tmp_path, sampleInterval=5))
    assert "Write 5s" in result.out


def test_valid_config_reports_effective_values(tmp_path: Path) -> None:
    result = memqos("check-oom-config", config_file(tmp_path, sampleInterval="1s"), "-o", "json")
    assert result.code == 0
    assert result.json["valid"] is True
    assert result.json["effective"]["triggerExpression"] == DEFAULT_TRIGGER
    assert result.json["effective"]["sampleIntervalNanoseconds"] == 10**9
    assert result.json["findings"] == []


def test_invalid_config_reports_each_error_with_its_position(tmp_path: Path) -> None:
    path = config_file(tmp_path, triggerExpression="true &&\n 1", cgroupRankingExpression="disk")
    result = memqos("check-oom-config", path, "-o", "json")
    assert result.code == 1
    assert result.json["effective"] is None
    actual = [(item["setting"], item["evidence"]["line"]) for item in result.json["findings"]]
    assert ("cgroupRankingExpression", 1) in actual
    assert any(field == "triggerExpression" for field, _ in actual)
    text = memqos("check-oom-config", path)
    assert text.code == 1
    assert "cgroupRankingExpression (line 1, column 1) The OOM cgroup" in unwrap(text.out)


def test_warnings_exit_0_by_default(tmp_path: Path) -> None:
    result = memqos("check-oom-config", config_file(tmp_path, sampleInterval="5m"))
    assert result.code == 0
    assert "warning[interval-extreme] sampleInterval" in unwrap(result.out)


@pytest.mark.parametrize(
    ("threshold", "code"),
    [("error", 0), ("warning", 1), ("interval-extreme", 1), ("peak-only", 0)],
)
def test_warning_has_a_line_and_fails_at_the_threshold(
    threshold: str, code: int, tmp_path: Path
) -> None:
    """A threshold is either a severity or a code."""
    path = tmp_path / "oom.yaml"
    path.write_text("apiVersion: v1alpha1\nkind: OOMConfig\nsampleInterval: 5m\n")
    result = memqos("check-oom-config", path, "--fail-on", threshold)
    assert result.code == code
    assert result.out.startswith("FAIL: " if code else "WARNING: ")
    assert f"{path}:3: warning[interval-extreme]" in unwrap(result.out)


def test_patch_is_accepted_inline_or_as_a_file(tmp_path: Path) -> None:
    base = config_file(tmp_path, sampleInterval="1s")
    patch = '{"apiVersion": "v1alpha1", "kind": "OOMConfig", "sampleInterval": "2s"}'
    (tmp_path / "patch.json").write_text(patch)
    for argument in (patch, f"---\n{patch}", f"@{tmp_path / 'patch.json'}"):
        result = memqos("check-oom-config", base, "--config-patch", argument, "-o", "json")
        assert result.json["effective"]["sampleIntervalNanoseconds"] == 2 * 10**9


def test_finding_points_to_the_patch_that_sets_the_field(tmp_path: Path) -> None:
    patch = b"apiVersion: v1alpha1\nkind: OOMConfig\nsampleInterval: 5m\n"
    base = config_file(tmp_path, sampleInterval="1s")
    result = memqos("check-oom-config", base, "--config-patch", "-", "-o", "json", stdin=patch)
    assert [item["location"] for item in result.json["findings"]] == [{"file": "-", "line": 3}]


@pytest.mark.parametrize("command", ["check-oom-config", "list-killable"])
def test_unreadable_input_gives_an_unknown_report(command: str, tmp_path: Path) -> None:
    result = memqos(command, tmp_path / "missing", "-o", "json")
    assert (result.code, result.json["status"]) == (3, "UNKNOWN")


@pytest.mark.parametrize("text", ["a: [", "\x00", "&a [*a"])
def test_malformed_yaml_exits_3(tmp_path: Path, text: str) -> None:
    (tmp_path / "c").write_text(text)
    result = memqos("check-oom-config", tmp_path / "c")
    assert (result.code, result.out) == (3, "")
    assert len(result.err.splitlines()) == 1


@pytest.mark.parametrize(
    ("name", "code", "text"),
    [
        ("config-fetched.yaml", 0, "The trigger never fires"),
        ("config-fetched-invalid.yaml", 1, "Write a number with a decimal point, such as 12.0"),
        ("config-without-kind.yaml", 3, "add kind: OOMConfig"),
        ("config-kind-misspelt.yaml", 3, "found kind 'OomConfig', expected OOMConfig"),
        ("nohang.conf", 3, "a document with kind: OOMConfig"),
        ("earlyoom", 3, "a document with kind: OOMConfig"),
        ("config-patch-delete.yaml", 0, "removes the OOMConfig, so Talos' defaults apply"),
        ("config-branch-without-cooldown.yaml", 0, "pressure. This applies to branch 1"),
        ("config-score-infinite.yaml", 1, "score-infinite"),  # Its trigger fires at one stall.
        ("config-short-cooldown.yaml", 0, "short-cool-down"),
        ("config-short-cooldown.yaml", 0, "kills-limited"),
    ],
)
def test_reported_config_gets_the_expected_verdict(name: str, code: int, text: str) -> None:
    result = memqos("check-oom-config", REPORTS / name)
    assert result.code == code
    assert text in " ".join(f"{result.out}{result.err}".split())


def test_absent_config_is_not_called_valid(tmp_path: Path) -> None:
    machine = b"version: v1alpha1\nmachine: {type: worker}\n"
    result = memqos("check-oom-config", "-", stdin=machine)
    assert result.out.startswith("OK: There is no OOMConfig, so Talos' defaults apply.")
    strict = ("--talos-version", "1.13.9", "--fail-on", "root-pressure")
    result = memqos("check-oom-config", "-", *strict, stdin=machine)
    assert (result.code, "default expression" in unwrap(result.out)) == (1, True)
    assert result.out.count("There is no OOMConfig") == 1
    assert not re.search("is valid|accepts the OOMConfig", result.out)
    patch = config_file(tmp_path, sampleInterval="1s")
    result = memqos("check-oom-config", "-", "--config-patch", patch, stdin=machine)
    assert result.out.startswith("OK: The OOMConfig is valid.")
    assert "defaults apply" not in result.err
