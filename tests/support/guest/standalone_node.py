"""Boot the guest as a systemd node whose kubelet has no API server, and control it from tests."""

import json
import shlex
import uuid
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any
from urllib.request import urlopen

from attrs import frozen

from tests.support.cluster.control_plane import (
    HOST_FROM_GUEST,
    VERSION,
    ControlPlane,
    free_port,
    wait_for,
)
from tests.support.guest.joined_node import (
    KERNEL_PARAMETERS,
    NODE_TIMEOUT_SECONDS,
    GuestNode,
    kill_on_timeout,
)
from tests.support.guest.machine import Guest
from tests.support.paths import ROOT
from tests.support.tools.programs import conda_program


MOUNT = "/sys/fs/cgroup"
CHECKPOINT = "/var/lib/kubelet/memory_manager_state"
_SCRIPT = ROOT / "tests" / "guest" / "scripts" / "standalone.py"
CONFIG_FILE = "/var/lib/kubelet/config.yaml"
_MANIFESTS = "/run/manifests"
_JOIN_FILE = "/run/systemd/system/kubelet.service.d/join.conf"
_IMAGE = "memqos.example/busybox:1"
_CONFIG = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "staticPodPath": _MANIFESTS,
    "cgroupDriver": "cgroupfs",
    "resolvConf": "",
    "readOnlyPort": 10255,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    # Under emulation, CPU limits and the default timeout are too tight.
    "runtimeRequestTimeout": "10m",
    "cpuCFSQuota": False,
    "memoryManagerPolicy": "Static",
    "kubeReserved": {"memory": "200Mi"},
    "systemReserved": {"memory": "200Mi"},
    "evictionHard": {"memory.available": "100Mi"},
    "reservedMemory": [{"numaNode": node, "limits": {"memory": "250Mi"}} for node in (0, 1)],
    "featureGates": {"MemoryQoS": True},
    "memoryThrottlingFactor": 0.8,
}


def container(name: str, request: str, limit: str, script: str = "true") -> dict[str, Any]:
    """Describe a container that runs a script and then sleeps. It has the node's /scratch."""
    return {
        "name": name,
        "image": _IMAGE,
        "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", f"{script} && /busybox sleep 1000000"],
        "resources": {
            "requests": {"cpu": "100m", "memory": request},
            "limits": {"cpu": "100m", "memory": limit},
        },
        "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
    }


