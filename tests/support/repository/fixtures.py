"""Fixtures for the tests that plan a repository."""

import os
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.support.docs.snippets import run_shell
from tests.support.repository.caches import Cache
from tests.support.repository.chart_servers import ChartSite, make_certificate, serve_charts
from tests.support.repository.repositories import deployment, write_files
from tests.support.tools.programs import HELM, KUSTOMIZE, conda_program


@pytest.fixture
def work_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to an empty Git work tree inside `tmp_path`."""
    (tmp_path / "repository/.git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "repository")
    return tmp_path / "repository"


@pytest.fixture
def renderers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put helm and kustomize on PATH."""
    for name, package in (("helm", HELM), ("kustomize", KUSTOMIZE)):
        monkeypatch.setenv("PATH", str(conda_program(name, package).parent), prepend=os.pathsep)


@pytest.fixture
def tool_cache(work_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Cache:
    """Make the work tree a real one, and turn on the default cache in a temporary home."""
    return Cache(work_tree.with_name("home"), monkeypatch)


@pytest.fixture
def chart_repository(
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[str]:
    """Yield the URL of a chart repository on loopback, which Helm has not added.

    It has the chart ``cache``, whose value ``limit`` is 100Mi in version 1.0.0 and 200Mi in 1.1.0.
    """
    request.getfixturevalue("renderers")
    site = tmp_path_factory.mktemp("charts")
    for name in ("HELM_CONFIG_HOME", "HELM_CACHE_HOME", "HELM_DATA_HOME", "HELMFILE_CACHE_HOME"):
        monkeypatch.setenv(name, str(site / name))
    for version, limit in (("1.0.0", "100Mi"), ("1.1.0", "200Mi")):
        write_files(
            {
                f"{site}/cache/Chart.yaml": f"{{apiVersion: v2, name: cache, version: {version}}}",
                f"{site}/cache/values.yaml": f"limit: {limit}",
                f"{site}/cache/templates/app.yaml": deployment("{{ .Values.limit }} ", "cache"),
            }
        )
        run_shell("helm package cache", site)
    run_shell("helm repo index .", site)
    handler = partial(SimpleHTTPRequestHandler, directory=str(site))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def certificate(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a certificate for loopback, which Helm trusts."""
    file = make_certificate(tmp_path_factory.mktemp("tls"))
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    return file


@pytest.fixture
def site(certificate: Path) -> Iterator[ChartSite]:
    """Yield an empty chart repository on loopback, with HTTPS."""
    with serve_charts(certificate) as running:
        yield running
