"""Tests that ``memqos check-oom-config`` follows the selected Talos version."""

import re

import pytest

from memqos.errors import InputError
from memqos.oom.config_check import check_oom_config
from memqos.oom.talos_versions import talos_rules
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.oom.configs import check, config, warnings


RECORDING = CASES / "check-oom-config/usage-derivative/growing.jsonl"


def test_unsupported_expression_has_no_verdict_in_json() -> None:
    result = check(config("true &&\n  type(1) == int"))
    assert (result.code, result.json["valid"], result.json["status"]) == (3, None, "UNKNOWN")
    (problem,) = result.json["findings"]
    assert (problem["code"], problem["setting"]) == ("unsupported-expression", "triggerExpression")
    assert (problem["evidence"]["line"], problem["evidence"]["column"]) == (2, 7)


@pytest.mark.parametrize(
    "command", ["check-oom-config", "select-victim --config", "watch-oom --config"]
)
def test_unsupported_expression_exits_3_with_a_caret(command: str) -> None:
    result = memqos(*command.split(), "-", stdin=config("type(1) == int").encode())
    assert result.code == 3
    assert re.search(r"(?m)^( +)\| type\(1\) == int\n\1\| \.{4}\^$", result.out + result.err)
    assert "invalid" not in result.out + result.err


@pytest.mark.parametrize(
    ("trigger", "cause"), [("swap_free_percent < 5.0", "a name"), ("type(1) == int", "CEL")]
)
def test_headline_tells_an_unknown_name_from_unsupported_cel(trigger: str, cause: str) -> None:
    result = memqos(
        "check-oom-config", "-", "--talos-version=1.16.0", stdin=config(trigger).encode()
    )
    assert re.findall("a name|CEL", result.out.splitlines()[0]) == [cause]


def test_invalid_ranking_outweighs_unsupported_trigger() -> None:
    result = check(config("type(1) == int", "0"))
    assert (result.code, result.json["valid"]) == (1, False)


@pytest.mark.parametrize(
    ("patches", "reset"),
    [
        ([config("false", None)], ["cgroupRankingExpression"]),
        ([config(None, "0.0")], ["triggerExpression"]),
        ([config(None, None), config("false", "0.0")], []),
    ],
)
def test_patch_resets_the_expressions_it_omits(patches: list[str], reset: list[str]) -> None:
    result = check(config("false", "0.0"), *(f"--config-patch={patch}" for patch in patches)).json
    assert [
        item["setting"] for item in result["findings"] if item["code"] == "patch-resets"
    ] == reset
    assert all("memory_" in result["effective"][field] for field in reset)


@pytest.mark.parametrize(
    ("version", "is_kept"), [("1.14.4", False), ("1.14", False), ("1.14.5", True), ("1.15", True)]
)
@pytest.mark.parametrize("omitted", [None, ""])
def test_patch_keeps_omitted_expressions_since_1_14_5(
    version: str, is_kept: bool, omitted: str | None
) -> None:
    patch = f"--config-patch={config(omitted, omitted, sampleInterval='1s')}"

    result = check(config("false", "0.0"), patch, f"--talos-version={version}").json

    assert (result["effective"]["triggerExpression"] == "false") is is_kept
    assert (result["effective"]["cgroupRankingExpression"] == "0.0") is is_kept
    assert ("patch-resets" in [finding["code"] for finding in result["findings"]]) is not is_kept


@pytest.mark.parametrize(
    ("threshold", "version", "is_valid"),
    [("5", "1.14.9", True), ("5", "1.15.0", False), ("5.0", "1.15.0", True)],
)
def test_loop_cannot_compare_a_double_with_an_int_since_1_15(
    threshold: str, version: str, is_valid: bool
) -> None:
    trigger = f"[System, Podruntime].exists(c, qos_memory_full_avg10[c] > {threshold})"

    assert check(config(trigger), f"--talos-version={version}").json["valid"] is is_valid


@pytest.mark.parametrize("file", ["current", "peak", "max"])
def test_usage_derivative_warns_in_check_and_replay(file: str) -> None:
    trigger = f"d_qos_memory_{file}[Besteffort] > 1.0"
    older = "--talos-version=1.14.9"
    checked = check(config(trigger), older).json
    assert "derivative-always-zero" in [finding["code"] for finding in checked["findings"]]
    replay = memqos("replay-oom", RECORDING, "--trigger", trigger, older, "-o", "json")
    assert [finding["code"] for finding in replay.json["findings"]] == ["derivative-always-zero"]
    assert replay.json["steps"][1]["outcome"] == ("no-fire" if file == "max" else "fire")


@pytest.mark.parametrize(("version", "warns"), [("1.14", True), ("1.15", False), (None, False)])
def test_usage_derivative_warns_only_before_1_15(version: str | None, warns: bool) -> None:
    text = config("d_qos_memory_current[Besteffort] > 1.0")

    codes = [finding.code for finding in check_oom_config(text, talos=version).report.findings]

    assert ("derivative-always-zero" in codes) is warns


