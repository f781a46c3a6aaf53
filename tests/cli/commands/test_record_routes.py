"""Pass the records of real nodes in every mix and by every route, and compare the answers."""

import json
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos import explain_oom
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

CAPTURES = CASES.parent / "inputs" / "real-records"
MIXES = [
    [log, *files]
    for log in ("dmesg.txt", "kernel.log", "kubelet.log", "pods.json", "events.json")
    for files in (["pods.json"], ["events.json"], ["pods.json", "events.json"])
    if log not in files
]
type Routes = Callable[[list[Any], list[Any]], Any]


def items_of(name: str) -> list[Any]:
    return list(json.loads((CAPTURES / name).read_text())["items"])


def as_list(items: list[Any]) -> dict[str, Any]:
    return {"apiVersion": "v1", "items": items, "kind": "List"}


def without_files(report: Any) -> Any:
    findings = [item | {"location": None} for item in report["findings"]]
    return report | {"findings": findings}


@pytest.fixture
def on_each_route(tmp_path: Path) -> Routes:
    """Return a function that asserts that all routes give the same report, and returns that."""

    def explain(pods: list[Any], events: list[Any]) -> Any:
        for name, items in {"pods": pods, "events": events, "both": pods + events}.items():
            (tmp_path / name).write_text(json.dumps(as_list(items)))
        (tmp_path / "yaml").write_text(yaml.safe_dump(as_list(pods + events)))
        reports = [explain_oom(None, pods + events).to_dict()]
        for log, *files in (["both"], ["yaml"], ["pods", "events"], ["events", "pods"]):
            options = [word for name in files for word in ("-f", tmp_path / name)]
            reports.append(memqos("explain-oom", tmp_path / log, *options, "-o", "json").json)
        first, *others = map(without_files, reports)
        assert others == [first] * len(others)
        return first

    return explain


@cache
def verdict(capture: str, log: str, *files: str) -> tuple[int, int]:
    """Return the exit code, and the number of kills and evictions."""
    options = [word for name in files for word in ("-f", CAPTURES / capture / name)]
    result = memqos("explain-oom", CAPTURES / capture / log, *options, "-o", "json")
    return result.code, len(result.json.get("kills", ()))


@pytest.mark.parametrize("capture", ["healthy", "one-eviction", "node-out-of-memory"])
@pytest.mark.parametrize("mix", MIXES, ids="+".join)
def test_mix_loses_no_kill_of_its_files_and_invents_none(capture: str, mix: list[str]) -> None:
    truth = json.loads((CAPTURES / capture / "truth.json").read_text())["count"]
    codes, counts = zip(*(verdict(capture, name) for name in mix), strict=True)

    code, count = verdict(capture, *mix)

    assert max(counts) <= count <= truth
    assert code == (1 if 1 in codes else 0)


def eviction() -> Any:
    return next(
        item for item in items_of("one-eviction/events.json") if item["reason"] == "Evicted"
    )


@pytest.mark.parametrize("capture", ["healthy", "one-eviction", "node-out-of-memory"])
def test_real_capture_has_one_answer(capture: str, on_each_route: Routes) -> None:
    report = on_each_route(items_of(f"{capture}/pods.json"), items_of(f"{capture}/events.json"))

    assert report["status"] == ("OK" if capture == "healthy" else "FAIL")


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    "words",
    ["Evicted", "OOMKilled", "exit code 137", "NodeHasInsufficientMemory", "failed to evict"],
)
def test_words_that_a_pod_chooses_are_no_sign_of_a_kill(words: str, on_each_route: Routes) -> None:
    pods, events = items_of("healthy/pods.json"), items_of("healthy/events.json")
    pods[0]["metadata"]["annotations"] = {"purpose": words}
    pods[0]["spec"]["containers"][0]["args"] = [f"kubectl get pods | grep '{words}'"]
    events[0] |= {"reason": "Unhealthy", "message": f"Readiness probe failed: {words}"}

    assert on_each_route(pods, events)["status"] == "OK"


