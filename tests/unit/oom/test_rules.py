"""Each rule's example triggers that rule, and its correction does not."""

import re
from pathlib import Path

import pytest

from memqos.adapters.oom.reader import read_history
from memqos.manifests.reader import parse_manifests
from memqos.manifests.resolve import admit_valid
from memqos.oom.candidates import select_victim_in_tree
from memqos.oom.config import parse_oom_config
from memqos.oom.config_check import check_oom_config
from memqos.oom.killable import check_killable
from memqos.oom.recording import replay
from memqos.oom.talos_versions import FIXED_1_12, FIXED_1_13
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules import oom as rules


HEADER = "apiVersion: v1alpha1\nkind: OOMConfig\n"
DATA = Path(__file__).parents[2] / "data"
SHORTAGES = [
    "recordings/starve-classic",
    "recordings/starve-mglru",
    "talos-controller/besteffort-leak/record",
    "talos-controller/burstable-leak/record",
    "talos-controller/extension-leak/record",
    "talos-controller/guaranteed-hog/record",
    "talos-controller/kills-blocked/record",
    "talos-controller/only-limited-pods/record",
]
HEALTHY = [
    "recordings/limited",
    "recordings/one-brief-stall",
    "recordings/quiet",
    "talos-controller/harmless-churn/record",
]
#: Each correction that sets a trigger other than "false", with a rule that shows it.
ACTIVE_TRIGGERS = {
    rule.correction: rule
    for rule in rules.LINT
    if re.search(r'`triggerExpression: (?!"false")', rule.correction)
}


def config_findings(example: str) -> tuple[Finding, ...]:
    """Check the fields that an example quotes."""
    patch, _, base = example.partition(" as a patch for ")
    if " in the patch" in example:
        base = '`triggerExpression: "false"`'
    texts = [HEADER + "\n".join(re.findall("`(.*?)`", part)) for part in (base, patch) if part]
    version = re.search(r"on Talos ([\d.]+)", example)
    check = check_oom_config(texts[0], patches=texts[1:], talos=version and version[1])
    return check.report.findings


def config_codes(example: str) -> set[str]:
    return {finding.code for finding in config_findings(example)}


def test_peak_example_and_correction() -> None:
    rule, tree = rules.PEAK_ONLY, {"kubepods/besteffort/pod1": {"memory.current": "9"}}
    for example, expected in ((rule.example, [rule]), (rule.correction, [])):
        selection = select_victim_in_tree(parse_oom_config(HEADER + example.strip("`")), tree)
        assert [finding.rule for finding in selection.report.findings] == expected


@pytest.mark.parametrize(
    "rule", [rule for rule in rules.LINT if rule is not rules.PEAK_ONLY], ids=repr
)
def test_config_example_and_correction(rule: Rule) -> None:
    assert rule.code in config_codes(rule.example)
    unusable = {rules.INVALID_CONFIG.code, rules.UNSUPPORTED_EXPRESSION.code}
    assert config_codes(rule.correction).isdisjoint({rule.code, *unusable})


@pytest.mark.parametrize(
    "rule",
    [rule for rule in rules.LINT if "`cgroupRankingExpression" in rule.correction],
    ids=repr,
)
def test_corrected_ranking_gets_no_warning(rule: Rule) -> None:
    findings = config_findings(rule.correction)

    assert [item.code for item in findings if item.severity is not Severity.INFO] == []


@pytest.mark.parametrize("rule", ACTIVE_TRIGGERS.values(), ids=repr)
def test_corrected_trigger_gets_no_warning_and_fires_only_in_shortages(rule: Rule) -> None:
    config = parse_oom_config(HEADER + "\n".join(re.findall("`(.*?)`", rule.correction)))

    def fires(recording: str) -> bool:
        samples = read_history(str(DATA / f"{recording}.jsonl.gz"))
        assert not isinstance(samples, tuple)
        return any(step.fired for step in replay(config, samples))

    assert config_codes(rule.correction) == set()
    assert [name for name in (*SHORTAGES, *HEALTHY) if fires(name)] == SHORTAGES


def test_corrected_trigger_asks_for_the_releases_with_all_fixes() -> None:
    versions = re.findall(r"before (\d+\.\d+\.\d+)", rules.ROOT_PRESSURE.correction)

    assert versions == [FIXED_1_12, FIXED_1_13]


@pytest.mark.parametrize("rule", list(rules.KILLABLE), ids=repr)
def test_pod_example_and_correction(rule: Rule) -> None:
    def codes(example: str) -> list[str]:
        manifests = parse_manifests(
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n"
            f"spec: {{containers: [{{name: c, {example.strip('`')}}}]}}"
        )
        protected = ["*/a"] if rule is rules.PROTECTED_POD_KILLABLE else []
        (workload,) = admit_valid(manifests.written).workloads
        result = check_killable(parse_oom_config(), [workload.pod], protected=protected)
        return [finding.code for finding in result.report.findings]

    assert (codes(rule.example), codes(rule.correction)) == ([rule.code], [])
