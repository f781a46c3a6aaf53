"""Read a node's files with a short-lived privileged pod."""

from __future__ import annotations

import json
import secrets
import signal
import tarfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

from attrs import frozen

from memqos.adapters.cluster.kubectl import Kubectl, last_line
from memqos.errors import HostIOError


#: kubelet stops the pod after this time, even if memqos was killed and could not delete it.
DEADLINE_SECONDS: Final = 600
_DELETION_TIMEOUT_SECONDS: Final = 20
#: The longest that creating or deleting the pod can keep Ctrl-C waiting.
_UNINTERRUPTIBLE_SECONDS: Final = 40
_PERMISSIONS: Final = (("create", ""), ("get", ""), ("delete", ""), ("create", "attach"))
_TRANSIENT_REASONS: Final = ("ContainerCreating", "PodInitializing")
_END_OF_ARCHIVE: Final = bytes(2 * tarfile.BLOCKSIZE)


class PodStartTimeoutError(HostIOError):
    """The pod was still starting when the timeout expired."""


@frozen
class ReaderPod:
    """A privileged pod that sends a snapshot of its node when memqos attaches to it.

    All methods raise `HostIOError` on failure.
    """

    kubectl: Kubectl
    name: str
    uid: str

    def wait_until_running(self, timeout: float) -> None:
        """Wait for the container to start. Fail early if kubelet reports a startup failure."""
        deadline = time.monotonic() + timeout
        while True:
            status = self.kubectl.get("pod", self.name)["status"]
            if reason := _start_failure(status):
                raise HostIOError(f"pod {self.name}", reason)
            if status.get("phase") == "Running":
                return
            if time.monotonic() >= deadline:
                break
            time.sleep(1)
        # kubelet writes the container statuses, so they show that it has picked up the pod.
        if status.get("containerStatuses"):
            raise PodStartTimeoutError(
                f"pod {self.name}", f"the pod is still starting after {timeout:g}s"
            )
        reason = (
            f"there was no response from kubelet in {timeout:g}s; check that kubelet is running"
        )
        raise HostIOError(f"pod {self.name}", reason)

    def read_snapshot(self) -> bytes:
        """Return the snapshot as a tar archive. The pod exits afterward."""
        result = self.kubectl.run("attach", self.name, "--stdin", "--quiet", input=b"\n")
        archive = result.stdout
        # kubectl attach does not return the container's exit status, so a failure shows only in
        # the output. A complete archive has whole records, and ends with two blocks of zeros.
        if len(archive) % tarfile.RECORDSIZE or not archive.endswith(_END_OF_ARCHIVE):
            reason = f"the pod did not send a complete snapshot: {last_line(result.stderr)}"
            raise HostIOError(f"pod {self.name}", reason)
        return archive

    def wait_until_deleted(self) -> None:
        """Wait briefly for the pod's deletion to finish.

        Until the pod is gone, kubelet includes its resources in the settings of the parent
        cgroups. An audit during that time would report those settings as wrong.
        """
        deadline = time.monotonic() + _DELETION_TIMEOUT_SECONDS
        while time.monotonic() < deadline and self.kubectl.run("get", "pod", self.name).stdout:
            time.sleep(1)


@contextmanager
def reader_pod(
    kubectl: Kubectl,
    node: str,
    image: str,
    snapshot_options: Sequence[str],
    warn: Callable[[str], None],
) -> Iterator[ReaderPod]:
    """Create a reader pod in kubectl's namespace, and always delete it on exit.

    Args:
        kubectl: The user's kubectl.
        node: The name of the node to read.
        image: A container image that has memqos and a shell.
        snapshot_options: Options of ``memqos snapshot``.
        warn: Called with a message if the pod cannot be deleted.

    Raises:
        HostIOError: A permission is missing, or the API server rejects the pod.
    """
    _require_permissions(kubectl)
    # Unlike generateName, this lets us delete the pod even if the response to create is lost.
    name = f"memqos-reader-{secrets.token_hex(5)}"
    manifest = json.dumps(_manifest(name, node, image, snapshot_options)).encode()
    try:
        create = ("create", "--filename=-", "--validate=false", "--output=json")
        pod = json.loads(_run_to_completion(kubectl, create, manifest))
        yield ReaderPod(kubectl, name, pod["metadata"]["uid"])
    finally:
        try:
            delete = ("delete", "pod", name, "--now", "--wait=false", "--ignore-not-found")
            _run_to_completion(kubectl, delete)
        except HostIOError as error:
            warn(f"could not delete the privileged pod {name} ({error}); delete it manually")