def pod_object(metadata: dict[str, Any], *containers: dict[str, Any]) -> dict[str, Any]:
    """Describe a pod for the node."""
    spec = {
        "nodeName": "node",
        "hostNetwork": True,
        "terminationGracePeriodSeconds": 0,
        "containers": containers,
        "volumes": [{"name": "scratch", "hostPath": {"path": "/scratch"}}],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def wait[T](description: str, probe: Callable[[], T | None]) -> T:
    """Call `probe` until it returns a true value. Frequent calls would slow the guest down."""
    with kill_on_timeout():
        return wait_for(description, probe, NODE_TIMEOUT_SECONDS, interval_seconds=2)


def kubelet_config(**changes: Any) -> str:
    """Return the usual kubelet configuration with changes. None removes a field."""
    fields = _CONFIG | changes
    return json.dumps({name: value for name, value in fields.items() if value is not None})


@frozen
class StandaloneNode(GuestNode):
    """A node with two NUMA nodes, the Static policy and Memory QoS."""

    kubelet_port: int

    def write(self, path: str, text: str) -> None:
        """Replace a file atomically."""
        self.shell(f"printf %s {shlex.quote(text)} >/run/new && mv /run/new {path}")

    def memqos(self, arguments: str) -> dict[str, Any]:
        """Run memqos, and return its JSON output with the additional key `exitCode`."""
        output = self.shell(f"memqos {arguments} -o json 2>/run/stderr; echo $?")
        text, _, code = output.rpartition("\n")
        assert text, self.shell("cat /run/stderr")
        return {**json.loads(text), "exitCode": int(code)}

    def get(self, path: str) -> Any:
        """Return a response of kubelet's API, and wait for it if kubelet is still starting."""

        def response() -> Any:
            try:
                with urlopen(f"http://127.0.0.1:{self.kubelet_port}{path}", timeout=60) as answer:
                    return json.load(answer)
            except OSError:
                self.shell("systemctl is-active kubelet || { tail /var/log/kubelet.log; false; }")
                return None

        return wait(path, response)

    def start_kubelet(self, **changes: Any) -> None:
        """Start kubelet with changes to the usual configuration, unless it runs with them."""
        config = kubelet_config(**changes)
        if self.shell(f"cat {CONFIG_FILE} || true") != config:
            self.shell("systemctl stop kubelet")
            self.write(CONFIG_FILE, config)
        self.shell(f"mkdir -p {_MANIFESTS} && systemctl start kubelet")
        self.wait_for_pods()

    @contextmanager
    def joined(self, plane: ControlPlane, **changes: Any) -> Iterator[None]:
        """Run kubelet with an API server, and with changes to the usual configuration."""
        self.write("/run/server.crt", (plane.directory / "server.crt").read_text())
        self.write("/run/kubeconfig", plane.kubeconfig(HOST_FROM_GUEST))
        self.shell(f"systemctl stop kubelet && mkdir -p $(dirname {_JOIN_FILE})")
        command = self.shell("systemctl cat kubelet | grep ^ExecStart=")
        self.write(_JOIN_FILE, f"[Service]\nExecStart=\n{command} --kubeconfig=/run/kubeconfig\n")
        try:
            self.shell("systemctl daemon-reload")
            self.start_kubelet(**changes)
            yield
        finally:
            self.shell(f"systemctl stop kubelet && rm {_JOIN_FILE} && systemctl daemon-reload")
            self.start_kubelet()

    def pods(self) -> dict[str, Any]:
        """Return kubelet's pods by the names of their manifests."""
        items = self.get("/pods")["items"] or ()
        return {pod["metadata"]["name"].removesuffix("-node"): pod for pod in items}

    def wait_for_pods(self) -> None:
        """Wait until each static pod has started, and every other pod's cgroup is gone."""
        names = set(self.shell(f"ls {_MANIFESTS}").split())

        def are_settled() -> bool:
            pods = self.pods()
            phases = {pod["status"].get("phase", "Pending") for pod in pods.values()}
            if set(pods) != names or "Pending" in phases:
                return False
            # find fails if a cgroup disappears meanwhile.
            cgroups = self.shell(f"find {MOUNT} -maxdepth 3 -type d -name 'pod*' || true")
            return len(cgroups.split()) <= len(names)

        wait(f"the pods {names}", are_settled)

    def start_pod(self, name: str, *containers: dict[str, Any]) -> None:
        """Add a static pod, and wait until it has started."""
        # A static pod's UID is a hash of its manifest, and kubelet does not admit it again
        # while it still remembers it.
        metadata = {"name": name, "annotations": {"instance": uuid.uuid4().hex}}
        self.write(f"{_MANIFESTS}/{name}", json.dumps(pod_object(metadata, *containers)))
        self.wait_for_pods()

    def remove_pods(self, *names: str) -> None:
        """Remove static pods, and wait until they have stopped."""
        self.shell(f"cd {_MANIFESTS} && rm {shlex.join(names)}")
        self.wait_for_pods()

    def status(self, pod: str, name: str) -> dict[str, Any]:
        """Return the status of a container."""
        statuses: list[dict[str, Any]] = self.pods()[pod]["status"]["containerStatuses"]
        return next(status for status in statuses if status["name"] == name)

    def cgroup(self, pod: str, name: str) -> str:
        """Return the cgroup of a container, as a path below `MOUNT`."""
        identifier = self.status(pod, name)["containerID"].rpartition("/")[2]
        return self.shell(f"find {MOUNT}/kubepods* -name '*{identifier}*'").removeprefix(MOUNT)


@contextmanager
def boot_standalone(guest: Guest, files: Mapping[str, bytes]) -> Iterator[StandaloneNode]:
    """Boot the guest with files in /job/in, and wait until it is ready to start kubelet."""
    node = StandaloneNode(free_port(), free_port())
    kubelet = conda_program("kubelet", f"kubernetes-node={VERSION}")
    with ThreadPoolExecutor() as pool:
        run = pool.submit(
            guest.run,
            _SCRIPT,
            memory_mib=4096,
            # With huge pages, a throttled container would finish its allocation in a minute.
            append=f"transparent_hugepage=never {KERNEL_PARAMETERS}",
            systemd=True,
            files={**files, "kubelet": kubelet.read_bytes()},
            ports={node.port: 8000, node.kubelet_port: 10255},
            scratch_mib=512,
            timeout=3 * NODE_TIMEOUT_SECONDS,
        )

        def responds() -> bool:
            assert not run.done(), run.result().stderr
            try:
                node.shell("true")
            except OSError:
                return False
            return True

        try:
            wait("the guest", responds)
            yield node
        finally:
            node.stop(run)
