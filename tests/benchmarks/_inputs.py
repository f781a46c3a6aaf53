"""Inputs of any size for the benchmarks."""

from __future__ import annotations

import json
import random
import shutil
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from tests.support.inputs.vectors import v3_text


MIB = 1 << 20
NODES = Path(__file__).parents[2] / "examples" / "nodes"
QOS_CGROUPS = ("kubepods/besteffort", "kubepods/burstable", "kubepods/burstable", "kubepods")
NO_EVENTS = "low 0\nhigh 0\nmax 0\noom 0\noom_kill 0\noom_group_kill 0"
# The kernel writes about 60 counters.
STAT = "".join(f"{name} 4096\n" for name in ("anon", "file", "inactive_file", *range(57)))
TEAMS = 40
#: Kubernetes generates the ends of pod names from these.
NAME_LETTERS = "bcdfghjklmnpqrstvwxz2456789"
NO_STALL = "avg10=0.00 avg60=0.00 avg300=0.00 total=0"

DEPLOYMENT = """\
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app-{number}
  namespace: team-{team}
  labels:
    app.kubernetes.io/name: app-{number}
    app.kubernetes.io/managed-by: Helm
  annotations:
    description: "service {number} of team {team}"
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: app-{number}
  strategy:
    type: RollingUpdate
    rollingUpdate: {{maxSurge: 1, maxUnavailable: 0}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: app-{number}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9090"
    spec:
      serviceAccountName: app-{number}
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
      containers:
      - name: app
        image: registry.example.com/team-{team}/app-{number}:1.{number}
        args: ["--listen=:8080", "--log-level=info"]
        ports:
        - name: http
          containerPort: 8080
        - name: metrics
          containerPort: 9090
        env:
        - name: SETTING_0
          value: "value 0 of {number}"
        - name: SETTING_1
          value: "value 1 of {number}"
        - name: SETTING_2
          value: "value 2 of {number}"
        - name: SETTING_3
          value: "value 3 of {number}"
        - name: SETTING_4
          value: "value 4 of {number}"
        - name: SETTING_5
          value: "value 5 of {number}"
        livenessProbe:
          httpGet: {{path: /healthz, port: http}}
          initialDelaySeconds: 10
          periodSeconds: 10
        readinessProbe:
          httpGet: {{path: /ready, port: http}}
          periodSeconds: 5
        resources:
          requests:
            cpu: 100m
            memory: {request}Mi
          limits:
            memory: {limit}Mi
        volumeMounts:
        - name: config
          mountPath: /etc/app
          readOnly: true
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: config
        configMap:
          name: app-{number}
      - name: tmp
        emptyDir: {{}}
"""


def make_recording(samples: int, cgroups: int) -> Iterator[str]:
    """Yield the samples of a recording. Each sample changes 10% of the cgroups."""
    rng = random.Random(1)
    services = ("", "init", "system", "podruntime", "kubepods/besteffort", "kubepods/burstable")
    pods = [f"{QOS_CGROUPS[number % 4]}/pod{number:032x}" for number in range(cgroups)]
    paths = [*services, *pods][:cgroups]
    totals = dict.fromkeys(paths, 0)
    for number in range(samples):
        for path in rng.sample(paths, cgroups // 10):
            totals[path] += rng.randrange(1000)
        tree = {
            path: {
                "memory.pressure": "".join(
                    f"{line} avg10=0.{total % 100:02} avg60=0.00 avg300=0.00 total={total}\n"
                    for line in ("some", "full")
                ),
                "memory.current": f"{(total + 9) * 4096}\n",
                "memory.max": "max\n",
            }
            for path, total in totals.items()
        }
        yield json.dumps({"t": number / 2, "tree": tree}) + "\n"


def make_node(directory: Path, pods: int, containers: int = 3) -> tuple[Path, Path]:
    """Write a kubelet cgroup tree and its pod list, and return both paths."""
    root, items = directory / "cgroup", []
    burstable = root / "kubepods.slice/kubepods-burstable.slice"
    requested_bytes = pods * containers * 64 * MIB
    _make_cgroup(root / "kubepods.slice", pods * containers, {"memory.min": requested_bytes})
    _make_cgroup(burstable, pods * containers, {})
    for number in range(pods):
        uid = f"{number:08x}-0000-4000-8000-{number:012x}"
        cgroup = burstable / f"kubepods-burstable-pod{uid.replace('-', '_')}.slice"
        _make_cgroup(cgroup, containers, {"memory.max": containers * 256 * MIB})
        ids = {f"c{index}": f"{number * containers + index:064x}" for index in range(containers)}
        # 64 Mi + 0.9 * (256 Mi - 64 Mi), in whole pages: KEP-2570's formula.
        overrides = {"memory.high": 248299520, "memory.max": 256 * MIB}
        overrides |= {"memory.swap.max": 0, "memory.oom.group": 1}
        for container_id in ids.values():
            _make_cgroup(cgroup / f"cri-containerd-{container_id}.scope", 1, overrides)
        items.append(_make_pod(number, uid, ids))
    file = directory / "pods.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "PodList", "items": items}))
    return root, file


def make_node_root(directory: Path, pods: int) -> Path:
    """Write the root directory of a node with the Static policy, and return it."""
    root = shutil.copytree(NODES.parent / "before-reboot", directory / "node")
    cgroups, _ = make_node(root / "sys/fs", pods)
    with (root / "var/lib/kubelet/config.yaml").open("a") as config:
        config.write("memoryReservationPolicy: TieredReservation\nmemoryThrottlingFactor: 0.9\n")
    (cgroups / "cgroup.controllers").touch()
    (cgroups / "memory.stat").write_text(STAT)
    return root


def make_pinned_node(directory: Path, numa_nodes: int, pods: int) -> Path:
    """Write a node whose pods each have three pinned containers, and return its root directory.

    Each NUMA node has lost 1Mi since kubelet wrote the checkpoint.
    """
    root = shutil.copytree(NODES / "drifted", directory / "node")
    sysfs = root / "sys/devices/system/node"
    shutil.rmtree(sysfs)
    total, pinned = 65536 * MIB, 256 * MIB
    entries = {
        f"{number:08x}-0000-4000-8000-{number:012x}": {
            name: [{"numaAffinity": [number % numa_nodes], "type": "memory", "size": pinned}]
            for name in ("app", "proxy", "logs")
        }
        for number in range(pods)
    }
    state = {}
    for node in range(numa_nodes):
        (sysfs / f"node{node}/hugepages").mkdir(parents=True)
        meminfo = f"Node {node} MemTotal: {(total - MIB) // 1024} kB\n"
        (sysfs / f"node{node}/meminfo").write_text(meminfo)
        containers = 3 * len(range(node, pods, numa_nodes))
        reserved = 150 * MIB if node < 2 else 0  # as in the example's reservedMemory
        memory = {
            "total": total,
            "systemReserved": reserved,
            "allocatable": total - reserved,
            "reserved": containers * pinned,
            "free": total - reserved - containers * pinned,
        }
        state[node] = {
            "numberOfAssignments": containers,
            "memoryMap": {"memory": memory},
            "cells": [node],
        }
    (root / "proc/meminfo").write_text(f"MemTotal: {numa_nodes * (total - MIB) // 1024} kB\n")
    checkpoint = v3_text({"policyName": "Static", "machineState": state, "entries": entries})
    (root / "var/lib/kubelet/memory_manager_state").write_text(checkpoint)
    return root


def _make_pod(number: int, uid: str, ids: Mapping[str, str]) -> dict[str, object]:
    resources = {"requests": {"memory": "64Mi"}, "limits": {"memory": "256Mi"}}
    statuses = [
        {"name": name, "containerID": f"containerd://{container_id}"}
        for name, container_id in ids.items()
    ]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"p{number}", "namespace": "default", "uid": uid},
        "spec": {"containers": [{"name": name, "resources": resources} for name in ids]},
        "status": {"phase": "Running", "containerStatuses": statuses},
    }


