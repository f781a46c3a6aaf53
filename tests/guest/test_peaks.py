"""Preview a factor with the peaks that Prometheus took from kubelet, and then verify it."""

import json
import re
import shlex
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.cluster.control_plane import ControlPlane, run_control_plane
from tests.support.cluster.objects import plugin
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import KUBERNETES
from tests.support.docs.snippets import snippet
from tests.support.guest.deployment import Deployment
from tests.support.guest.joined_node import GuestNode, join_guest
from tests.support.guest.machine import Guest
from tests.support.guest.standalone_node import CONFIG_FILE, wait
from tests.support.memory_qos.saved_peaks import save_peaks
from tests.support.tools.prometheus import prometheus, query


MIB = 1 << 20
BURST_BYTES = 200 * MIB
# memory.high is 233.6Mi with the node's factor of 0.9, and 144Mi with the proposed one.
RESOURCES = {"requests": {"memory": "32Mi"}, "limits": {"memory": "256Mi"}}
FACTOR = 0.5
PREVIEW = f"--memory-throttling-factor={FACTOR}"
PLAN = f"plan-cgroups -n shop --node node-1 {PREVIEW}"
# After the signal, dd fills its buffer, and blocks on the pipe.
BURST_ON_SIGNAL = f"""
trap '/busybox dd if=/dev/zero bs={BURST_BYTES} count=1 | /busybox sleep 1000000' USR1
/busybox sleep 1000000 & wait
"""
STALL_CODES = ("livelock-suspected", "would-stall", "pressure")
KUBELET_API = "/api/v1/nodes/node-1/proxy"


class Cluster(NamedTuple):
    """A control plane, its only node, and the URL of the Prometheus that scrapes that node."""

    plane: ControlPlane
    node: GuestNode
    prometheus_url: str


@pytest.fixture
def cluster(guest: Guest, tmp_path: Path) -> Iterator[Cluster]:
    with run_control_plane() as plane:
        plane.start_controllers("deployment", "replicaset")
        with join_guest(guest, plane) as node:
            # With huge pages, a throttled container would finish its allocation in a minute.
            node.shell("echo never >/sys/kernel/mm/transparent_hugepage/enabled")
            (kubelet_port,) = plane.kubelets.forwards.values()
            job = {
                "job_name": "cadvisor",
                "scrape_interval": "10s",  # cAdvisor takes no more samples than this.
                "scheme": "https",
                "tls_config": {"insecure_skip_verify": True},
                "metrics_path": "/metrics/cadvisor",
                "static_configs": [{"targets": [f"127.0.0.1:{kubelet_port}"]}],
            }
            with prometheus(
                tmp_path / "data", job, rules=[KUBERNETES / "stall-alert/rules.yaml"]
            ) as url:
                yield Cluster(plane, node, url)


class Container:
    """The container of a Deployment's only pod, as the kernel sees it."""

    def __init__(self, node: GuestNode, app: Deployment) -> None:
        """Wait until the rollout has ended, and the container is ready for the signal."""
        app.kubectl("rollout", "status")
        (pod,) = wait("the end of the old pod", lambda: len(pods := app.pods()) == 1 and pods)
        identifier = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
        self.node, self.pod = node, pod["metadata"]["name"]
        self.cgroup = f"/sys/fs/cgroup/kubepods/burstable/pod{pod['metadata']['uid']}/{identifier}"
        wait("the shell and its child", lambda: len(self.read("cgroup.procs").split()) == 2)

    def read(self, file: str) -> str:
        """Return a file of the cgroup."""
        return self.node.shell(f"cat {self.cgroup}/{file}")

    def counter(self, file: str, name: str) -> int:
        """Return a value from a file that has a name and a number on each line."""
        return int(dict(map(str.split, self.read(file).splitlines()))[name])

    def has_allocated(self) -> bool:
        """Return whether the burst is complete."""
        return self.counter("memory.stat", "anon") >= BURST_BYTES

    def is_stalled(self) -> bool:
        """Return whether all processes have waited for memory for most of the recent time."""
        (percent,) = re.findall(r"full avg10=(\S+)", self.read("memory.pressure"))
        return float(percent) > 80

    def burst(self) -> None:
        """Start the burst, and wait until it is complete or the container is stalled."""
        shell = min(map(int, self.read("cgroup.procs").split()))
        self.node.shell(f"kill -USR1 {shell}")
        wait("the end of the burst", lambda: self.has_allocated() or self.is_stalled())


def wait_for_sample(cluster: Cluster, pod: str, at_least_bytes: int) -> None:
    """Wait until Prometheus has seen a pod's container with this much anonymous memory."""
    expression = f'container_memory_rss{{pod="{pod}",container="app"}} >= {at_least_bytes}'
    wait(expression, lambda: query(cluster.prometheus_url, expression, int(time.time())))


