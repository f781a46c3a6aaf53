"""Serve made-up charts on loopback, from a chart repository and from a real OCI registry."""

import io
import json
import re
import ssl
import subprocess
import tarfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Thread, Timer

import yaml

from tests.support.commands.program import CommandResult, memqos
from tests.support.repository.repositories import deployment
from tests.support.tools.programs import run_tool, tool


ALLOW_LOOPBACK = "--allow-host=127.0.0.1"
#: A directory beside the fixture ``work_tree``.
STORE = "../store"

type Response = bytes | Callable[[BaseHTTPRequestHandler], None]


def download(*options: str) -> CommandResult:
    """Download the charts of the working directory to `STORE`, with JSON output."""
    return memqos("download-charts", "--chart-dir", STORE, "-o", "json", *options)


def outcomes(result: CommandResult) -> dict[str, str]:
    """Return the problem of each chart, or else its downloaded version, by name."""
    return {item["name"]: item["problem"] or item["version"] for item in result.json["charts"]}


def application(name: str, url: str, version: str = "1.0.0", **helm: object) -> str:
    """Return an Argo CD Application for the remote chart of the same name."""
    source = {"repoURL": url, "chart": name, "targetRevision": version, "helm": helm}
    header = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Application"}
    return json.dumps({**header, "metadata": {"name": name}, "spec": {"source": source}})


def helm_release(name: str, url: str) -> str:
    """Return a Flux HelmRelease for version 1.0.0 of its namesake, and a HelmRepository."""
    reference = {"kind": "HelmRepository", "name": name}
    chart = {"chart": name, "version": "1.0.0", "sourceRef": reference}
    return _flux_objects(reference, {"url": url}, {"chart": {"spec": chart}})


def oci_release(name: str, registry: str, **version: str) -> str:
    """Return a Flux HelmRelease, and the OCIRepository for the chart of the same name."""
    reference = {"kind": "OCIRepository", "name": name}
    source = {"url": f"oci://{registry}/charts/{name}", "ref": version}
    return _flux_objects(reference, source, {"chartRef": reference})


def _flux_objects(reference: Mapping[str, str], source: object, release: object) -> str:
    metadata = {"name": reference["name"]}
    objects = (
        ("source.toolkit.fluxcd.io/v1", reference["kind"], source),
        ("helm.toolkit.fluxcd.io/v2", "HelmRelease", release),
    )
    return yaml.safe_dump_all(
        {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
        for version, kind, spec in objects
    )


def archive(files: Mapping[str, str | bytes]) -> bytes:
    """Return a compressed tar archive."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as tar:
        for name, text in files.items():
            content = text.encode() if isinstance(text, str) else text
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def packed_chart(
    name: str, version: str, limit: str = "100Mi", files: Mapping[str, str | bytes] = {}
) -> bytes:
    """Return a chart with one Deployment, whose memory limit is the value ``limit``."""
    content = {
        "Chart.yaml": json.dumps({"apiVersion": "v2", "name": name, "version": version}),
        "values.yaml": f"limit: {limit}",
        "templates/app.yaml": deployment("{{ .Values.limit }} ", name),
        **files,
    }
    return archive({f"{name}/{file}": text for file, text in content.items()})


def make_certificate(directory: Path) -> Path:
    """Create a certificate for 127.0.0.1, and its key in a file with the suffix ``.key``."""
    run_tool(
        *("openssl", "req", "-x509", "-nodes", "-subj", "/CN=test"),
        *("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
        *("-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "tls.key", "-out", "tls.crt"),
        cwd=str(directory),
    ).check_returncode()
    return directory / "tls.crt"


class ChartSite:
    """A chart repository.

    Attributes:
        url: Its URL.
        responses: The content of each path, or a function that answers the request.
        requests: The path of each request so far.
        authorization: The header that it demands, if any.
        stalled: Set once `stall` has a request.
    """

    def __init__(self) -> None:
        self.url = ""
        self.responses: dict[str, Response] = {}
        self.requests: list[str] = []
        self.authorization: str | None = None
        self.stalled = Event()
        self._entries: dict[str, list[object]] = {}

    def add(
        self, name: str, version: str, response: Response | None = None, link: str = ""
    ) -> None:
        """List a version in the index, and serve it."""
        file = f"{name}-{version}.tgz"
        self.responses[f"/{file}"] = response or packed_chart(name, version)
        entry = {"name": name, "version": version, "urls": [link or file]}
        self._entries.setdefault(name, []).append(entry)
        index = {"apiVersion": "v1", "entries": self._entries}
        self.responses["/index.yaml"] = yaml.safe_dump(index).encode()

    def stall(self, request: BaseHTTPRequestHandler) -> None:
        """Send the start of a response, and then wait until the client is gone."""
        request.send_response(200)
        request.end_headers()
        request.wfile.write(b"\x1f\x8b")
        self.stalled.set()
        request.rfile.read()

    def answer(self, request: BaseHTTPRequestHandler) -> None:
        """Answer a GET request."""
        self.requests.append(request.path)
        response = self.responses.get(request.path)
        if self.authorization not in (None, request.headers["Authorization"]):
            request.send_error(401)
        elif response is None:
            request.send_error(404)
        elif isinstance(response, bytes):
            request.send_response(200)
            request.send_header("Content-Length", str(len(response)))
            request.end_headers()
            request.wfile.write(response)
        else:
            response(request)


@contextmanager
def serve_charts(certificate: Path | None) -> Iterator[ChartSite]:
    """Run an empty chart repository, which uses plain HTTP if it has no certificate."""
    site = ChartSite()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with suppress(OSError):  # Helm was stopped.
                site.answer(self)

        def log_message(self, *_arguments: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            server.socket = context.wrap_socket(server.socket, server_side=True)
        site.url = f"{'https' if certificate else 'http'}://127.0.0.1:{server.server_port}"
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield site
        finally:
            server.shutdown()


@contextmanager
def run_registry(
    directory: Path, certificate: Path | None, htpasswd: str | None = None
) -> Iterator[str]:
    """Run an empty registry, and yield its host and port."""
    directory.mkdir()
    http: dict[str, object] = {"addr": "127.0.0.1:0"}
    config = {
        "version": "0.1",
        "http": http,
        "log": {"accesslog": {"disabled": True}},
        "storage": {"filesystem": {"rootdirectory": str(directory)}},
    }
    if certificate:
        http["tls"] = {
            "certificate": str(certificate),
            "key": str(certificate.with_suffix(".key")),
        }
    if htpasswd:
        (directory / "htpasswd").write_text(htpasswd)
        config["auth"] = {"htpasswd": {"realm": "test", "path": str(directory / "htpasswd")}}
    (directory / "config.yaml").write_text(json.dumps(config))
    command = [tool("docker-registry"), "serve", str(directory / "config.yaml")]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        log = process.stderr or io.StringIO()
        deadline = Timer(60, process.kill)
        deadline.start()
        addresses = (re.search(r"listening on (127\.0\.0\.1:\d+)", line) for line in log)
        reader = Thread(target=log.read)  # A full pipe would stop the registry.
        try:
            address = next(filter(None, addresses))[1]
            deadline.cancel()
            reader.start()
            yield address
        finally:
            deadline.cancel()
            process.kill()
            if reader.is_alive():
                reader.join()