def _make_cgroup(cgroup: Path, containers: int, overrides: Mapping[str, int]) -> None:
    """Write a cgroup whose usage and protection scale with the number of containers."""
    cgroup.mkdir(parents=True)
    contents: dict[str, object] = {
        "memory.current": containers * 96 * MIB,
        "memory.min": 0,
        "memory.low": containers * 64 * MIB,
        "memory.high": "max",
        "memory.max": "max",
        "memory.swap.max": "max",
        "memory.oom.group": 0,
        "memory.events": NO_EVENTS,
        "memory.stat": STAT.strip(),
        "cpuset.mems": "",
        "memory.pressure": f"some {NO_STALL}\nfull {NO_STALL}",
        "cgroup.events": "populated 1\nfrozen 0",
        **overrides,
    }
    for name, text in contents.items():
        (cgroup / name).write_text(f"{text}\n")
    # A cgroup has some 60 files; these are listed, and not read.
    for name in ("cgroup.procs", "cgroup.type", "cpu.stat", "io.stat"):
        (cgroup / name).touch()


class Workload(NamedTuple):
    """A Deployment with the container `app`."""

    namespace: str
    name: str
    request_mebibytes: int
    limit_mebibytes: int


def make_workloads(count: int) -> Iterator[Workload]:
    """Yield the names and sizes of the Deployments of `make_manifests`."""
    rng = random.Random(1)
    for number in range(count):
        request = rng.choice([64, 128, 256, 512, 1024])
        limit = request * rng.choice([1, 2, 4])
        yield Workload(f"team-{number % TEAMS}", f"app-{number}", request, limit)


def make_manifests(pods: int) -> Iterator[str]:
    """Yield Deployments."""
    for number, (_, _, request, limit) in enumerate(make_workloads(pods)):
        yield DEPLOYMENT.format(number=number, team=number % TEAMS, request=request, limit=limit)


def make_peaks(workloads: Iterable[Workload]) -> str:
    """Return Prometheus' response for a week in which each workload had four pods.

    Of 100 workloads, 3 have nearly reached their limit, and 10 have filled it with page cache.
    """
    rng = random.Random(1)
    series: list[tuple[dict[str, str], int]] = [({"memqos": "hours"}, 168)]
    for number, workload in enumerate(workloads):
        limit = workload.limit_mebibytes * MIB
        for _ in range(4):
            template_hash, suffix = ("".join(rng.choices(NAME_LETTERS, k=k)) for k in (10, 5))
            pod = f"{workload.name}-{template_hash}-{suffix}"
            labels = {"container": "app", "namespace": workload.namespace, "pod": pod}
            rss = int(limit * (0.98 if number % 100 < 3 else rng.uniform(0.2, 0.6)))
            working_set = limit if number % 100 >= 90 else rss + limit // 100
            series.append((labels | {"memqos": "rss"}, rss))
            series.append((labels | {"memqos": "working_set"}, working_set))
    result = [{"metric": labels, "value": [1800000000, str(value)]} for labels, value in series]
    response = {"status": "success", "data": {"resultType": "vector", "result": result}}
    return json.dumps(response, separators=(",", ":"))