def set_factor(cluster: Cluster) -> None:
    """Restart kubelet with the proposed factor."""
    config = json.loads(cluster.node.shell(f"cat {CONFIG_FILE}"))
    text = json.dumps(config | {"memoryThrottlingFactor": FACTOR})
    cluster.node.shell(f"echo '{text}' >{CONFIG_FILE} && kill $(cat /tmp/kubelet.pid)")

    def has_factor() -> bool:
        status, configz = cluster.plane.request("GET", f"{KUBELET_API}/configz")
        return status == 200 and configz["kubeletconfig"]["memoryThrottlingFactor"] == FACTOR

    wait("kubelet", has_factor)


def plan_manifest(plane: ControlPlane, *options: str) -> CommandResult:
    """Preview the factor for the Deployment's manifest, without a node."""
    manifest = plane.kubectl("get", "deployment/app", "-n", "shop", "-o", "yaml").stdout
    return memqos("plan-cgroups", "-", PREVIEW, *options, stdin=manifest.encode())


def preview_by_each_route(plane: ControlPlane, peaks: Path) -> list[CommandResult]:
    """Preview the factor with peaks, for the manifest and with both commands of the plugin."""
    options = (f"--peaks={peaks}", "--output=json")
    return [
        plan_manifest(plane, *options),
        plugin(plane, f"{PLAN} {shlex.join(options)}", user="admin"),
        plugin(plane, f"status {PREVIEW} {shlex.join(options)}", user="admin"),
    ]


def advised_limit(result: CommandResult) -> str:
    """Return the limit that the fix for the only stall sets."""
    (stall,) = (item for item in result.json["findings"] if item["code"] == "would-stall")
    ((field, size),) = stall["advice"]["fields"].items()
    assert field == "containers[app].resources.limits.memory"
    return str(size)


def stalls_in_status(plane: ControlPlane) -> list[tuple[str, str, str]]:
    """Return the code, the workload and the container of each finding about a present stall."""
    findings = plugin(plane, "status -o json", user="admin").json["findings"]
    stalls = (item for item in findings if item["code"] in STALL_CODES)
    return [(item["code"], item["workload"], item["container"]) for item in stalls]


def alerts(url: str, pod: str) -> list[float]:
    """Return a value for each alert about a pod's container that is pending or fires."""
    labels = f'alertname="ContainerWaitsForMemory",namespace="shop",pod="{pod}",container="app"'
    return query(url, f"ALERTS{{{labels}}}", int(time.time()))


def test_burst_of_a_former_pod_stalls_with_the_factor_unless_it_gets_the_advised_limit(
    cluster: Cluster, tmp_path: Path
) -> None:
    plane, node, url = cluster
    app = Deployment(plane, "shop")
    app.create(BURST_ON_SIGNAL, RESOURCES, min_ready_seconds=0)
    former = Container(node, app)
    former.burst()
    assert former.has_allocated()
    wait_for_sample(cluster, former.pod, BURST_BYTES)
    app.kubectl("rollout", "restart")
    wait_for_sample(cluster, Container(node, app).pod, 1)

    reading = plugin(plane, f"{PLAN} -o json", user="admin")
    assert reading.code == 0
    assert [row["source"] for row in reading.json["workloadUsage"]] == ["reading"]

    peaks = save_peaks(plan_manifest(plane).out, url, tmp_path)
    previews = preview_by_each_route(plane, peaks)
    assert [result.code for result in previews] == [1, 1, 1]
    assert [result.json["workloadUsage"][0]["pod"] for result in previews] == [former.pod] * 3
    (limit,) = {advised_limit(result) for result in previews}

    set_factor(cluster)
    app.kubectl("rollout", "restart")
    throttled = Container(node, app)
    throttled.burst()
    assert not throttled.has_allocated()
    assert throttled.counter("memory.events", "high") > 0
    livelock = [("livelock-suspected", "Deployment/shop/app", "app")]
    wait("the stall in status", lambda: stalls_in_status(plane) == livelock)
    assert plugin(plane, "status", user="admin").code == 1
    wait("the alert", lambda: alerts(url, throttled.pod))
    (waited,) = query(url, snippet("docs/memory-qos.md", "waiting_seconds"), int(time.time()))
    assert waited > 0

    app.kubectl("set", "resources", f"--limits=memory={limit}")
    resized = Container(node, app)
    resized.burst()
    assert resized.has_allocated()
    assert resized.counter("memory.events", "high") == 0
    assert [result.code for result in preview_by_each_route(plane, peaks)] == [0, 0, 0]
    wait_for_sample(cluster, resized.pod, BURST_BYTES)
    assert (stalls_in_status(plane), alerts(url, resized.pod)) == ([], [])
    assert plugin(plane, "status", user="admin").code == 0
