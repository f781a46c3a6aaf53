"""Guest script: run a standalone kubelet with containerd and static pods.

Usage:
    real_kubelet.py first    start kubelet, compare its cgroup values, disable Memory QoS,
                             follow the advice to reset its state files
    real_kubelet.py later    start kubelet after a reboot, with the first boot's checkpoint
    real_kubelet.py refusals start kubelet with swap, and with several cgroups in cgroupRoot

Writes the results as JSON to the file `answer`.
"""

import hashlib
import io
import json
import re
import shutil
import subprocess
import sys
import tarfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any


IN, WORK = Path("/job/in"), Path("/job/work")
KUBELET = Path("/var/lib/kubelet")
CHECKPOINT = KUBELET / "memory_manager_state"
CGROUPS = Path("/sys/fs/cgroup")
PROGRAM = IN / "kubelet"
VERSION_RESULT = subprocess.run([PROGRAM, "--version"], check=True, capture_output=True, text=True)
VERSION = VERSION_RESULT.stdout.split()[-1]
# memqos supports Memory QoS for kubelet 1.34 and later.
HAS_QOS = int(VERSION.split(".")[1]) >= 34
SOCKET = "/run/containerd/containerd.sock"
SCRATCH_DISK = "/dev/vde"
IMAGE = "memqos.example/busybox:1"
# Startup can take minutes under emulation on a busy host.
TIMEOUT_SECONDS = 900

CONTAINERD = f"""\
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{IMAGE}"
[plugins."io.containerd.grpc.v1.cri".containerd]
snapshotter = "native"
"""
CONFIG: dict[str, Any] = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "staticPodPath": str(WORK / "pods"),
    "containerRuntimeEndpoint": f"unix://{SOCKET}",
    "cgroupDriver": "cgroupfs",
    "resolvConf": "",
    "readOnlyPort": 10255,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "memoryManagerPolicy": "Static",
    "systemReserved": {"memory": "100Mi"},
    "evictionHard": {"memory.available": "100Mi"},
    "reservedMemory": [
        {"numaNode": 0, "limits": {"memory": "100Mi"}},
        {"numaNode": 1, "limits": {"memory": "100Mi"}},
    ],
    "featureGates": {"MemoryQoS": HAS_QOS},
    "memoryThrottlingFactor": 0.9,
    "memoryReservationPolicy": "TieredReservation",  # earlier than 1.36, kubelet ignores it
}
QOS_OFF: dict[str, Any] = {
    "featureGates": {"MemoryQoS": False},
    "memoryThrottlingFactor": None,
    "memoryReservationPolicy": None,
}
BOTH = {"cpu": "100m", "memory": "64Mi"}
PODS: dict[str, list[dict[str, Any]]] = {
    "sure": [{"requests": BOTH, "limits": BOTH}],
    "burst": [
        {"requests": {"memory": "32Mi"}, "limits": {"memory": "96Mi"}},
        {"requests": {"memory": "16Mi"}},
    ],
    "best": [{}],
}
# The second pod is added while the Memory Manager's policy is None.
GUARANTEED = ("sure", "unpinned")


def wait_for(what: str, condition: Callable[[], object]) -> None:
    """Wait until a condition is met."""
    end = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > end:
            raise SystemExit(f"waited in vain for {what}")
        time.sleep(0.5)


