"""Tests for explaining Talos action records."""

import json
from typing import Any

import pytest

from memqos.memory_qos.inputs import pods_to_audit
from memqos.reporting.cautions import FEWER_PODS_FIT
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.bursts import find_bursts
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.talos_actions import action, timestamp


def pod(name: str, seconds: int, *, host: int = 21, reason: str = "Error") -> dict[str, Any]:
    """Return a BestEffort pod that exited with code 137."""
    end = {"exitCode": 137, "reason": reason, "finishedAt": timestamp(seconds)}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"namespace": "shop", "name": name, "uid": name},
        "spec": {"nodeName": f"node-{host}", "containers": [{"name": name}]},
        "status": {
            "qosClass": "BestEffort",
            "hostIP": f"192.0.2.{host}",
            "containerStatuses": [{"name": name, "lastState": {"terminated": end}}],
        },
    }


def explain(records: str, *objects: dict[str, Any]) -> OOMAnalysis:
    pods = pods_to_audit(objects)
    return explain_text(records, pods, pod_objects={"pods.json": objects})


@pytest.mark.parametrize(
    ("pods", "victim"),
    [
        ([pod("a", 9)], "shop/a"),
        ([pod("a", 10), pod("b", 10, host=22), pod("c", 50)], "shop/a"),
        ([pod("a", 10), pod("b", 11)], None),
        ([pod("a", 10), pod("b", 10, reason="OOMKilled")], None),
        ([pod("a", 7)], None),
        ([pod("a", 8)], "shop/a"),
        ([pod("a", 12)], "shop/a"),
        ([pod("a", 13)], None),
        ([pod("a", 15)], None),
        ([pod("a", 10, host=22)], None),
    ],
)
def test_pod_is_named_if_it_alone_exited_on_the_node_at_that_time(
    pods: list[dict[str, Any]], victim: str | None
) -> None:
    analysis = explain(action(0, 10), *pods)

    assert analysis.events[0].pod == victim
    assert f"Pod/{victim}" not in [item.pod for item in analysis.exits]


@pytest.mark.parametrize(
    ("program", "victims"), [("agent", [None, "shop/a"]), ("db", [None, None])]
)
def test_one_exit_names_at_most_one_kill(program: str, victims: list[str | None]) -> None:
    analysis = explain(action(0, 9) + action(1, 10, program=program), pod("a", 10))

    assert [item.pod for item in analysis.events] == victims


@pytest.mark.parametrize(
    ("key", "holder"), [("1", "Burstable"), ("2", "Guaranteed"), ("3", "runtime"), ("4", "system")]
)
def test_advice_is_about_the_class_that_held_the_memory(key: str, holder: str) -> None:
    record = action(0, 10, qos_memory_current={"0": 40 << 20, key: 12 << 30})

    (finding,) = explain(record, pod("a", 10)).report.findings

    assert "12Gi" in finding.message
    assert "only 40Mi" in finding.message
    assert holder in finding.advice.explanation


@pytest.mark.parametrize(
    ("score", "is_cause"), [(5 << 30, True), (1 << 30, False), (1, False), (1e30, False)]
)
def test_victim_is_blamed_only_if_its_score_fits_most_of_the_memory(
    score: float, is_cause: bool
) -> None:
    (finding,) = explain_text(action(0, 10, score=score)).report.findings

    assert ("victim" in finding.advice.explanation) is is_cause


def test_record_with_unreadable_variables_is_still_a_kill() -> None:
    (kill,) = explain_text(action(0, 10, qos_memory_current="x")).to_dict()["kills"]

    assert kill["classes"] == {"usageBytes": {}, "stallPercent": {}}


def test_burst_ends_with_a_pause_or_another_largest_class() -> None:
    records = (
        action(0, 0),
        action(0, 1, node="other"),
        action(1, 6, program="db"),
        action(2, 600),
        action(3, 606, qos_memory_current={"3": 12 << 30}),
    )

    analysis = explain_text("".join(records))

    assert list(map(len, find_bursts(analysis.events))) == [2, 1, 1, 1]
    assert [len(group.events) for group in analysis.groups] == [3, 1, 1]


