"""Tests of the public `explain_oom`."""

import json
from collections.abc import Callable
from typing import Any

import pytest
import yaml

from memqos import Status, explain_oom, parse_manifests
from memqos.errors import InputError
from memqos.triage.arguments import as_pod_list
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


QUIET_LOG = "[    0.000000] Linux version 6.12.0\n"
KILL = "Out of memory: Killed process 7 (app) total-vm:8kB, anon-rss:4kB, file-rss:0kB"
#: Each converts a PodList into another kind of ``pods`` argument.
FORMS: dict[str, Callable[[Any], Any]] = {
    "json": json.dumps,
    "yaml": yaml.safe_dump,
    "mapping": dict,
    "iterator": lambda pods: iter(pods["items"]),
    "parsed": parse_manifests,
}


def replica(number: int, *, node: str = "worker", reason: str = "OOMKilled") -> dict[str, Any]:
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "controller": True}
    ended = {"reason": reason, "finishedAt": f"2025-01-01T00:00:0{number}Z"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": f"db-{number}",
            "namespace": "shop",
            "uid": f"00000000-0000-0000-0000-00000000000{number}",
            "ownerReferences": [owner],
        },
        "spec": {
            "nodeName": node,
            "containers": [{"name": "app", "resources": {"limits": {"memory": "1Gi"}}}],
        },
        "status": {"containerStatuses": [{"name": "app", "lastState": {"terminated": ended}}]},
    }


def pod_list(*pods: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "List", "items": list(pods)}


@pytest.mark.parametrize("log", [None, QUIET_LOG])
@pytest.mark.parametrize("form", FORMS)
def test_kills_name_each_victim_of_a_workload(form: str, log: str | None) -> None:
    analysis = explain_oom(log, FORMS[form](pod_list(replica(0), replica(1))))

    (finding,) = analysis.report.failures()
    assert [(kill.pod, kill.container, kill.diagnoses[0].code) for kill in analysis.kills] == [
        ("shop/db-0", "app", finding.code),
        ("shop/db-1", "app", finding.code),
    ]


@pytest.mark.parametrize(("reason", "status"), [("OOMKilled", "FAIL"), ("Completed", "OK")])
@pytest.mark.parametrize("form", FORMS)
def test_pods_without_a_log_get_the_answer_of_the_command(
    form: str, reason: str, status: str
) -> None:
    pods = pod_list(replica(0, reason=reason))
    printed = memqos("explain-oom", "-", "-o", "json", stdin=json.dumps(pods).encode()).json

    returned = explain_oom(None, FORMS[form](pods)).to_dict()

    assert returned["status"] == status
    assert returned | {"findings": None} == printed | {"findings": None}  # They name the input.


@pytest.mark.parametrize("log", [None, QUIET_LOG])
@pytest.mark.parametrize("form", FORMS)
def test_evicted_pod_that_ended_as_succeeded_is_found(form: str, log: str | None) -> None:
    pod = yaml.safe_load((CASES / "explain-oom/evicted-pod-completed/hard-exit0.yaml").read_text())

    (kill,) = explain_oom(log, FORMS[form](pod_list(pod))).kills

    assert (kill.pod, kill.diagnoses[0].code) == ("default/hard-exit0", "eviction")
    assert kill.event.when == pod["status"]["conditions"][0]["lastTransitionTime"]


@pytest.mark.parametrize("log", [None, QUIET_LOG])
@pytest.mark.parametrize("form", FORMS)
def test_pending_pod_has_no_kills(form: str, log: str | None) -> None:
    pod = replica(0, node="") | {"status": {"phase": "Pending"}}

    analysis = explain_oom(log, FORMS[form](pod_list(pod)))

    assert (analysis.kills, analysis.report.status()) == ((), Status.OK)


@pytest.mark.parametrize("missing", ["kind", "spec"])
def test_pending_pod_is_recognized_by_its_kind_or_its_spec(missing: str) -> None:
    pod = replica(0) | {"status": {"phase": "Pending"}}
    del pod[missing]

    assert explain_oom(None, json.dumps(pod_list(pod))).kills == ()


def test_pending_pod_reports_the_kill_of_its_init_container() -> None:
    pod = replica(0)
    pod["spec"] |= {"initContainers": pod["spec"]["containers"], "containers": [{"name": "main"}]}
    statuses = pod["status"]["containerStatuses"]
    pod["status"] = {"phase": "Pending", "initContainerStatuses": statuses}

    assert [kill.container for kill in explain_oom(None, pod).kills] == ["app"]


