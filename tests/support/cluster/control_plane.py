"""A real Kubernetes control plane on loopback. It needs neither root nor a container engine."""

import json
import os
import secrets
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from attrs import field, frozen

from tests.support.cluster.kubelet_gateway import KubeletGateway, serve_kubelets
from tests.support.tools.programs import conda_program, run_tool


VERSION = "1.34.3"
_ETCD = "etcd=3.4.16"
#: The host's loopback address as a QEMU guest sees it.
HOST_FROM_GUEST = "10.0.2.2"
#: Each has a context of the same name. Only admin has permissions until a role is bound.
USERS = ("admin", "viewer", "node-reader", "restricted")


def free_port() -> int:
    """Return a TCP port that is not in use on loopback."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port: int = server.getsockname()[1]
    return port


def wait_for[T](
    description: str,
    probe: Callable[[], T | None],
    seconds: int = 300,
    interval_seconds: float = 0.25,
) -> T:
    """Call `probe` until it returns a true value, and return that value."""
    deadline = time.monotonic() + seconds
    while not (value := probe()):
        if time.monotonic() >= deadline:
            raise TimeoutError(f"timed out waiting for {description}")
        time.sleep(interval_seconds)
    return value


@frozen
class ControlPlane:
    """A running etcd and kube-apiserver.

    Attributes:
        directory: Holds the kubeconfig, certificates and logs.
        kubelets: Where the API server's connections to kubelets end.
    """

    directory: Path
    kubelets: KubeletGateway
    _processes: ExitStack
    port: int = field(factory=free_port)
    _secret: str = field(factory=secrets.token_hex, repr=False)

    @property
    def environment(self) -> dict[str, str]:
        """Environment variables with which kubectl finds this cluster and the memqos plugin."""
        kubectl = conda_program("kubectl", f"kubernetes-client={VERSION}")
        return os.environ | {
            "PATH": f"{Path(sys.executable).parent}:{kubectl.parent}:{os.environ['PATH']}",
            "KUBECONFIG": str(self.directory / "kubeconfig"),
            "KUBECACHEDIR": str(self.directory / "cache"),
        }

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Call the API as admin. Return the HTTP status and the decoded JSON response."""
        with self._connect() as connection:
            return self._send(connection, method, path, body)

    def create_all(self, path: str, objects: Iterable[object]) -> None:
        """Create many objects over one connection."""
        with self._connect() as connection:
            for body in objects:
                status, response = self._send(connection, "POST", path, body)
                assert status == 201, response

    def _connect(self) -> closing[HTTPSConnection]:
        context = ssl.create_default_context(cafile=self.directory / "server.crt")
        return closing(HTTPSConnection("127.0.0.1", self.port, context=context))

    def _send(
        self, connection: HTTPSConnection, method: str, path: str, body: object
    ) -> tuple[int, Any]:
        subtype = "merge-patch+json" if method == "PATCH" else "json"
        headers = {
            "Authorization": f"Bearer admin-{self._secret}",
            "Content-Type": f"application/{subtype}",
        }
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        content = response.read()
        is_json = response.getheader("Content-Type") == "application/json"
        return response.status, json.loads(content) if is_json else content.decode()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Make a request that must succeed, and return the response."""
        status, response = self.request(method, path, body)
        assert status < 300, response
        return response

    def kubectl(
        self, *arguments: str | Path, stdin: str = "", check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl, as admin unless the arguments select another context."""
        result = subprocess.run(
            ["kubectl", *arguments],
            input=stdin,
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=900,
        )
        assert not check or result.returncode == 0, result.stderr
        return result

    def kubeconfig(self, address: str = "127.0.0.1") -> str:
        """Return a kubeconfig that expects server.crt in its own directory."""
        server = f"https://{address}:{self.port}"
        cluster = {"server": server, "certificate-authority": "server.crt"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "admin",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [
                {"name": user, "user": {"token": f"{user}-{self._secret}"}} for user in USERS
            ],
            "contexts": [
                {"name": user, "context": {"cluster": "test", "user": user}} for user in USERS
            ],
        }
        return json.dumps(config)

    def start_controllers(self, *others: str) -> None:
        """Start the scheduler, the controllers that a DaemonSet needs, and any others."""
        flags = ("--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false")
        names = ("daemonset", "resourcequota", "root-ca-cert-publisher", *others)
        controllers = f"--controllers={','.join(names)}"
        self._launch("kube-controller-manager", *flags, controllers, "--root-ca-file=server.crt")
        self._launch("kube-scheduler", *flags)

    def _start(self, flags: tuple[str, ...]) -> None:
        self._write_configuration()
        clients = f"http://127.0.0.1:{free_port()}"
        peers = f"http://127.0.0.1:{free_port()}"
        self._launch(
            "etcd",
            "--unsafe-no-fsync",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        )
        apiserver = self._launch(
            "kube-apiserver",
            f"--etcd-servers={clients}",
            f"--secure-port={self.port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--tls-cert-file=server.crt",
            "--tls-private-key-file=server.key",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=server.crt",
            "--service-account-signing-key-file=server.key",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--allow-privileged",
            "--egress-selector-config-file=egress.json",
            "--kubelet-preferred-address-types=InternalIP",
            # These two wait for controllers that do not run here.
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
            *flags,
        )

        def is_ready() -> bool:
            assert apiserver.poll() is None, (self.directory / "kube-apiserver.log").read_text()
            paths = ("/readyz", "/api/v1/namespaces/default")
            try:
                return all(self.request("GET", path)[0] == 200 for path in paths)
            except OSError:
                return False

        wait_for("kube-apiserver", is_ready)

    def _write_configuration(self) -> None:
        (self.directory / "kubeconfig").write_text(self.kubeconfig())
        with (self.directory / "tokens.csv").open("w") as tokens:
            for user in USERS:
                group = "system:masters" if user == "admin" else "users"
                tokens.write(f"{user}-{self._secret},{user},{user},{group}\n")
        transport = {"uds": {"udsName": self.kubelets.server_address}}
        connection = {"proxyProtocol": "HTTPConnect", "transport": transport}
        egress = {
            "apiVersion": "apiserver.k8s.io/v1beta1",
            "kind": "EgressSelectorConfiguration",
            "egressSelections": [{"name": "cluster", "connection": connection}],
        }
        (self.directory / "egress.json").write_text(json.dumps(egress))

    def _launch(self, name: str, *flags: str) -> subprocess.Popen[bytes]:
        program = conda_program(name, _ETCD if name == "etcd" else f"kubernetes-server={VERSION}")
        # setpriv stops the program even if the test run is killed.
        command = ["setpriv", "--pdeathsig=KILL", str(program), *flags]
        with (self.directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)
        self._processes.enter_context(process)
        # A graceful shutdown would wait for every open watch.
        self._processes.callback(process.kill)
        return process


@contextmanager
def run_control_plane(*apiserver_flags: str) -> Iterator[ControlPlane]:
    """Install and start an empty control plane, and stop it afterward."""
    with TemporaryDirectory(prefix="memqos-") as directory, ExitStack() as processes:
        run_tool(
            *("openssl", "req", "-x509", "-nodes", "-subj", "/CN=test"),
            *("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
            *("-addext", f"subjectAltName=IP:127.0.0.1,IP:10.96.0.1,IP:{HOST_FROM_GUEST}"),
            *("-keyout", "server.key", "-out", "server.crt"),
            cwd=directory,
        ).check_returncode()
        kubelets = processes.enter_context(serve_kubelets(Path(directory)))
        plane = ControlPlane(Path(directory), kubelets, processes)
        plane._start(apiserver_flags)
        yield plane