@pytest.mark.parametrize("reason", ["Error", "OOMKilled"])
@pytest.mark.parametrize("annotation", ["talos.dev/config-version", "kubernetes.io/config.seen"])
def test_only_a_static_pod_of_talos_gets_a_field_of_the_machine_configuration(
    reason: str, annotation: str
) -> None:
    static = pod("kube-scheduler", 10, reason=reason)
    static["metadata"].update(namespace="kube-system", annotations={annotation: "1"})
    static["spec"]["containers"][0]["resources"] = {"limits": {"memory": "1Gi"}}

    document = json.dumps(explain(action(0, 10), static).to_dict())

    assert ("cluster.scheduler.resources.limits.memory" in document) is ("talos" in annotation)


@pytest.mark.parametrize(("pods", "is_named"), [([], True), ([pod("hosted", 10)], False)])
def test_program_suggests_the_field_unless_the_pod_is_known(
    pods: list[dict[str, Any]], is_named: bool
) -> None:
    record = action(0, 10, program="/usr/local/bin/kube-apiserver --secure-port=6443")

    (finding,) = explain(record, *pods).report.findings

    assert ("cluster.apiServer.resources.limits.memory" in finding.message) is is_named


@pytest.mark.parametrize("guaranteed", [0, 1 << 20])
def test_advice_names_guaranteed_pods_if_they_may_be_unmeasured(guaranteed: int) -> None:
    record = action(0, 10, qos_memory_current={"2": guaranteed, "3": 900 << 20})

    (finding,) = explain_text(record).report.findings

    assert ("Guaranteed" in finding.advice.explanation) is (guaranteed == 0)


@pytest.mark.parametrize(
    ("stalls", "is_suspected"),
    [({"1": 85, "3": 0.1}, True), ({"1": 85, "3": 9}, False), ({"0": 85}, False), ({}, False)],
)
def test_limit_is_suspected_if_only_classes_with_limits_stalled(
    stalls: dict[str, float], is_suspected: bool
) -> None:
    (finding,) = explain_text(action(0, 10, qos_memory_full_avg10=stalls)).report.findings

    assert ("own limit" in finding.advice.explanation) is is_suspected
    assert ("add RAM" in finding.advice.explanation) is not is_suspected
    assert FEWER_PODS_FIT in finding.advice.side_effects


@pytest.mark.parametrize("score", [1 << 20, 1 << 30], ids=["class", "victim"])
def test_advice_depends_on_how_much_of_the_node_the_record_shows(score: int) -> None:
    record = action(0, 10, score=score, qos_memory_current={"1": 2 << 30, "2": 1 << 30})

    (finding,) = explain_text(record).report.findings

    assert "3Gi" in finding.message
    assert "more RAM than Talos recorded" in finding.advice.explanation
    assert "Docker-in-Docker" in finding.advice.explanation


def test_limit_is_suspected_if_the_node_stalled_but_no_measured_class_did() -> None:
    record = action(0, 10, qos_memory_full_avg10={}, memory_full_avg10=80)

    (finding,) = explain_text(record).report.findings

    assert "own limit" in finding.advice.explanation


def test_record_without_classes_points_to_the_trigger_of_early_releases() -> None:
    record = json.loads(action(0, 10))
    record["spec"]["triggerContext"] = '{"memory_full_avg10": 12.95}'

    (finding,) = explain_text(json.dumps(record)).report.findings

    assert "12.95%" in finding.message
    assert finding.advice.explanation.startswith("Upgrade")
    assert "own limit" in finding.advice.explanation


@pytest.mark.parametrize(
    ("node", "runtime", "is_node_wide"), [(75.1, 3, True), (75, 3, False), (90, 3.1, False)]
)
def test_large_victim_is_not_blamed_if_only_the_node_wide_clause_held(
    node: float, runtime: float, is_node_wide: bool
) -> None:
    stalls = {"1": 90, "3": runtime, "4": 2}
    record = action(0, 10, score=5 << 30, memory_full_avg10=node, qos_memory_full_avg10=stalls)

    (finding,) = explain_text(record).report.findings

    assert ("triggerExpression" in finding.advice.explanation) is is_node_wide
    assert ("victim" in finding.advice.explanation) is not is_node_wide


@pytest.mark.parametrize(("gibibytes", "is_small"), [(7, True), (60, False)])
def test_more_ram_is_advised_for_a_control_plane_that_fills_a_small_node(
    gibibytes: int, is_small: bool
) -> None:
    size = gibibytes << 30
    record = action(
        0, 10, program="kube-apiserver", score=size / 2, qos_memory_current={"1": size}
    )

    (finding,) = explain_text(record).report.findings

    assert ("need more RAM" in finding.advice.explanation) is is_small