def image() -> bytes:
    """Make an image of busybox, as `docker save` would."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        tar.add("/usr/bin/busybox", "busybox")
    data = layer.getvalue()
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": ["/busybox", "sleep", "1000000"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(data).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [IMAGE], "Layers": ["layer.tar"]}]
    files = {
        "config.json": json.dumps(config).encode(),
        "layer.tar": data,
        "manifest.json": json.dumps(manifest).encode(),
    }
    saved = io.BytesIO()
    with tarfile.open(fileobj=saved, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return saved.getvalue()


def start_containerd() -> None:
    """Start containerd with the image."""
    subprocess.run(["busybox", "ip", "link", "set", "lo", "up"], check=True)
    shutil.copytree("/etc", WORK / "etc", symlinks=True)
    (WORK / "etc/hosts").write_text("127.0.0.1 localhost\n")
    (WORK / "etc/machine-id").write_text(f"{1:032x}\n")
    subprocess.run(["mount", "--bind", str(WORK / "etc"), "/etc"], check=True)
    (WORK / "containerd.toml").write_text(CONTAINERD)
    with (WORK / "containerd.log").open("w") as log:
        command = ["containerd", "--config", str(WORK / "containerd.toml")]
        subprocess.Popen(command, stdout=log, stderr=log)
    wait_for("containerd", Path(SOCKET).exists)
    load = ["ctr", "--namespace", "k8s.io", "images", "import", "--snapshotter", "native", "-"]
    wait_for("the image", lambda: not subprocess.run(load, input=image(), check=False).returncode)


def write_pods() -> None:
    """Write the static pods."""
    (WORK / "pods").mkdir(exist_ok=True)
    for name, containers in PODS.items():
        spec = {
            "hostNetwork": True,
            "terminationGracePeriodSeconds": 0,
            "containers": [
                {
                    "name": f"c{number}",
                    "image": IMAGE,
                    "imagePullPolicy": "Never",
                    "resources": resources,
                }
                for number, resources in enumerate(containers)
            ],
        }
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        (WORK / "pods" / f"{name}.json").write_text(json.dumps(pod))


class Kubelet:
    """A running kubelet process."""

    def __init__(self, name: str, **changes: Any) -> None:
        config = {**CONFIG, **changes}
        config = {key: value for key, value in config.items() if value is not None}
        self.config = KUBELET / "config.yaml"
        self.config.write_text(json.dumps(config))
        self.log = WORK / f"{name}.log"
        words = [str(PROGRAM), f"--config={self.config}", "--hostname-override=node"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(words, stdout=log, stderr=log)

    def pods(self) -> dict[str, Any]:
        """Return kubelet's pods with their statuses."""
        try:
            with urllib.request.urlopen("http://127.0.0.1:10255/pods", timeout=20) as answer:
                pod_list: dict[str, Any] = json.loads(answer.read())
        except OSError:
            pod_list = {"items": []}
        return pod_list

    def runs(self) -> bool:
        """Return whether every container is running. Fail if kubelet has exited."""
        if self.process.poll() is not None:
            raise SystemExit(f"kubelet ended: {self.log.read_text()[-6000:]}")
        states = [
            "running" in status["state"]
            for pod in self.pods()["items"] or []
            for status in pod["status"].get("containerStatuses", ())
        ]
        return len(states) == sum(map(len, PODS.values())) and all(states)

    def wait(self) -> None:
        """Wait until the pods are running and kubelet has updated the QoS cgroups."""
        try:
            wait_for("the pods", self.runs)
        except SystemExit as error:
            raise SystemExit(f"{error}: {self.log.read_text()[-6000:]}") from None
        if json.loads(self.config.read_text())["featureGates"]["MemoryQoS"]:
            files = [
                CGROUPS / "kubepods/burstable" / name for name in ("memory.min", "memory.low")
            ]
            requests = f"{48 << 20}\n"
            wait_for("the QoS cgroups", lambda: requests in [file.read_text() for file in files])

    def container_ids(self) -> list[str]:
        """Return the IDs of the containers, which change if a container restarts."""
        statuses = (pod["status"]["containerStatuses"] for pod in self.pods()["items"])
        return sorted(status["containerID"] for pod in statuses for status in pod)

    def stop(self) -> None:
        """Stop kubelet and leave its pods running."""
        self.process.terminate()
        self.process.wait()


def tree() -> dict[str, dict[str, str]]:
    """Read every memory file that kubelet or the runtime writes."""
    return {
        str(directory.relative_to(CGROUPS)): {
            file.name: file.read_text().strip()
            for file in sorted(directory.glob("memory.*"))
            if re.fullmatch(r"memory\.(min|low|high|max|oom\.group|swap\.max)", file.name)
        }
        for directory in sorted(CGROUPS.glob("kubepods/**/"))
    }


def memqos(*arguments: str, pods: Any = None) -> dict[str, Any]:
    """Run memqos and return its JSON output and exit code."""
    text = None if pods is None else json.dumps({"kind": "PodList", "apiVersion": "v1", **pods})
    process = subprocess.run(
        ["memqos", *arguments, "--kubelet-version", VERSION, "-o", "json"],
        check=False,
        capture_output=True,
        text=True,
        input=text,
    )
    if not process.stdout:
        raise SystemExit(f"memqos {arguments}: {process.stderr}")
    return {"code": process.returncode, "err": process.stderr, **json.loads(process.stdout)}


