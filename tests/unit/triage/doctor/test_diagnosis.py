"""Tests for the severity and the order of a node's findings, as docs/doctor.md describes them."""

import json

import pytest
from attrs import evolve

from memqos import audit_cgroups, explain_oom
from memqos.base.distributions import UPSTREAM
from memqos.manifests.pods.spec import parse_pod
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.kubelet import FACTOR_RANGE, NOT_RUNNING
from memqos.triage.doctor.areas import Area, AreaName
from memqos.triage.doctor.cgroups import cgroups_area
from memqos.triage.doctor.diagnosis import NodeDiagnosis
from memqos.triage.doctor.kill_analysis import NO_PODS_OF_NODE, KillRecords, analyze_kills
from memqos.triage.doctor.kills import oom_area
from memqos.triage.postmortem.report import explain_text
from tests.support.cluster.objects import eviction_event
from tests.support.memory_qos.audit_trees import tree
from tests.support.oom.logs import POD, cgroup_report, log_text, talos_kill_line


STARTED = Area(AreaName.STARTUP, "")
STOPPED = Area(AreaName.STARTUP, "", Report(findings=[Finding(rule=NOT_RUNNING, message="")]))


def error(rule: Rule) -> Report:
    return Report(
        findings=[Finding(rule=rule, severity=Severity.ERROR, path="/kubepods", message="")]
    )


def kills(log: str, uptime: int) -> dict[str, Finding]:
    """Return the findings about a kernel log, by code."""
    area = oom_area(
        explain_text(log), Report(), None, node=None, names=None, now=None, uptime=uptime
    )
    return {item.code: item for item in area.report.findings}


@pytest.mark.parametrize(
    ("rule", "startup", "severities"),
    [
        (rules.FILE_MISSING, STARTED, ["warning"]),
        (rules.STALE_PROTECTION_EFFECTIVE, STARTED, ["warning"]),
        (rules.INEFFECTIVE_ANCESTOR, STARTED, ["warning"]),
        (rules.HIGH_BELOW_PROTECTION, STARTED, ["warning"]),
        (rules.CGROUP_V1, STARTED, ["warning"]),
        (rules.CGROUP_HYBRID, STARTED, ["warning"]),
        (rules.CGROUP_MISSING, STARTED, ["warning"]),
        (rules.CGROUP_MISSING, STOPPED, []),
        (rules.VALUE_MISSING, STOPPED, ["warning"]),
        (rules.EVICTION_HEADROOM, STOPPED, ["error"]),
    ],
)
def test_error_of_the_audit_remains_one_only_if_something_happens_to_the_node(
    rule: Rule, startup: Area, severities: list[str]
) -> None:
    audit = evolve(audit_cgroups(tree({"/kubepods": {}})), report=error(rule))

    assert [
        item.severity for item in cgroups_area(audit, None, startup).report.findings
    ] == severities


@pytest.mark.parametrize(
    ("path", "counter", "codes"),
    [(POD, 1, []), (POD, 2, []), ("/system.slice", 1, []), ("/system.slice", 2, ["oom-kill"])],
)
def test_logged_kill_accounts_for_all_kills_of_a_pod_but_only_one_of_a_slice(
    path: str, counter: int, codes: list[str]
) -> None:
    cgroups = tree(
        {"/kubepods": {}, "/kubepods/burstable": {}, path: {"events": f"oom_kill {counter}"}}
    )
    log = log_text(cgroup_report()).replace(POD, path)

    area = cgroups_area(audit_cgroups(cgroups), explain_text(log), STARTED)

    assert [item.code for item in area.report.findings] == codes


@pytest.mark.parametrize(
    ("times", "age", "severity"),
    [
        ((1000, 6400), 3600, "error"),
        ((6400, 1000), 3600, "error"),
        ((1000, 6399), 3601, "warning"),
        ((1000, 10_001), 0, "error"),
        ((1000, 13_601), 9000, "warning"),  # The second kill is from another boot.
    ],
)
def test_latest_kill_decides_the_severity_of_its_group(
    times: tuple[int, int], age: int, severity: str
) -> None:
    log = "".join(log_text(cgroup_report(pid=time), f"[{time}.0] ") for time in times)

    finding = kills(log, uptime=10_000)["process-memory"]

    assert (finding.evidence["age_seconds"], finding.severity) == (age, severity)


