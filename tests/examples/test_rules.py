"""Test the Prometheus alerts and recording rules."""

import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from hack import generate_prometheus_rule
from memqos.adapters.oom.watch_outputs import Counters
from memqos_cli.output.oom.watch import watch_metrics
from tests.support.docs.examples import KUBERNETES, documents
from tests.support.docs.snippets import snippet
from tests.support.tools.programs import run_tool


NAME = "prometheus-oom-rules.yaml"


@pytest.mark.tools
def test_prometheus_accepts_the_rules() -> None:
    names = ("prometheus-rules.yaml", "prometheus-fleet-rules.yaml", NAME)
    process = run_tool("promtool", "check", "rules", *names, cwd=str(KUBERNETES))

    assert re.findall(r"(\d+) rules found", process.stdout) == ["8", "9", "5"]
    assert (process.returncode, process.stderr) == (0, "")


def test_generated_prometheus_rule_is_current() -> None:
    """If this fails, run hack/generate_prometheus_rule.py."""
    manifests = generate_prometheus_rule.generate()

    assert {path: path.read_text() for path in manifests} == manifests


# Mutations that the unit tests of each rule file must detect.
CHANGES = {
    "stall-alert/rules": [
        ("> 0.1", "> 0.07"),
        ("> 0.1", "> 0.5"),
        ("for: 10m", "for: 3m"),
        ('container!="",', ""),
        ("memory_waiting", "memory_stalled"),
    ],
    "prometheus-qos-rules": [
        ("< 0.05", "< 0.02"),
        ("< 0.05", "< 0.1"),
        ("for: 15m", "for: 5m"),
        ("stale-high|", ""),
        ("protection-effective", ".*"),
        (', severity!="info"', ""),
    ],
    "prometheus-rules": [
        ("== 0", "== 1"),
        ("for: 10m", "for: 9m"),
        ('drift_tolerance="configured", ', ""),
        (', reason="policy-not-visible"', ""),
        (', reason="mounted-file-replaced"', ""),
        ("0.8 *", "0.7 *"),
        ("64 * 1024", "63 * 1024"),
        ("abs(memqos_numa_node_memory_drift_bytes)", "memqos_numa_node_memory_drift_bytes"),
        ("[1d]", "[2h]"),
        ("or kubelet_memory_manager_drift_bytes", ""),
        ("> 900", "> 1000"),
        ("up == 0 and", "up == 0 or"),
        ("for: 15m", "for: 14m"),
        ("(memqos_node_info[1d])", "(memqos_node_info[5m])"),
        ("group_left () node_boot_time_seconds", "group_left () (node_boot_time_seconds - 60)"),
        ("(.*/)?memqos", ".*memqos"),
    ],
    "prometheus-oom-rules": [
        ("[10m]", "[5m]"),
        ("|dry-run", ""),
        ("|partly-killed", ""),
        ("|dry-run", "|dry-run|held-back"),
        ("none|empty", "empty"),
        ("|empty", ""),
        ("|refused", ""),
        ("|failed", ""),
        ("none|empty", "none|dry-run|empty"),
        ("none|empty", "none|held-back|empty"),
        ("          unless\n", "          or\n"),
        (" and on (job, instance) last_over_time(memqos_oom_missed_ticks_total[1d])", ""),
        ("memqos_oom_missed_ticks_total[1d]", "memqos_oom_missed_ticks_total[1h]"),
        ("or sum without (outcome) (rate(memqos_oom_cycles_total[5m]))", "or up"),
        ("sum without (outcome) (rate(memqos_oom_cycles_total[5m]))", "memqos_oom_cycles_total"),
        ("for: 5m", "for: 4m"),
        ("> 0.1", "> 0.09"),
        ("> 0.1", "> 0.12"),
        ("> 0.5", "> 0.4"),
        ("> 0.5", "> 0.6"),
        (".+-error", "eval-error"),
        (".+-error", "collect-error"),
    ],
}