@pytest.mark.parametrize(
    ("condition", "warns"),
    [
        ("path.endsWith('/postgres-0')", True),
        ("path.contains('db')", True),
        ("path.contains('/kube-system/')", True),
        ("path.matches('.*(rook-ceph|cilium).*')", True),
        ("['monitoring', 'shop'].exists(name, path.contains(name))", True),
        ("path.startsWith('/sys/fs/cgroup/kubepods/burstable/')", False),
        ("path.contains('ece134c3-f873')", False),
        ("path.contains('-')", False),
        ("path.endsWith('/system/ext-tailscale')", False),
        ("matches(path, '/pod[0-9a-f]{32}$')", False),
        ("['/etcd$', '/kubelet$'].exists(pattern, path.matches(pattern))", False),
    ],
)
def test_path_test_warns_only_about_names(condition: str, warns: bool) -> None:
    assert ("path-has-no-names" in warnings(config(ranking=f"{condition} ? 0.0 : 1.0"))) is warns


@pytest.mark.parametrize(
    ("version", "is_default"), [("1.12.5", True), ("1.13.5", True), ("1.13.6", False)]
)
def test_warning_says_when_it_is_about_the_default(version: str, is_default: bool) -> None:
    messages = warnings(config("memory_full_avg10 > 9.0", None), "--talos-version", version)
    assert ("default" in messages["no-cool-down"]) is is_default


@pytest.mark.parametrize(("version", "fails"), [("1.12", True), ("1.13", True), ("1.14", False)])
def test_ordering_nan_fails_before_1_14(version: str, fails: bool) -> None:
    text = config(
        "memory_full_avg10 / memory_full_avg60 >= 1.0", "0.0 / double(class) < 1.0 ? 1.0 : 2.0"
    )
    codes = warnings(text, "--talos-version", version)
    assert ("trigger-fails" in codes, "ranking-fails" in codes) == (fails, fails)


@pytest.mark.parametrize(
    ("text", "version", "ignored"),
    [
        (config(ranking=None), "1.12.9", ["triggerExpression"]),
        (config("false", None), "1.13.5", ["triggerExpression"]),
        (config(None), "1.13.5", ["cgroupRankingExpression"]),
        (config(ranking=None), "1.12.10", []),
        (config(ranking=None), "1.14", []),
        (config(), "1.13.5", []),
        (config(None, "0.0"), "1.13.5", []),
        (config(talos_rules("1.13.5").default_trigger, None), "1.13.5", []),
    ],
)
def test_ignored_expression_is_an_error(text: str, version: str, ignored: list[str]) -> None:
    result = check(text, "--talos-version", version)
    errors = [item for item in result.json["findings"] if item["severity"] == "error"]
    assert [(item["setting"], item["location"]["line"]) for item in errors] == [
        (field, 1) for field in ignored
    ]
    assert (result.code, result.json["valid"]) == (len(ignored), True)


@pytest.mark.parametrize(
    ("given", "used"), [("1.13", "v1.13.2"), ("1.13.9", "1.13.9"), ("1.14", "1.14")]
)
def test_minor_version_keeps_the_patch_release_of_the_file(given: str, used: str) -> None:
    text = f"talosVersion: v1.13.2\n---\n{config(ranking=None)}"
    assert check_oom_config(text, talos=given).talos == used


@pytest.mark.parametrize(("version", "fixed"), [("1.12", "1.12.10"), ("v1.13", "1.13.6")])
def test_single_expression_needs_the_patch_release(version: str, fixed: str) -> None:
    with pytest.raises(InputError, match=f"before {fixed} ignores triggerExpression"):
        check_oom_config(config(ranking=None), talos=version)


@pytest.mark.parametrize(
    ("text", "options", "assumed"),
    [
        (config(), ["--talos-version=1.12"], ["1.12.10"]),  # qos_* needs 1.12.2
        (config(), ["--talos-version=1.13"], []),
        (config(strictCgroupClassOrdering=True), ["--talos-version=1.13"], ["1.13.6"]),
        (config("false", None), [], ["1.15"]),
    ],
)
def test_verdict_names_a_decisive_assumed_release(
    text: str, options: list[str], assumed: list[str]
) -> None:
    result = memqos("check-oom-config", "-", *options, stdin=text.encode())
    assert (result.code, re.findall(r"This result assumes Talos (\S+)\.", result.out)) == (
        0,
        assumed,
    )


@pytest.mark.parametrize(("version", "upgrade"), [("1.12.1", True), ("1.12.2", False)])
def test_advice_to_use_qos_variables_names_a_release_with_them(
    version: str, upgrade: bool
) -> None:
    report = check_oom_config(config("memory_full_avg10 > 60.0"), talos=version).report
    (finding,) = (item for item in report.findings if item.code == "root-pressure")
    assert ("1.12.11" in finding.advice.explanation) is upgrade