@pytest.mark.parametrize(
    "pods",
    [
        [],
        [None],
        pod_list(),
        replica(0) | {"status": {}},
        replica(0) | {"status": {"phase": "Running"}},
        json.dumps(replica(0) | {"kind": "Sandbox", "status": {"phase": "Pending"}}),
        json.dumps(pod_list({"spec": {"volumeName": "data"}, "status": {"phase": "Pending"}})),
    ],
)
def test_objects_that_cannot_show_a_kill_are_refused(pods: Any) -> None:
    with pytest.raises(InputError):
        explain_oom(None, pods)


def test_manifests_for_one_node_have_only_its_kills() -> None:
    pods = parse_manifests([replica(0), replica(1, node="other")], node_name="other")

    assert [kill.pod for kill in explain_oom(None, pods).kills] == ["shop/db-1"]


@pytest.mark.parametrize(
    ("log", "pods"), [("", [replica(0)]), ("\n", ()), (None, ()), (None, ""), (QUIET_LOG, "")]
)
def test_empty_input_is_refused(log: str | None, pods: Any) -> None:
    with pytest.raises(InputError):
        explain_oom(log, pods)


def test_parsed_manifests_keep_the_heap_size_but_no_passwords() -> None:
    pod = replica(0)
    pod["metadata"]["annotations"] = {
        "kubectl.kubernetes.io/last-applied-configuration": "hunter2"
    }
    pod["spec"]["containers"][0] |= {
        "env": [{"name": "JAVA_OPTS", "value": "-Dpassword=hunter2 -XX:MaxRAMPercentage=95"}],
        "command": ["start", "hunter2"],
        "args": ["hunter2"],
    }
    secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"password": "hunter2"}}

    parsed = parse_manifests([pod, secret])

    assert "hunter2" not in parsed.pod_list
    (running,) = as_pod_list(parsed).running()
    assert running.containers[0].max_ram_percentage == 95


@pytest.mark.parametrize("log", [None, QUIET_LOG])
@pytest.mark.parametrize("form", FORMS)
def test_workload_without_running_pods_is_refused(form: str, log: str | None) -> None:
    spec = {"template": {"spec": {"containers": [{"name": "app"}]}}}
    web = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a"}, "spec": spec}
    pods = FORMS[form](pod_list(web))

    with pytest.raises(InputError):
        explain_oom(log, pods)


def export_with_forged_kill(padding: int) -> str:
    forged = f"{'x' * padding}\n\n_TRANSPORT=kernel\nMESSAGE={KILL}".encode()
    data = b"__CURSOR=a\n_TRANSPORT=kernel\nMESSAGE=Linux version 6.12.0\n\n"
    data += b"__CURSOR=b\n_TRANSPORT=stdout\nSYSLOG_IDENTIFIER=kubelet\nMESSAGE\n"
    data += len(forged).to_bytes(8, "little") + forged + b"\n\n"
    return data.decode(errors="replace")


def test_binary_field_of_a_journal_export_cannot_forge_a_kill() -> None:
    assert explain_oom(export_with_forged_kill(padding=1)).report.status() is Status.OK


def test_journal_export_whose_lengths_were_lost_in_decoding_is_refused() -> None:
    with pytest.raises(InputError, match="journalctl -o json"):
        explain_oom(export_with_forged_kill(padding=100))


@pytest.mark.parametrize(
    ("heap", "limit", "is_fixed"),
    [("6g", "2Gi", False), ("6g", "8Gi", True), ("512m", "1Gi", True)],
)
def test_newer_pod_has_the_fix_only_if_its_heap_fits(
    heap: str, limit: str, is_fixed: bool
) -> None:
    victim, newer = replica(0), replica(1, reason="Completed")
    victim["spec"]["containers"][0]["command"] = ["java", "-Xmx6g"]
    newer["spec"]["containers"][0] |= {
        "command": ["java", f"-Xmx{heap}"],
        "resources": {"limits": {"memory": limit}},
    }

    (finding,) = explain_oom(None, [victim, newer]).report.findings

    assert ("-Xmx6g" not in finding.advice.explanation) is is_fixed