@pytest.mark.parametrize(("seconds", "bursts"), [(60, 1), (61, 2)])
def test_burst_continues_for_a_minute(seconds: int, bursts: int) -> None:
    assert len(find_bursts(explain_text(action(0, 0) + action(1, seconds)).events)) == bursts


def test_records_without_times_form_neither_a_burst_nor_a_series() -> None:
    records = action(0, 0) + action(1, 0, qos_memory_current={"1": 1 << 30})

    events = explain_text(records.replace(timestamp(0), "")).events

    assert len(find_bursts(events)) == 2
    assert [item.is_aftermath for item in events] == [False, False]


@pytest.mark.parametrize(
    ("key", "score_mib", "is_blamed"),
    [
        # The default ranking weights BestEffort pods with 1, and Burstable pods with 0.5.
        ("0", 500, False),
        ("0", 501, True),
        ("1", 250, False),
        ("1", 251, True),
        # A pod may grow by 10% after Talos has measured its class.
        ("0", 1100, True),
        ("0", 1101, False),
    ],
)
def test_advice_changes_if_the_score_means_more_than_half_of_the_memory(
    key: str, score_mib: int, is_blamed: bool
) -> None:
    usage = {key: 1000 << 20}

    (small,) = explain_text(action(0, 10, qos_memory_current=usage)).report.findings
    (finding,) = explain_text(
        action(0, 10, score=score_mib << 20, qos_memory_current=usage)
    ).report.findings

    assert (finding.advice != small.advice) is is_blamed


@pytest.mark.parametrize(
    ("stalls", "node", "is_advised"),
    [
        ({"1": 1, "3": 0.99}, 0, True),
        ({"1": 1, "3": 1}, 0, False),
        ({}, 1, True),
        ({}, 0.99, False),
    ],
)
def test_search_for_a_stalled_pod_ignores_stalls_below_one_percent(
    stalls: dict[str, float], node: float, is_advised: bool
) -> None:
    record = action(0, 10, qos_memory_full_avg10=stalls, memory_full_avg10=node)

    (finding,) = explain_text(record).report.findings

    assert any("--preset=psi" in item.argv for item in finding.advice.commands) is is_advised


@pytest.mark.parametrize(
    ("runtime", "node", "score", "upgrades"),
    [
        (8.6, 0.7, 1 << 20, True),
        (8.6, 0, 1 << 20, True),
        (8.6, 8.6, 1 << 20, False),
        (0.5, 0.1, 1 << 20, True),
        (0, 0, 1 << 20, False),
        (8.6, 0.7, 3 << 30, False),
    ],
)
def test_upgrade_comes_first_if_the_runtime_stalled_more_than_the_node(
    runtime: float, node: float, score: int, upgrades: bool
) -> None:
    record = action(
        0,
        10,
        score=score,
        qos_memory_current={"0": 4 << 30},
        qos_memory_full_avg10={"1": 2, "3": runtime},
        memory_full_avg10=node,
    )

    (finding,) = explain_text(record).report.findings

    assert finding.advice.explanation.startswith("First upgrade") is upgrades


@pytest.mark.parametrize(("kills", "has_size"), [(1, True), (2, False)])
def test_size_of_a_victim_is_given_only_for_a_single_kill(kills: int, has_size: bool) -> None:
    records = "".join(
        action(number, 10 * number, score=1 << 20, qos_memory_current={"0": 4 << 30})
        for number in range(kills)
    )

    (finding,) = explain_text(records).report.findings

    assert ("at most 1Mi" in finding.message) is has_size


def holding(mebibytes: int, seconds: int, node: str = "a") -> str:
    """Return a record in which Burstable pods hold all of the memory."""
    return action(seconds, seconds, node=node, qos_memory_current={"1": mebibytes << 20})


