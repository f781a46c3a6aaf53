"""Download from a real OCI registry on loopback with the real Helm, and plan the result."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from memqos.adapters.repository import chart_download
from tests.support.docs.snippets import run_shell
from tests.support.repository.chart_servers import (
    ALLOW_LOOPBACK,
    STORE,
    ChartSite,
    application,
    download,
    oci_release,
    outcomes,
    packed_chart,
    run_registry,
)
from tests.support.repository.repositories import limits, plan, wrapper_chart, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers", "helm_home")]

# The password is hunter2.
HTPASSWD = "user:$2b$04$abcdefghijklmnopqrstuuV3duMsC0HpUex6N9qapiuOHHWkwRXVm"


@pytest.fixture
def helm_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HELM_CONFIG_HOME", "HELM_CACHE_HOME", "DOCKER_CONFIG"):
        monkeypatch.setenv(name, str(tmp_path / name))


@pytest.fixture
def registry(tmp_path: Path, certificate: Path) -> Iterator[str]:
    with run_registry(tmp_path / "registry", certificate) as address:
        yield address


def push(registry: str, chart: bytes, *options: str) -> str:
    """Upload a chart, and return its digest."""
    Path("../chart.tgz").write_bytes(chart)
    command = f"helm push ../chart.tgz oci://{registry}/charts {' '.join(options)} 2>&1"
    return re.findall(r"sha256:\w+", run_shell(command, Path()))[-1]


def test_tag_range_and_digest_select_their_versions(registry: str) -> None:
    for name in ("tag", "range"):
        for version in ("1.0.0", "1.1.0+build", "2.0.0"):
            push(registry, packed_chart(name, version))
    digest = push(registry, packed_chart("digest", "1.0.0"))
    push(registry, packed_chart("digest", "2.0.0"))
    write_files(
        {
            "tag.yaml": oci_release("tag", registry, tag="1.1.0_build"),
            "range.yaml": oci_release("range", registry, semver=">=1.0.0 <2"),
            "digest.yaml": oci_release("digest", registry, digest=digest),
        }
    )

    first, second = download(ALLOW_LOOPBACK), download(ALLOW_LOOPBACK)
    planned = plan("--chart-dir", STORE)

    assert outcomes(first) == {"tag": "1.1.0+build", "range": "1.1.0+build", "digest": "1.0.0"}
    assert {item["name"] for item in second.json["charts"] if item["cached"]} == {"tag", "digest"}
    assert (planned.code, list(limits(planned).values())) == (0, [100] * 3)


def test_missing_version_or_chart_is_not_found(registry: str) -> None:
    push(registry, packed_chart("web", "1.0.1"))
    push(registry, packed_chart("db", "1.0.0"))
    write_files(
        {
            "web.yaml": oci_release("web", registry, tag="1.0.0"),
            "db.yaml": oci_release("db", registry, semver="2.x"),
            "gone.yaml": oci_release("gone", registry, semver="1.x"),
        }
    )

    assert outcomes(download(ALLOW_LOOPBACK)) == dict.fromkeys(("web", "db", "gone"), "not-found")
    assert list(Path(STORE).iterdir()) == []


def test_large_chart_is_refused(registry: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chart_download, "MAX_BYTES", 1 << 20)
    push(registry, packed_chart("web", "1.0.0", files={"large": bytes(2 << 20)}))
    write_files({"web.yaml": oci_release("web", registry, tag="1.0.0")})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "too-large"}


def test_application_dependency_and_index_can_name_a_registry(
    registry: str, site: ChartSite
) -> None:
    for name in ("web", "cache", "db"):
        push(registry, packed_chart(name, "1.0.0"))
    site.add("db", "1.0.0", link=f"oci://{registry}/charts/db:1.0.0")
    write_files(
        {
            "web.json": application("web", f"{registry}/charts"),
            "db.json": application("db", site.url),
            "shop/Chart.yaml": wrapper_chart("shop", cache=f"oci://{registry}/charts"),
        }
    )

    assert outcomes(download(ALLOW_LOOPBACK)) == dict.fromkeys(("web", "cache", "db"), "1.0.0")
    assert len(limits(plan("--chart-dir", STORE))) == 3


def test_registry_without_tls_needs_the_option(tmp_path: Path) -> None:
    with run_registry(tmp_path / "registry", None) as registry:
        push(registry, packed_chart("web", "1.0.0"), "--plain-http")
        write_files({"web.yaml": oci_release("web", registry, tag="1.0.0")})

        assert outcomes(download()) == {"web": "refused-host"}
        assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "1.0.0"}


def test_login_is_used_only_on_request(tmp_path: Path, certificate: Path) -> None:
    with run_registry(tmp_path / "registry", certificate, HTPASSWD) as registry:
        run_shell(f"helm registry login {registry} --username user --password hunter2", Path())
        push(registry, packed_chart("web", "1.0.0"))
        write_files({"web.yaml": oci_release("web", registry, tag="1.0.0")})

        assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "denied"}
        assert outcomes(download(ALLOW_LOOPBACK, "--use-logins")) == {"web": "1.0.0"}
