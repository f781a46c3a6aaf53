"""Join the QEMU guest to a control plane as the node node-1."""

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPConnection
from subprocess import TimeoutExpired
from typing import Any, cast
from xmlrpc.client import ServerProxy, Transport

from attrs import frozen

from tests.support.cluster.control_plane import (
    HOST_FROM_GUEST,
    VERSION,
    ControlPlane,
    free_port,
    wait_for,
)
from tests.support.guest.machine import Guest, GuestResult, kill_guest
from tests.support.paths import ROOT
from tests.support.tools.programs import conda_program


#: Only a failure waits this long, even under emulation on a busy machine.
NODE_TIMEOUT_SECONDS = 1200
#: Avoids what QEMU emulates slowly: bytewise copies and hardening.
KERNEL_PARAMETERS = "clearcpuid=erms,fsrm,smap mitigations=off init_on_alloc=0 no5lvl"
_SCRIPT = ROOT / "tests" / "guest" / "scripts" / "join.py"


@contextmanager
def kill_on_timeout() -> Iterator[None]:
    """Kill the guest if the enclosed code times out, so that no cleanup waits for it again."""
    try:
        yield
    except TimeoutError, TimeoutExpired:
        kill_guest()
        raise


class _TransportWithTimeout(Transport):
    def make_connection(self, host: Any) -> HTTPConnection:
        connection = super().make_connection(host)
        connection.timeout = NODE_TIMEOUT_SECONDS
        return connection


@frozen
class GuestNode:
    """A running node."""

    port: int

    def shell(self, command: str) -> str:
        """Run a command as root on the node, and return its output."""
        url = f"http://127.0.0.1:{self.port}"
        with kill_on_timeout(), ServerProxy(url, _TransportWithTimeout()) as server:
            status, output = cast("tuple[int, str]", server.shell(command))
        assert status == 0, output
        return output

    def stop(self, run: Future[GuestResult]) -> None:
        """Power the node off. If it has crashed, raise the `GuestError` that has its console."""
        try:
            self.shell("touch /tmp/stop")
        except OSError:
            run.result()
            raise


@contextmanager
def join_guest(guest: Guest, plane: ControlPlane, image: bytes = b"") -> Iterator[GuestNode]:
    """Boot the guest with BusyBox and any other `image`, and wait until its Node is ready."""
    node = GuestNode(free_port())
    kubelet_port = plane.kubelets.forwards["10.0.2.15:10250"] = free_port()
    files = {
        "kubelet": conda_program("kubelet", f"kubernetes-server={VERSION}").read_bytes(),
        "kubeconfig": plane.kubeconfig(HOST_FROM_GUEST).encode(),
        "server.crt": (plane.directory / "server.crt").read_bytes(),
        "memqos.tar": image,
    }
    with ThreadPoolExecutor() as pool:
        run = pool.submit(
            guest.run,
            _SCRIPT,
            str(plane.port),
            nodes=1,
            append=f"nr_cpus=1 {KERNEL_PARAMETERS}",  # Locks between processors are slow too.
            files=files,
            ports={kubelet_port: 10250, node.port: 8000},
            scratch_mib=2048,
            timeout=3 * NODE_TIMEOUT_SECONDS,
        )

        def is_ready() -> bool:
            assert not run.done(), run.result().stderr
            return any(
                (condition["type"], condition["status"]) == ("Ready", "True")
                for item in plane.call("GET", "/api/v1/nodes")["items"]
                for condition in item["status"].get("conditions", ())
            )

        try:
            with kill_on_timeout():
                wait_for("node-1", is_ready, NODE_TIMEOUT_SECONDS)
                yield node
        finally:
            node.stop(run)
