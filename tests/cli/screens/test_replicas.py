"""Screens show the equal replicas of a workload once, with their number."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.benchmarks._inputs import make_node_root
from tests.support.commands.program import memqos
from tests.support.memory_qos.plan_command import deployment, pod_manifest, stream
from tests.support.memory_qos.plans import resources


def replicas(owner: str, count: int, kind: str = "StatefulSet", **resources: Any) -> list[Any]:
    pods = [
        pod_manifest(f"{owner}-{kind[0].lower()}{number}", **resources) for number in range(count)
    ]
    for number, item in enumerate(pods):
        item["metadata"]["uid"] = item["metadata"]["name"]
        item["metadata"]["ownerReferences"] = [{"kind": kind, "name": owner, "controller": True}]
        item["spec"]["nodeName"] = f"node-{number % 2}"
    return pods


def screen(command: str, pods: list[Any], *options: str | Path) -> str:
    return memqos(command, "-", *options, stdin=stream(*pods)).out


def row_names(text: str) -> list[str]:
    return re.findall(r"^(\w+/\S+(?: \(\d+ pods\))?)  ", text, re.MULTILINE)


@pytest.mark.parametrize("command", ["plan-cgroups", "list-killable"])
def test_row_is_shared_only_with_the_same_owner_and_values(command: str) -> None:
    sizes = resources("1Gi", "2Gi")
    pods = replicas("web", 6, **sizes) + replicas("web", 2, "DaemonSet", **sizes)
    pods[0]["spec"]["containers"][0]["resources"] = resources("1Gi", "3Gi")
    pods[1]["metadata"]["namespace"] = "other"
    del pods[2]["metadata"]["ownerReferences"]

    assert sorted(row_names(screen(command, pods))) == [
        "default/web (2 pods)",
        "default/web (3 pods)",
        "default/web-s0",
        "default/web-s2",
        "other/web-s1",
    ]
    assert len(row_names(screen(command, pods, "-v"))) == 8


def test_invalid_name_of_an_owner_is_not_shown() -> None:
    pods = replicas("web", 2)
    for item in pods:
        item["metadata"]["ownerReferences"][0]["name"] = "web   never"

    assert row_names(screen("list-killable", pods)) == ["default/web-s0", "default/web-s1"]


def test_assumed_replicas_share_a_row() -> None:
    text = screen("plan-cgroups", [deployment("web", 20, **resources("1Gi"))], "--replicas")

    assert row_names(text) == ["default/web (20 pods)"]


def test_comparison_groups_its_tables_and_findings_only_in_text(tmp_path: Path) -> None:
    config = tmp_path / "next.yaml"
    config.write_text(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
        "memoryThrottlingFactor: 0.8\nmemoryReservationPolicy: TieredReservation\n"
    )
    pods = replicas("db", 8, limits={"memory": "2Gi", "cpu": 1})
    pods[7]["spec"]["containers"][0]["resources"] = {"limits": {"memory": "1Gi", "cpu": 1}}
    pods += replicas("web", 6, **resources("1Gi", "2Gi")) + replicas(
        "api", 1, **resources("1Gi", "4Gi")
    )

    text = screen("plan-cgroups", pods, "--diff", config)
    document = json.loads(screen("plan-cgroups", pods, "--diff", config, "-o", "json"))

    names = [name.removeprefix("default/") for name in row_names(text)]
    assert names == ["db (7 pods)", "db-s7", "web (6 pods)", "api-s0"]
    assert re.search(r"Pod/default/db-s0\s+and\s+6\s+more\s+replicas", text)
    assert "Pod/default/db-s7" in text
    assert len(document["summary"]["leastRoom"]) == 5
    assert [item["code"] for item in document["findings"]].count("min-equals-max") == 8


@pytest.mark.parametrize("command", ["audit-cgroups", "doctor"])
def test_replicas_on_a_node_share_a_finding(command: str, tmp_path: Path) -> None:
    root = make_node_root(tmp_path, 7)
    pods = json.loads((root / "sys/fs/pods.json").read_text())["items"]
    for item, owner in zip(pods, ["web"] * 6 + ["db"], strict=True):
        item["metadata"]["ownerReferences"] = [{"kind": "Job", "name": owner, "controller": True}]
    for file in root.rglob("cri-containerd-*/memory.max"):
        if int(file.parent.stem[-2:], 16) % 3 == 0:  # the first container of each pod
            file.write_text(f"{2**30}\n")

    text = memqos(command, root, "-f", "-", "--fail-on=value-differs", stdin=stream(*pods)).out

    assert re.findall(r"(?:\[value-differs\]|same problem affects:)\s+(.*)", text) == [
        "default/p0, container c0 and 5 more replicas",
        "default/p6, container c0",
    ]


@pytest.mark.parametrize("kernel", ["6.12.1", "6.12.1-talos"])
def test_each_throttled_replica_keeps_its_own_step(kernel: str, tmp_path: Path) -> None:
    root = make_node_root(tmp_path, 2)
    pods = json.loads((root / "sys/fs/pods.json").read_text())["items"]
    for item in pods:
        item["metadata"]["ownerReferences"] = [{"kind": "Job", "name": "web", "controller": True}]
    throttled = sorted(root.rglob("cri-containerd-*"))[::3]  # the first container of each pod
    stall = "avg10=99.00 avg60=99.00 avg300=99.00 total=900000000"
    for cgroup in throttled:
        (cgroup / "memory.current").write_text(f"{250 * 2**20}\n")
        (cgroup / "memory.pressure").write_text(f"some {stall}\nfull {stall}\n")
    options = ("--kernel", kernel, "--fail-on", "warning")

    text = memqos("audit-cgroups", root, "-f", "-", *options, stdin=stream(*pods)).out

    assert [cgroup.name in text for cgroup in throttled] == [True, True]


def test_killable_table_is_bounded_and_keeps_a_protected_pod() -> None:
    pods = [item for number in range(10, 30) for item in replicas(f"app{number}", 2)]

    text = screen("list-killable", pods, "--protect", "default/app29-s1")

    assert row_names(text) == [f"default/app{n} (2 pods)" for n in (*range(10, 24), 29)]
    assert "-v to see 10 more rows" in text
    assert "error[protected-pod-killable] default/app29-s1\n" in text
    assert screen("list-killable", pods, "-o", "wide").count("\nPod/default/") == 40


def test_ranking_that_reads_the_path_scores_each_replica(tmp_path: Path) -> None:
    config = tmp_path / "oom.yaml"
    config.write_text(
        "apiVersion: v1alpha1\nkind: OOMConfig\n"
        """cgroupRankingExpression: 'path.contains("s1") ? 1.0 : 0.0'\n"""
    )

    text = screen("list-killable", replicas("web", 3), "--config", config)

    assert row_names(text) == ["default/web-s1", "default/web (2 pods)"]


def test_plan_for_many_nodes_starts_with_the_workloads_that_have_the_most_pods() -> None:
    limits = {"memory": "1Gi", "cpu": 1}
    pods = [item for n in range(1, 11) for item in replicas(f"db{n}", n, limits=limits)]
    for number, item in enumerate(pods):
        item["spec"]["nodeName"] = f"node-{number}"
    policy = "--memory-reservation-policy=TieredReservation"

    start = screen("plan-cgroups", pods, policy, "--capacity=8Gi").partition("WORKLOAD")[0]

    assert list(map(int, re.findall(r"\((\d+)\spods\)", start))) == [10, 9, 8, 7, 6, 5, 4, 3]
    assert re.search(r"(?s)has\s8Gi.*status\s--diff.*10\sworkloads.*2\smore", start)
    assert start.count("OOM-killed") == 1
    start = screen("plan-cgroups", pods, policy, "--capacity=8Gi", "-v").partition("WORKLOAD")[0]
    assert len(set(re.findall(r"default/db\d+", start))) == 10


def test_static_pods_of_the_same_name_are_one_workload() -> None:
    pods: list[Any] = []
    for number in range(16):
        for name in ("proxy", "etcd")[: 2 if number < 3 else 1]:
            item = pod_manifest(f"{name}-node-{number}", limits={"memory": "1Gi", "cpu": 1})
            annotations = {"kubernetes.io/config.mirror": f"{len(pods):032x}"}
            item["metadata"] |= {"uid": item["metadata"]["name"], "annotations": annotations}
            item["spec"]["nodeName"] = f"node-{number}"
            pods.append(item)

    text = screen("plan-cgroups", pods, "--memory-reservation-policy=TieredReservation")

    assert re.search(r"2 workloads:\s+default/proxy \(16 pods\), default/etcd \(3 pods\)", text)
    assert sorted(row_names(text)) == ["default/etcd (3 pods)", "default/proxy (16 pods)"]


def test_plan_for_several_nodes_has_all_pods_and_names_the_largest() -> None:
    nodes = [
        {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": f"node-{number}"},
            "status": {"capacity": {"memory": size}},
        }
        for number, size in enumerate(("8Gi", "16Gi"))
    ]

    text = screen("plan-cgroups", [*nodes, *replicas("web", 4, **resources("1Gi"))])

    assert "node-1" in text.splitlines()[1]
    assert row_names(text) == ["default/web (4 pods)"]