def first() -> dict[str, Any]:
    """Compare the plan with what kubelet wrote; turn Memory QoS off, and compare again."""
    total = next(line.split()[1] for line in Path("/proc/meminfo").read_text().splitlines())
    kubelet = Kubelet("first")
    kubelet.wait()
    pods = kubelet.pods()
    config = str(kubelet.config)
    answer: dict[str, Any] = {
        "version": VERSION,
        "pods": pods,
        "tree": tree(),
        "checkpoint": CHECKPOINT.read_text(),
    }
    if not HAS_QOS:
        kubelet.stop()
        return answer
    answer["plan"] = memqos(
        *(
            "plan-cgroups",
            "-f",
            "-",
            "--kubelet-config",
            config,
            "--capacity",
            f"memory={total}Ki",
        ),
        pods=pods,
    )
    answer["audit"] = memqos("audit-cgroups", "-f", "-", pods=pods)
    answer["plain_audit"] = memqos("audit-cgroups")
    answer["validation"] = memqos("validate-checkpoint")
    answer["predicted"] = memqos("audit-cgroups", "--rollback", "-f", "-", pods=pods)
    kubelet.stop()
    kubelet = Kubelet("off", **QOS_OFF)
    kubelet.wait()
    answer["off_tree"] = tree()
    answer["inferred"] = memqos("audit-cgroups")
    answer["rollback"] = memqos("audit-cgroups", "--rollback", "-f", "-", pods=kubelet.pods())
    kubelet.stop()
    return answer | reset_state_files()


def pinning() -> dict[str, dict[str, str]]:
    """Return cpuset.mems of the Guaranteed pods' containers and sandboxes, by pod UID and ID."""
    return {
        pod.name.removeprefix("pod"): {
            file.parent.name: file.read_text().strip() for file in pod.glob("*/cpuset.mems")
        }
        for pod in CGROUPS.glob("kubepods/pod*")
    }


def guaranteed_pods_are_gone() -> bool:
    """Return whether the runtime lists no Guaranteed pod, and kubelet is terminating none.

    kubelet skips admission for a static pod that returns while it is still terminating, which
    leaves the pod unpinned. That state outlasts the pod's containers and cgroup.
    """
    filters = [f'labels."io.kubernetes.pod.name"=={name}-node' for name in GUARANTEED]
    command = ["ctr", "--namespace", "k8s.io", "containers", "list", "--quiet", *filters]
    time.sleep(2)  # Each call is expensive under emulation.
    if subprocess.run(command, check=True, capture_output=True).stdout:
        return False
    with urllib.request.urlopen("http://127.0.0.1:10255/metrics") as answer:
        return not re.search(rb'kubelet_working_pods\{.*"terminat.*\} [1-9]', answer.read())


def follow_advice(policy: str, **changes: Any) -> dict[str, Any]:
    """Let kubelet fail to start with a Memory Manager policy, and follow the steps of memqos.

    All pods are static, so a drain consists of what memqos advises for static pods.
    """
    settings = {**QOS_OFF, "memoryManagerPolicy": policy, **changes}
    kubelet = Kubelet("refused", **settings)
    code = kubelet.process.wait(TIMEOUT_SECONDS)
    advice = memqos("validate-checkpoint")["findings"][0]["advice"]
    for step in advice["steps"]:
        verb = step["description"].split()[0]
        if verb == "Check":  # this kubelet has no unit, and no flag that matters
            continue
        if verb == "Drain":
            for name in GUARANTEED:
                (WORK / "pods" / f"{name}.json").unlink()
        elif verb == "Uncordon":
            wait_for("the removal of the Guaranteed pods", guaranteed_pods_are_gone)
            write_pods()
        elif verb == "Stop":
            kubelet.stop()
        elif verb == "Set":
            settings |= step["fields"]
        elif verb == "Start":
            kubelet = Kubelet("reset", **settings)
        else:
            subprocess.run(step["argv"], check=True)
    kubelet.wait()
    answer = {
        "refused": code,
        "advice": advice,
        "pods": kubelet.pods(),
        "containers": kubelet.container_ids(),
        "pinning": pinning(),
        "checkpoint": CHECKPOINT.read_text(),
    }
    kubelet.stop()
    return answer