def test_job_that_creates_a_cleanup_pod_is_no_sign_of_a_kill() -> None:
    template = {"spec": {"containers": [{"name": "app", "args": ["grep Evicted"]}]}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": template}}
    text = json.dumps(as_list([job, *items_of("healthy/pods.json")]))

    assert explain_oom(f"$ kubectl get jobs,pods -o json\n{text}").report.status() == "OK"


@pytest.mark.parametrize("name", ['"name": "worker', '"name": "app'], ids=["pod", "container"])
def test_kill_in_a_pod_with_a_masked_name_is_not_ok(name: str) -> None:
    pod = items_of("node-out-of-memory/pods.json")[-1]
    pod["status"]["containerStatuses"][0]["name"] = "app"
    text = json.dumps(as_list([pod])).replace(name, '"name": "<masked>')

    assert memqos("explain-oom", "-", stdin=text.encode()).code == 3


@pytest.mark.parametrize(
    "other",
    [
        "web-1   0/1   OOMKilled   0   5m",
        '{"message": "container died", "status": "OOMKilled"}',
        '[{"message": "hello"}, {"reason": "Evicted", "message": "The pod had to go."}]',
    ],
    ids=["table", "record", "array"],
)
def test_healthy_pods_hide_no_sign_of_a_kill_in_the_rest_of_the_file(other: str) -> None:
    text = f"{json.dumps(as_list(items_of('healthy/pods.json')))}\n{other}\n"

    assert memqos("explain-oom", "-", stdin=text.encode()).code == 3


def test_eviction_with_an_unknown_message_is_named(on_each_route: Routes) -> None:
    unknown = eviction() | {"message": "The pod had to go."}

    report = on_each_route(items_of("healthy/pods.json"), [unknown])

    assert report["status"] == "UNKNOWN"
    assert "shop/db-0" in json.dumps(report)


def test_memory_pressure_without_an_eviction_is_not_ok(on_each_route: Routes) -> None:
    events = [item for item in items_of("one-eviction/events.json") if item != eviction()]

    assert on_each_route(items_of("one-eviction/pods.json"), events)["status"] == "UNKNOWN"


def test_combined_event_is_one_eviction(on_each_route: Routes) -> None:
    message = f"(combined from similar events): {eviction()['message']}"

    report = on_each_route(items_of("healthy/pods.json"), [eviction() | {"message": message}])
    (row,) = explain_oom(f"shop 5m Warning Evicted pod/db-0 {message}\n").kills

    assert [(kill["pod"], kill["cause"]) for kill in report["kills"]] == [(row.pod, "eviction")]


def test_kill_of_the_runtime_in_an_event_gets_the_limit_of_its_pod(on_each_route: Routes) -> None:
    message = "container init was OOM-killed (memory limit too low?)"
    event = eviction() | {"reason": "FailedCreatePodSandBox", "message": message}
    pod = next(
        item for item in items_of("healthy/pods.json") if item["metadata"]["name"] == "db-0"
    )
    pod["spec"]["containers"][0]["resources"] = {"limits": {"memory": "1Gi"}}

    assert [item["code"] for item in on_each_route([pod], [event])["findings"]] == ["tmpfs"]


def test_kill_of_the_runtime_counts_after_an_earlier_run(on_each_route: Routes) -> None:
    pod = items_of("healthy/pods.json")[0]
    message = "container init was OOM-killed (memory limit too low?)"
    pod["status"]["containerStatuses"][0].update(
        state={"waiting": {"reason": "CreateContainerError", "message": message}},
        lastState={"terminated": {"reason": "Error", "exitCode": 1}},
    )

    assert len(on_each_route([pod], items_of("healthy/events.json"))["kills"]) == 1


def test_hint_for_an_exit_works_if_the_host_is_not_named_like_its_node() -> None:
    pod = items_of("healthy/pods.json")[0]
    pod["spec"]["nodeName"] = "i-0a1b2c3d"
    ended = {"reason": "Error", "exitCode": 137, "finishedAt": "2027-01-03T23:00:00Z"}
    pod["status"]["containerStatuses"][0]["lastState"] = {"terminated": ended}

    journal, dmesg = (
        explain_oom((CAPTURES / "healthy" / name).read_text(), [pod]).report
        for name in ("kernel.log", "dmesg.txt")
    )

    assert (journal.status(), dmesg.status()) == ("UNKNOWN", "OK")
    assert "dmesg" in journal.unchecked[0].message