def _require_permissions(kubectl: Kubectl) -> None:
    """Raise HostIOError unless the user can create, get, attach to and delete pods."""
    missing = []
    for verb, subresource in _PERMISSIONS:
        result = kubectl.run("auth", "can-i", verb, "pods", f"--subresource={subresource}")
        if result.stdout.startswith(b"no"):
            missing.append(f"{verb} pods/{subresource}".rstrip("/"))
    if missing:
        raise HostIOError(
            "cannot start a pod to read the node",
            f"you cannot {', '.join(missing)} in this namespace; use a namespace where you have "
            "the memqos-node-reader role",
        )


def _run_to_completion(kubectl: Kubectl, arguments: Sequence[str], stdin: bytes = b"") -> bytes:
    """Run kubectl with Ctrl-C deferred, so that pod creation or deletion is not interrupted."""
    signals = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
    previous = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    try:
        return kubectl.read(
            *arguments, input=stdin, start_new_session=True, timeout=_UNINTERRUPTIBLE_SECONDS
        )
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous)


def _start_failure(status: Any) -> str | None:
    """Return the reason that a pod cannot run, or None if it can still start."""
    states = [container.get("state", {}) for container in status.get("containerStatuses", ())]
    causes = [state.get("waiting") or state.get("terminated") for state in states]
    if status.get("phase") == "Failed" and "reason" in status:
        causes = [status]  # kubelet rejected or evicted the pod
    for cause in causes:
        if cause and cause.get("reason") not in _TRANSIENT_REASONS:
            return f"{cause.get('reason')}: {cause.get('message', 'the container did not run')}"
    return None


def _manifest(name: str, node: str, image: str, snapshot_options: Sequence[str]) -> dict[str, Any]:
    container = {
        "name": "memqos",
        "image": image,
        # Wait for a line first: output from before kubectl attaches would be lost.
        "command": ["sh", "-c", 'read -r _ && exec "$@"', "sh"],
        "args": ["memqos", "snapshot", "--root=/host", *snapshot_options, "-"],
        "stdin": True,
        "stdinOnce": True,
        # Small requests fit on a full node; quotas can require both requests and limits.
        "resources": {
            "requests": {"cpu": "10m", "memory": "32Mi"},
            "limits": {"cpu": "1", "memory": "256Mi"},
        },
        "securityContext": {"privileged": True, "runAsUser": 0, "readOnlyRootFilesystem": True},
        "volumeMounts": [
            # /host/proc shows the node's processes, so finding kubelet needs no hostPID.
            {"name": "host", "mountPath": "/host", "readOnly": True},
            # Replaces the runtime's own cgroup2 mount. In a privileged container, that mount
            # would clear memory_recursiveprot for the whole node.
            {"name": "cgroup", "mountPath": "/sys/fs/cgroup", "readOnly": True},
        ],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app.kubernetes.io/name": "memqos-reader"}},
        "spec": {
            "nodeName": node,
            "restartPolicy": "Never",
            "activeDeadlineSeconds": DEADLINE_SECONDS,
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
            "volumes": [
                {"name": "host", "hostPath": {"path": "/"}},
                {"name": "cgroup", "hostPath": {"path": "/sys/fs/cgroup"}},
            ],
        },
    }
