"""Compare ``kubectl memqos status`` with ``kubectl get nodes,pods -A -o json``.

Run with ``python -m tests.benchmarks.cluster_status``. etcd and kube-apiserver are real. The API
server proxies /configz over TLS to simulated kubelets in this process, which return the response
of a real kubelet 1.34 with Memory QoS on. A quarter of the pods have a finding.
Each kubelet also returns a real Summary API entry for each of its pods, and some
pods are near the planned memory.high.
"""

import json
import resource
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from statistics import median
from tempfile import NamedTemporaryFile
from typing import Any

from tests.benchmarks._inputs import Workload
from tests.support.cluster.control_plane import VERSION, ControlPlane, run_control_plane
from tests.support.cluster.objects import node_object, pod_object
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.paths import ROOT


SIZES = ((50, 2_000), (500, 15_000))
RUNS = 3
REPLICAS = 10
CONFIGZ = ROOT / "tests/data/kubernetes/configz-1.34.json"
SUMMARY = ROOT / "tests/data/usage/summary.json"
PROPOSAL = KUBELET_HEADER + "memoryThrottlingFactor: 0.8"


def make_workload(number: int) -> Workload:
    """Return the name and the sizes of a Deployment."""
    request = 64 + number % 100
    return Workload("default", f"app-{number}", request, 2 * request if number % 4 else request)


def make_pod(number: int, node: str, replicas: int) -> dict[str, Any]:
    """Return a replica of a Deployment, with a few of the fields that real pods have."""
    namespace, name, request, limit = make_workload(number // replicas)
    pod = pod_object(f"{namespace}/{name}-{number}", node, f"{request}Mi", f"{limit}Mi", name)
    pod["spec"]["volumes"] = [{"name": "config", "configMap": {"name": name}}]
    pod["spec"]["containers"][0] |= {
        "env": [{"name": f"SETTING_{index}", "value": "value"} for index in range(3)],
        "volumeMounts": [{"name": "config", "mountPath": "/etc/app"}],
    }
    return pod


def populate(plane: ControlPlane, nodes: int, pods: int, replicas: int = REPLICAS) -> None:
    """Create the nodes and spread the pods evenly over them."""
    config = json.loads(CONFIGZ.read_text())["kubeletconfig"]
    addresses = {
        f"node-{index}": f"10.1.{index // 250}.{index % 250 + 1}" for index in range(nodes)
    }
    plane.kubelets.configs.update(dict.fromkeys(addresses.values(), config))
    plane.create_all(
        "/api/v1/nodes",
        (node_object(name, f"v{VERSION}", address) for name, address in addresses.items()),
    )
    plane.create_all(
        "/api/v1/namespaces/default/pods",
        (make_pod(number, f"node-{number % nodes}", replicas) for number in range(pods)),
    )
    real = json.loads(SUMMARY.read_text())
    plane.kubelets.summaries.update({key: real | {"pods": []} for key in addresses.values()})
    for pod in plane.call("GET", "/api/v1/pods")["items"]:
        summary = plane.kubelets.summaries[addresses[pod["spec"]["nodeName"]]]
        summary["pods"].append(pod_stats(real["pods"][0], pod["metadata"]["uid"]))


def pod_stats(real: dict[str, Any], uid: str) -> dict[str, Any]:
    """Return a real pod's statistics for another pod, with 112Mi of anonymous memory."""
    memory = real["memory"] | {"usageBytes": 120 << 20, "rssBytes": 112 << 20}
    container = real["containers"][0] | {"name": "app", "memory": memory}
    reference = real["podRef"] | {"uid": uid}
    return real | {"podRef": reference, "memory": memory, "containers": [container]}


def peak_memory_kib(pid: int) -> int:
    """Add up the peak resident memory of a process and its current children."""
    with suppress(OSError, IndexError):  # it has exited
        own = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0])
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return own + sum(peak_memory_kib(int(child)) for child in children)
    return 0


def children_cpu_seconds() -> float:
    """Return the CPU time of all descendants that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(plane: ControlPlane, command: str) -> tuple[float, float]:
    """Return the median CPU seconds and the peak megabytes of a command with its children."""
    seconds = []
    peak_kib = 0
    for _ in range(RUNS):
        before = children_cpu_seconds()
        process = subprocess.Popen(
            command.split(), env=plane.environment, stdout=subprocess.DEVNULL
        )
        while process.poll() is None:
            peak_kib = max(peak_kib, peak_memory_kib(process.pid))
            time.sleep(0.02)
        assert process.returncode == 0, command  # so no node was UNKNOWN
        seconds.append(children_cpu_seconds() - before)
    return median(seconds), peak_kib * 1024 / 1e6


def main() -> None:
    """Print a Markdown table."""
    print("| Nodes | Pods | `kubectl get` | `status` | CPU ratio | `status --diff` | CPU ratio |")
    print("| --- | --- | --- | --- | --- | --- | --- |")
    for nodes, pods in SIZES:
        with run_control_plane() as plane, NamedTemporaryFile("w", suffix=".yaml") as proposal:
            print(PROPOSAL, file=proposal, flush=True)
            populate(plane, nodes, pods)
            baseline = measure(plane, "kubectl get nodes,pods -A -o json")
            status = measure(plane, "kubectl memqos status")
            preview = measure(plane, f"kubectl memqos status --diff {proposal.name}")
        cells = [f"{baseline[0]:.1f} s, {baseline[1]:.0f} MB"]
        for cpu, memory in (status, preview):
            cells += [f"{cpu:.1f} s, {memory:.0f} MB", f"{cpu / baseline[0]:.2f}"]
        print(f"| {nodes} | {pods:,} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
