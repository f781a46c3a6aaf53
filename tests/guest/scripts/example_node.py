"""Capture examples/worker-1 in the guest. Started by hack/capture_example_node.py.

Usage:
    example_node.py measure   run a load test with Memory QoS on, roll back, and repeat the test
    example_node.py reboot    start kubelet with the checkpoint of the first boot
"""

import json
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from tests.guest.scripts import real_kubelet
from tests.guest.scripts.real_kubelet import CGROUPS, CHECKPOINT, IN, KUBELET, WORK, wait_for


GUARANTEED = {"cpu": "500m", "memory": "512Mi"}
#: The container name, its resources and its memory usage in MiB, by pod.
PODS: dict[str, tuple[str, dict[str, Any], int]] = {
    "web": ("web", {"requests": {"memory": "128Mi"}, "limits": {"memory": "256Mi"}}, 186),
    "api": ("api", {"requests": {"memory": "64Mi"}}, 80),
    "db": ("postgres", {"requests": GUARANTEED, "limits": GUARANTEED}, 120),
    "report": ("report", {}, 40),
}
#: With this much page cache, web exceeds memory.high but stays below its limit.
CACHE_MIB = 54
CACHE_FILE = "/scratch/assets"
LOAD_SECONDS = 30


class Kubelet(real_kubelet.Kubelet):
    """The kubelet of worker-1."""

    def __init__(self, *, memory_qos: bool) -> None:
        config = {**real_kubelet.CONFIG, "featureGates": {"MemoryQoS": memory_qos}}
        del config["memoryReservationPolicy"]
        if not memory_qos:
            del config["memoryThrottlingFactor"]
        self.config = KUBELET / "config.yaml"
        self.config.write_text(json.dumps(config))
        self.log = WORK / "kubelet.log"
        command = ["kubelet", f"--config={self.config}", "--hostname-override=worker-1"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def cgroups(self) -> dict[str, Path]:
        """Return the cgroup of each running container, by container name."""
        return {
            status["name"]: cgroup
            for pod in self.pods()["items"] or []
            for status in pod["status"].get("containerStatuses", ())
            if "running" in status["state"]
            for cgroup in CGROUPS.glob(f"kubepods/**/{Path(status['containerID']).name}")
        }

    def wait(self) -> None:
        """Wait until every container is running."""
        wait_for("the pods", lambda: len(self.cgroups()) == len(PODS))


def run(*command: str) -> None:
    """Run a command that must succeed."""
    subprocess.run(command, check=True)


def prepare_node() -> None:
    """Install kubelet on the read-only root disk, start containerd and write the static pods."""
    shutil.copytree("/usr/local/bin", WORK / "bin", symlinks=True)
    (WORK / "bin/kubelet").hardlink_to(IN / "kubelet")
    run("mount", "--bind", str(WORK / "bin"), "/usr/local/bin")
    real_kubelet.start_containerd()
    (WORK / "pods").mkdir()
    for name, (container, resources, _) in PODS.items():
        containers = [{"name": container, "image": real_kubelet.IMAGE, "resources": resources}]
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": "shop"},
            "spec": {"hostNetwork": True, "containers": containers},
        }
        (WORK / "pods" / f"{name}.json").write_text(json.dumps(pod))


def start_memtool(cgroup: Path, arguments: str) -> subprocess.Popen[bytes]:
    """Start memtool in a container's cgroup, and wait for its first progress line."""
    script = f"echo $$ >{cgroup}/cgroup.procs && exec memtool {arguments}"
    process = subprocess.Popen(["bash", "-c", script], stdout=subprocess.PIPE)
    assert process.stdout is not None
    process.stdout.readline()
    return process


def load_test(cgroup: Path, prefix: str) -> None:
    """Read a file repeatedly in a container, with a snapshot before and after."""
    run("memqos", "snapshot", f"{prefix}before.tar.gz")
    reader = start_memtool(cgroup, f"reread {CACHE_FILE} 200")
    time.sleep(LOAD_SECONDS)
    run("memqos", "snapshot", f"{prefix}after.tar.gz")
    reader.kill()
    reader.wait()
    run("memtool", "drop", CACHE_FILE)


def measure() -> None:
    """Run the load test with Memory QoS on and off."""
    prepare_node()
    kubelet = Kubelet(memory_qos=True)
    run("memtool", "mkfile", CACHE_FILE, str(CACHE_MIB))
    kubelet.wait()
    cgroups = kubelet.cgroups()
    for container, _, usage_mib in PODS.values():
        start_memtool(cgroups[container], f"anon {usage_mib}")
    protection = CGROUPS / "kubepods/memory.min"
    wait_for("the QoS cgroups", lambda: int(protection.read_text()) == (128 + 64 + 512) << 20)
    Path("pods.json").write_text(json.dumps(kubelet.pods(), indent=2) + "\n")
    load_test(cgroups["web"], "")
    kubelet.stop()

    kubelet = Kubelet(memory_qos=False)
    kubelet.wait()
    run("memqos", "snapshot", "rolled-back.tar.gz")
    for name, default in (("memory.high", "max"), ("memory.min", "0")):
        for stale_file in CGROUPS.glob(f"kubepods/**/{name}"):
            stale_file.write_text(default)
    load_test(cgroups["web"], "baseline-")
    kubelet.stop()
    shutil.copy(CHECKPOINT, "checkpoint")


def reboot() -> None:
    """Capture the failed start of kubelet, if the kernel moved to the other NUMA node."""
    shutil.copy(IN / "checkpoint", CHECKPOINT)
    recorded = json.loads(CHECKPOINT.read_text())["machineState"]["0"]["memoryMap"]["memory"]
    total_kib = int(Path("/sys/devices/system/node/node0/meminfo").read_text().split()[3])
    if abs(total_kib * 1024 - recorded["total"]) < 16 << 20:
        return
    prepare_node()
    kubelet = Kubelet(memory_qos=False)
    kubelet.process.wait()
    lines = kubelet.log.read_text().splitlines(keepends=True)
    # The scratch directory is specific to the guest.
    Path("kubelet.log").write_text("".join(line for line in lines if str(WORK) not in line))
    run("memqos", "snapshot", "--no-cgroups", "rebooted")


if __name__ == "__main__":
    {"measure": measure, "reboot": reboot}[sys.argv[1]]()