def reset_state_files() -> dict[str, Any]:
    """Damage each state file under the default policies, then change to the Static policy.

    That change lacks reservedMemory, and cpu_manager_state is damaged again, so the first answer
    must cover the setting and both state files.
    """
    CHECKPOINT.unlink()
    PODS["unpinned"] = PODS["sure"]
    write_pods()
    kubelet = Kubelet("none", **QOS_OFF, memoryManagerPolicy="None")
    kubelet.wait()
    answer: dict[str, Any] = {"undamaged": kubelet.container_ids()}
    kubelet.stop()
    for name in ("cpu_manager_state", "memory_manager_state"):
        (KUBELET / name).write_text("")
        answer[name] = follow_advice("None")
    (KUBELET / "cpu_manager_state").write_text("")
    answer["static"] = follow_advice("Static", reservedMemory=None)
    return answer


def later() -> dict[str, Any]:
    """Validate the checkpoint, then start kubelet before and after a re-baseline."""
    CHECKPOINT.write_text((IN / "checkpoint").read_text())
    (KUBELET / "config.yaml").write_text(json.dumps(CONFIG))
    answer: dict[str, Any] = {"before": memqos("validate-checkpoint")}
    if answer["before"]["verdict"] == "exact":
        return answer  # the kernel image did not move
    kubelet = Kubelet("refused")
    kubelet.process.wait()
    answer["refused"] = {"code": kubelet.process.returncode, "log": kubelet.log.read_text()}
    options = ("--drift-tolerance", "auto", "--write")
    answer["rebaselined"] = memqos("rebaseline-checkpoint", *options)
    kubelet = Kubelet("started")
    kubelet.wait()
    answer["after"] = CHECKPOINT.read_text()
    kubelet.stop()
    return answer


def attempt(name: str, **changes: Any) -> dict[str, Any]:
    """Start kubelet with changed settings, and compare that with memqos' prediction and log."""
    config = {**CONFIG, **changes}
    (KUBELET / "config.yaml").write_text(json.dumps(config))
    predicted = memqos("validate-checkpoint")
    kubelet = Kubelet(name, **changes)

    def has_started() -> bool:
        return "Started kubelet" in kubelet.log.read_text()

    wait_for("kubelet", lambda: kubelet.process.poll() is not None or has_started())
    starts = has_started()
    kubelet.stop()
    explained = None if starts else memqos("validate-checkpoint", str(kubelet.log))
    return {
        "predicted": predicted,
        "starts": starts,
        "explained": explained,
        "log": kubelet.log.read_text()[-600:],
    }


def refusals() -> dict[str, Any]:
    """Turn swap on under a running kubelet and restart it, and then vary cgroupRoot."""
    kubelet = Kubelet("running")
    wait_for("kubelet", lambda: "Started kubelet" in kubelet.log.read_text())
    subprocess.run(["busybox", "umount", "/scratch"], check=True)
    subprocess.run(["busybox", "mkswap", SCRATCH_DISK], check=True)
    subprocess.run(["busybox", "swapon", SCRATCH_DISK], check=True)
    answer = {"swap-running": memqos("validate-checkpoint")}
    subprocess.run(["memqos", "snapshot", "--no-cgroups", WORK / "copy"], check=True)
    (WORK / "copy/proc/swaps").unlink()
    answer["swap-in-meminfo"] = memqos("validate-checkpoint", "--root", str(WORK / "copy"))
    kubelet.stop()
    answer["swap"] = attempt("swap")
    answer["swap-allowed"] = attempt("swap-allowed", failSwapOn=False)
    subprocess.run(["busybox", "swapoff", SCRATCH_DISK], check=True)

    # A cgroup has the controllers that its parent enables. kubelet enabled all at the top.
    (CGROUPS / "parent/nested").mkdir(parents=True)
    (CGROUPS / "parent/cgroup.subtree_control").write_text("+cpu +cpuset +memory +pids")
    (CGROUPS / "capped").mkdir()
    for name in ("/absent", "/parent/nested", "/capped"):
        answer[name] = attempt("cgroup-root", cgroupRoot=name)
    return answer


def main(command: str) -> None:
    WORK.mkdir()
    start_containerd()
    if command != "refusals":
        write_pods()
    answer = {"first": first, "later": later, "refusals": refusals}[command]()
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main(sys.argv[1])
