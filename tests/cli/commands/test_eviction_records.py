"""Pass the records of six real evictions to the commands and the library, in every mix."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from memqos import explain_oom, parse_manifests
from memqos.adapters import diagnose_node
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

CAPTURE = CASES.parent / "inputs" / "real-evictions"
LOG, PODS, EVENTS = (CAPTURE / name for name in ("kubelet.log", "pods.json", "events.json"))
TABLES = [CAPTURE / "events.txt", CAPTURE / "events-all.txt"]
NODE = CAPTURE / "node.tar.gz"
MIXES = [
    (first, *others)
    for first in (LOG, *TABLES, PODS, EVENTS)
    for others in ([PODS], [EVENTS], [PODS, EVENTS], [EVENTS, PODS])
    if first not in others
]
# What kubectl prints if nothing matches.
EMPTY_LIST = '{"apiVersion": "v1", "items": [], "kind": "List", "metadata": {}}\n'


def explain(log: Path, *files: Path) -> Any:
    options = [word for file in files for word in ("-f", file)]
    return memqos("explain-oom", log, *options, "-o", "json").json


def name_of(kill: Any) -> str:
    return str(kill["pod"]).rpartition("/")[2]


def facts_of(kill: Any) -> set[str]:
    cause = kill["diagnoses"][0]
    known = {
        "namespace": "/" in kill["pod"],
        "node": kill["node"],
        "time": kill["when"],
        "cause": cause["code"] != "undetermined",
        "sizes": re.search(r"\d[KMG]", cause["evidence"]),
    }
    return {name for name, value in known.items() if value}


def items_of(file: Path) -> list[Any]:
    return list(json.loads(file.read_text())["items"])


def write_list(path: Path, items: list[Any]) -> Path:
    path.write_text(json.dumps({"apiVersion": "v1", "items": items, "kind": "List"}))
    return path


def asks_for_events(report: Any) -> bool:
    return {"check": "deleted-pods", "needs": "events"} in report["skippedChecks"]


@pytest.mark.parametrize("mix", MIXES, ids=lambda mix: "+".join(file.name for file in mix))
def test_mix_has_each_eviction_once_with_the_facts_of_all_its_files(mix: tuple[Path, ...]) -> None:
    wanted: dict[str, set[str]] = {}
    for file in mix:
        for kill in explain(file)["kills"]:
            wanted.setdefault(name_of(kill), set()).update(facts_of(kill))

    kills = explain(*mix)["kills"]

    assert len(kills) == 6
    assert {name_of(kill): facts_of(kill) for kill in kills} == wanted


def test_order_of_pods_and_events_does_not_matter(tmp_path: Path) -> None:
    both = write_list(tmp_path / "both.json", [*items_of(PODS), *items_of(EVENTS)])
    evicted = [item for item in items_of(EVENTS) if item["reason"] == "Evicted"]

    kills = explain(both)["kills"]

    assert sorted(map(name_of, kills)) == [item["involvedObject"]["name"] for item in evicted]
    assert kills == explain(PODS, EVENTS)["kills"] == explain(EVENTS, PODS)["kills"]


@pytest.mark.parametrize(
    ("mix", "is_asked"),
    [
        ([PODS], True),
        ([CASES / "explain-oom/quiet-log-is-ok/quiet.log", PODS], True),
        ([PODS, EVENTS], False),
        ([EVENTS], False),
        ([LOG, PODS], False),
        ([TABLES[0], PODS], False),
    ],
)
def test_events_are_asked_for_unless_they_or_kubelets_log_were_passed(
    mix: list[Path], is_asked: bool
) -> None:
    assert asks_for_events(explain(*mix)) is is_asked


@pytest.mark.parametrize("command", [["explain-oom", PODS], ["doctor", NODE, "-f", PODS]])
@pytest.mark.parametrize("reasons", [[], ["Scheduled"]], ids=["empty", "unrelated"])
def test_events_without_an_eviction_end_the_hint(
    command: list[Any], reasons: list[str], tmp_path: Path
) -> None:
    items = [item for item in items_of(EVENTS) if item["reason"] in reasons]
    events = write_list(tmp_path / "events.json", items)

    before = memqos(*command, "-o", "json").json
    after = memqos(*command, "-f", events, "-o", "json").json

    assert (asks_for_events(before), asks_for_events(after)) == (True, False)
    assert before["findings"] == after["findings"]


def test_empty_list_of_events_can_be_the_log_only_next_to_pods(tmp_path: Path) -> None:
    events = write_list(tmp_path / "events.json", [])

    assert explain(events, PODS)["kills"] == explain(PODS, events)["kills"]
    assert not asks_for_events(explain(events, PODS))
    assert explain(events)["status"] == "UNKNOWN"


def test_empty_list_cannot_be_the_log_next_to_pods_without_a_status(tmp_path: Path) -> None:
    events = write_list(tmp_path / "events.json", [])
    pods = write_list(tmp_path / "pods.json", [pod | {"status": {}} for pod in items_of(PODS)])

    assert explain(events, pods)["status"] == "UNKNOWN"


def test_large_pod_list_is_not_taken_for_an_empty_list_of_events(tmp_path: Path) -> None:
    pods = items_of(PODS)
    pods[0]["metadata"]["annotations"] = {"padding": "x" * (2 << 20)}
    large = write_list(tmp_path / "pods.json", pods)

    assert asks_for_events(memqos("doctor", NODE, "-f", large, "-o", "json").json)
    assert asks_for_events(explain_oom(None, parse_manifests(large.read_text())).to_dict())


@pytest.mark.parametrize(
    ("files", "advice"),
    [
        ([], "kubectl get events"),
        (["pods"], "kubectl get events"),
        (["no-events"], "kubectl get pods"),
        (["pods", "no-events"], "probably expired"),
    ],
)
def test_unknown_cause_asks_for_a_record_that_was_not_passed(
    files: list[str], advice: str, tmp_path: Path
) -> None:
    paths = {"pods": PODS, "no-events": write_list(tmp_path / "events.json", [])}
    options = [word for name in files for word in ("-f", paths[name])]

    screen = " ".join(memqos("explain-oom", LOG, *options).out.split())

    texts = ("kubectl get events", "kubectl get pods", "probably expired")
    assert [text for text in texts if text in screen] == [advice]


def test_eviction_by_an_autoscaler_does_not_make_the_objects_unusable(tmp_path: Path) -> None:
    event = next(item for item in items_of(EVENTS) if item["reason"] == "Evicted")
    event["message"] = "Evicted pod: Underutilized"
    from_karpenter = event | {"source": {}, "reportingComponent": "karpenter"}
    running = items_of(PODS)[-1]

    assert explain(write_list(tmp_path / "a.json", [running, from_karpenter]))["status"] == "OK"
    assert explain(write_list(tmp_path / "b.json", [running, event]))["status"] == "UNKNOWN"


def reworded(file: Path) -> Any:
    """Return an evicted pod or its Event, with a message that no kubelet has written so far."""
    for item in items_of(file):
        record = item.get("status", item)
        if record.get("reason") == "Evicted":
            record.update(message="The pod had to go.", conditions=[], containerStatuses=[])
            return item
    raise AssertionError(file)


@pytest.mark.parametrize("file", [EVENTS, PODS], ids=lambda file: file.name)
def test_eviction_with_an_unknown_message_is_not_ok(file: Path, tmp_path: Path) -> None:
    running = write_list(tmp_path / "running.json", items_of(PODS)[-1:])
    nothing = write_list(tmp_path / "nothing.json", [])
    unknown = write_list(tmp_path / "unknown.json", [reworded(file)])

    assert explain(running, nothing)["status"] == explain(nothing, running)["status"] == "OK"
    assert explain(running, unknown)["status"] == "UNKNOWN"
    assert explain(nothing, running, unknown)["status"] == "UNKNOWN"
    assert not explain_oom(running.read_text(), unknown.read_text()).report.is_conclusive


def test_evicted_pod_without_a_message_is_not_ok(tmp_path: Path) -> None:
    pod = reworded(PODS) | {"status": {"phase": "Failed", "reason": "Evicted"}}
    nothing = write_list(tmp_path / "nothing.json", [])
    pods = write_list(tmp_path / "pods.json", [items_of(PODS)[-1], pod])

    assert explain(nothing, pods)["status"] == "UNKNOWN"


@pytest.mark.parametrize(("host", "status"), [("worker-a", "UNKNOWN"), ("worker-b", "OK")])
def test_unknown_message_counts_only_for_the_log_of_its_node(
    host: str, status: str, tmp_path: Path
) -> None:
    log = tmp_path / "kubelet.log"
    log.write_text(f'Jan 03 08:00:00 {host} kubelet[7]: "Started kubelet"\n')
    running = items_of(PODS)[-1]
    running["spec"]["nodeName"] = "worker-b"

    report = explain(log, write_list(tmp_path / "a.json", [running, reworded(EVENTS)]))

    assert report["status"] == status


@pytest.mark.parametrize(
    ("source", "is_listed"),
    [
        ({"host": "worker-a"}, True),
        ({"host": "worker-b"}, False),
        ({"component": "karpenter"}, False),
    ],
)
def test_doctor_lists_an_unknown_message_only_from_the_kubelet_of_its_node(
    source: dict[str, str], is_listed: bool, tmp_path: Path
) -> None:
    event = reworded(EVENTS) | {"source": source, "reportingComponent": ""}
    running = write_list(tmp_path / "running.json", items_of(PODS)[-1:])
    events = write_list(tmp_path / "events.json", [event])

    screen = memqos("doctor", NODE, "-f", running, "-f", events).out

    assert (event["involvedObject"]["name"] in screen) is is_listed


def doctor_evictions(*files: Path) -> int:
    options = [word for file in files for word in ("-f", file)]
    findings = memqos("doctor", NODE, *options, "-o", "json").json["findings"]
    return sum(item["code"] == "eviction" for item in findings)


def test_doctor_uses_only_the_events_of_its_node(tmp_path: Path) -> None:
    moved = [item | {"source": {"host": "worker-b"}} for item in items_of(EVENTS)]

    assert doctor_evictions(PODS, EVENTS) == 6
    assert doctor_evictions(PODS, write_list(tmp_path / "events.json", moved)) == 4


def test_doctor_uses_the_events_if_the_pods_are_of_another_node(tmp_path: Path) -> None:
    pod = items_of(PODS)[-1]
    pod["spec"]["nodeName"] = "worker-b"

    assert doctor_evictions(write_list(tmp_path / "pods.json", [pod]), EVENTS) == 6


def test_doctor_refuses_events_without_pods() -> None:
    assert memqos("doctor", NODE, "-f", EVENTS, "-o", "json").json["status"] == "UNKNOWN"


@pytest.mark.parametrize("log", [LOG, PODS, *TABLES], ids=lambda file: file.name)
def test_library_accepts_events_without_pods(log: Path) -> None:
    kills = explain_oom(log.read_text(), EVENTS.read_text()).kills

    assert [(kill.event.node, kill.diagnoses[0].code) for kill in kills] == 6 * [
        ("worker-a", "eviction")
    ]


@pytest.mark.parametrize(("events", "is_asked"), [("", True), (EMPTY_LIST, False)])
def test_library_says_whether_it_had_the_events(events: str, is_asked: bool) -> None:
    text = PODS.read_text() + events

    for pods in (text, parse_manifests(text)):
        assert asks_for_events(explain_oom(None, pods).to_dict()) is is_asked
        assert asks_for_events(diagnose_node(NODE, pods=pods).to_dict()) is is_asked