@pytest.mark.tools
@pytest.mark.parametrize("name", CHANGES)
def test_rule_unit_tests_pass_in_promtool(name: str) -> None:
    process = run_tool("promtool", "test", "rules", f"{name}-test.yaml", cwd=str(KUBERNETES))

    assert (process.returncode, process.stderr) == (0, "")


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "old", "new"), [(name, *pair) for name, pairs in CHANGES.items() for pair in pairs]
)
def test_rule_tests_notice_a_changed_rule(tmp_path: Path, name: str, old: str, new: str) -> None:
    rules, tests = f"{Path(name).name}.yaml", f"{Path(name).name}-test.yaml"
    text = (KUBERNETES / f"{name}.yaml").read_text(encoding="utf-8")
    assert old in text
    (tmp_path / rules).write_text(text.replace(old, new), encoding="utf-8")
    shutil.copy(KUBERNETES / f"{name}-test.yaml", tmp_path)

    assert run_tool("promtool", "check", "rules", rules, cwd=str(tmp_path)).returncode == 0
    assert run_tool("promtool", "test", "rules", tests, cwd=str(tmp_path)).returncode == 1


@pytest.mark.tools
@pytest.mark.parametrize(
    ("restarts", "exit_code", "reason", "matches"),
    [
        pytest.param("0x15 1x5", 137, "Error", True, id="recent-sigkill"),
        pytest.param("0x5 1x15", 137, "Error", False, id="old-sigkill"),
        pytest.param("0x15 1x5", 137, "OOMKilled", False, id="kernel-oom-kill"),
        pytest.param("0x15 1x5", 1, "Error", False, id="crash"),
    ],
)
def test_query_for_kills_by_talos_matches_only_a_recent_unexplained_sigkill(
    tmp_path: Path, restarts: str, exit_code: int, reason: str, *, matches: bool
) -> None:
    query = snippet("docs/tuning-oom.md", "last_terminated_exitcode")
    labels = 'namespace="shop",pod="web",uid="1",container="app"'
    values_by_metric = {
        f"restarts_total{{{labels}}}": restarts,
        f"last_terminated_exitcode{{{labels}}}": f"{exit_code}x20",
        f'last_terminated_reason{{{labels},reason="{reason}"}}': "1x20",
    }
    expected = [{"labels": "{}", "value": 1}] if matches else []
    test = {
        "interval": "1m",
        "input_series": [
            {"series": f"kube_pod_container_status_{metric}", "values": values}
            for metric, values in values_by_metric.items()
        ],
        "promql_expr_test": [
            {"expr": f"count({query})", "eval_time": "20m", "exp_samples": expected}
        ],
    }
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"tests": [test]}), encoding="utf-8")

    process = run_tool("promtool", "test", "rules", tmp_path / "test.yaml")

    assert (process.returncode, process.stderr) == (0, "")


@pytest.fixture
def exported() -> str:
    """Return the watcher's initial metrics."""
    return watch_metrics(Counters())


def rules() -> list[dict[str, Any]]:
    """Read the alert rules for watch-oom."""
    (document,) = documents(KUBERNETES / NAME)
    (group,) = document["groups"]
    return list(group["rules"])


def test_rules_use_metrics_and_outcomes_that_exist(exported: str) -> None:
    text = " ".join(rule["expr"] for rule in rules())
    outcomes = {
        name
        for pattern in re.findall(r'outcome=~"([^"]+)"', text)
        for name in pattern.split("|")
        if name != ".+-error"
    }

    assert outcomes
    assert all(f'outcome="{name}"' in exported for name in outcomes)
    assert re.search(r'outcome="[a-z]+-error"', exported)
    used = set(re.findall(r"\bmemqos_\w+", text))
    assert {f"# TYPE {name} counter" for name in used} <= set(exported.splitlines())


def test_every_action_outcome_except_held_back_has_an_alert(exported: str) -> None:
    alerts = " ".join(rule["expr"] for rule in rules() if "alert" in rule)
    patterns = "|".join(re.findall(r'outcome=~"([^"]+)"', alerts)).split("|")
    outcomes = set(re.findall(r'memqos_oom_actions_total{outcome="([^"]+)"}', exported))

    assert outcomes - set(patterns) == {"held-back"}