@pytest.mark.parametrize(("uptime", "severity"), [(3700, "error"), (3701, "warning")])
def test_failing_oom_handler_is_an_error_only_next_to_a_recent_kill(
    uptime: int, severity: str
) -> None:
    log = log_text(
        [talos_kill_line(), "cannot evaluate OOM trigger expression"], "[100.0] [talos] "
    )

    assert kills(log, uptime)["talos-handler-fails"].severity == severity


@pytest.mark.parametrize(
    ("is_running", "first"),
    [(True, "livelock-suspected"), (False, "factor-range"), (None, "factor-range")],
)
def test_startup_error_comes_first_unless_kubelet_is_known_to_run(
    is_running: bool | None, first: str
) -> None:
    reports = {
        AreaName.STARTUP: error(FACTOR_RANGE),
        AreaName.CGROUPS: error(rules.LIVELOCK_SUSPECTED),
    }
    areas = tuple(Area(name, "", reports.get(name, Report())) for name in AreaName)

    assert (
        NodeDiagnosis(areas=areas, audit=None, is_running=is_running).report.findings[0].code
        == first
    )


@pytest.mark.parametrize(
    ("node_name", "node", "is_own"),
    [("worker-1", "worker-1", True), ("worker-1", "worker-2", False), (None, None, False)],
    ids=["same-node", "other-node", "unscheduled-on-unknown-node"],
)
def test_only_the_statuses_of_the_nodes_own_pods_are_analyzed(
    node_name: str | None, node: str | None, *, is_own: bool
) -> None:
    pod = parse_pod("Pod", {"name": "web"}, {"nodeName": node, "containers": [{"name": "a"}]}, {})
    records = KillRecords(
        log=None,
        source="",
        gaps=Report(),
        node_name=node_name,
        log_names=([], []),
        has_pod_logs=False,
        distribution=UPSTREAM,
        is_live=False,
    )

    analysis, _, gaps, _ = analyze_kills(
        records, [pod], {}, names=None, audit=None, tree=None, hidden_pods=()
    )

    assert (analysis is not None) is is_own
    assert list(gaps.skipped) == ([] if is_own else [NO_PODS_OF_NODE])


def test_summary_of_the_cgroups_does_not_describe_a_rejected_setting() -> None:
    audit = evolve(audit_cgroups(tree({"/kubepods": {}})), report=error(FACTOR_RANGE))

    assert cgroups_area(audit, None, STARTED).summary == "kubelet rejects the configuration."


def test_summary_names_three_raised_limits_and_counts_the_rest() -> None:
    raised = Finding(
        rule=rules.OOM_KILL,
        message="",
        predicate="has a higher limit",
        evidence={"change": "limit-raised"},
    )
    findings = tuple(evolve(raised, pod=f"Pod/shop/{name}") for name in "abcde")
    analysis = evolve(explain_text(log_text(cgroup_report(POD))), node_findings=findings)

    area = oom_area(analysis, Report(), None, node=None, names=None, now=None, uptime=None)

    assert area.summary.count("has a higher limit") == 3
    assert "2 more raised limits" in area.summary


def test_summary_without_kills_names_both_sources_that_were_read() -> None:
    analysis = explain_text(log_text(["Linux version 6.12.0"]))

    area = oom_area(analysis, Report(), None, node=None, names=None, now=None, uptime=600)

    assert "the kernel log or the pod list" in area.summary


@pytest.mark.parametrize(
    ("earlier", "count"),
    [
        ('Usage of EmptyDir volume "data" exceeds the limit "20Mi". ', 2),
        ("The node was low on resource: ephemeral-storage. ", 2),
        ("The node was low on resource: memory. ", 1),
    ],
)
def test_evictions_of_one_pod_are_merged_only_if_they_have_the_same_cause(
    earlier: str, count: int
) -> None:
    later = (
        "The node was low on resource: memory. "
        "Container db was using 800Mi, request is 128Mi, has larger consumption of memory. "
    )
    events = [eviction_event("shop/db-0", "node-1") for _ in range(2)]
    for number, (event, message) in enumerate(zip(events, (earlier, later), strict=True)):
        event["involvedObject"]["uid"] = f"uid-{number}"
        event["message"] = message
    analysis = explain_oom(json.dumps({"apiVersion": "v1", "kind": "List", "items": events}))

    area = oom_area(analysis, Report(), None, node=None, names=None, now=None, uptime=0)

    assert [item.code for item in area.report.findings] == ["eviction"] * count