@pytest.mark.parametrize(
    ("later", "is_blamed"),
    [
        pytest.param([holding(499, 4)], False, id="below-half"),
        pytest.param([holding(500, 4)], True, id="half"),
        pytest.param([holding(499, 60)], False, id="after-the-wait"),
        pytest.param([holding(499, 61)], True, id="after-a-quiet-minute"),
        pytest.param([holding(499, 1, node="b")], True, id="other-node"),
        pytest.param([holding(700, 40), holding(499, 80)], False, id="gradual"),
        pytest.param([holding(700, 61), holding(499, 66)], True, id="new-series"),
        pytest.param([holding(100, 1), holding(900, 2)], True, id="full-again"),
    ],
)
def test_largest_class_is_not_blamed_once_a_series_has_freed_most_memory(
    later: list[str], *, is_blamed: bool
) -> None:
    analysis = explain_text("".join([holding(1000, 0), *later]))

    assert ("Burstable" in analysis.events[-1].diagnoses[0].advice.explanation) is is_blamed


def test_first_and_later_kill_of_one_victim_keep_their_own_figures() -> None:
    analysis = explain_text(holding(1000, 0) + holding(300, 1))

    first, later = (group.findings[0].message for group in analysis.groups)
    assert "1000Mi" in first
    assert "300Mi" in later
    assert "1000Mi" not in later
    assert len(find_bursts(analysis.events)) == 2


def guaranteed(limit: str, *, host: int = 21, phase: str = "Running") -> dict[str, Any]:
    """Return the Guaranteed pod shop/model."""
    model = pod("model", 0, host=host)
    model["spec"]["containers"][0]["resources"] = {"limits": {"cpu": "1", "memory": limit}}
    model["status"].update(qosClass="Guaranteed", phase=phase, containerStatuses=[])
    return model


def is_model_suspected(analysis: OOMAnalysis) -> list[bool]:
    return ["shop/model" in group.findings[0].advice.explanation for group in analysis.groups]


@pytest.mark.parametrize(
    ("model", "variables", "is_suspected"),
    [
        pytest.param(guaranteed("1025Mi"), {}, True, id="larger"),
        pytest.param(guaranteed("1Gi"), {}, False, id="not-larger"),
        pytest.param(guaranteed("2Gi", host=22), {}, False, id="other-node"),
        pytest.param(guaranteed("2Gi", phase="Succeeded"), {}, False, id="ended"),
        pytest.param(guaranteed("2Gi"), {"qos_memory_current": {"2": 1}}, False, id="recorded"),
        pytest.param(guaranteed("2Gi"), {"score": 1 << 30}, False, id="large-victim"),
        pytest.param(
            guaranteed("2Gi"), {"qos_memory_full_avg10": {"1": 9}}, False, id="pod-stall"
        ),
    ],
)
def test_unrecorded_pod_is_suspected_if_it_can_outweigh_the_record(
    model: dict[str, Any], variables: dict[str, Any], is_suspected: bool
) -> None:
    defaults: dict[str, Any] = {"qos_memory_current": {"0": 1 << 30}}
    record = action(0, 10, **(defaults | variables))

    assert is_model_suspected(explain(record, model, pod("a", 50))) == [is_suspected]


@pytest.mark.parametrize(
    "later",
    [holding(499, 6, "node-21"), holding(1000, 6, "node-22")],
    ids=["aftermath", "other-node"],
)
def test_unrecorded_pod_is_not_suspected_in_an_aftermath_or_on_another_node(later: str) -> None:
    analysis = explain(holding(1000, 0, "node-21") + later, guaranteed("2Gi"))

    assert is_model_suspected(analysis) == [True, False]


@pytest.mark.parametrize(
    ("host", "others", "is_suspected"),
    [
        pytest.param("203.0.113.9", [], True, id="public-address"),
        pytest.param("203.0.113.9", [pod("a", 50, host=22)], False, id="several-nodes"),
        pytest.param("node-22", [], False, id="other-name"),
    ],
)
def test_record_with_an_unlisted_address_belongs_to_the_only_listed_node(
    host: str, others: list[dict[str, Any]], is_suspected: bool
) -> None:
    analysis = explain(holding(1000, 0, host), guaranteed("2Gi"), *others)

    assert is_model_suspected(analysis) == [is_suspected]


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
def test_only_a_statefulsets_victim_may_have_to_be_deleted_to_get_its_limit(kind: str) -> None:
    victim = pod("db-0", 10)
    victim["metadata"]["ownerReferences"] = [{"kind": kind, "name": "db", "controller": True}]

    (kill,) = explain(action(0, 10, score=4e9, qos_memory_current={"0": 4 << 30}), victim).events

    assert ("delete" in kill.diagnoses[0].advice.side_effects[-1]) is (kind == "StatefulSet")
