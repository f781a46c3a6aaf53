"""Download from a chart repository on loopback with the real Helm, and plan the result."""

import base64
import json
import signal
import subprocess
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

from memqos.adapters.repository import chart_download, online_helm, tools
from tests.support.commands.program import PROGRAM, memqos
from tests.support.docs.snippets import run_shell
from tests.support.repository.chart_servers import (
    ALLOW_LOOPBACK,
    STORE,
    ChartSite,
    application,
    archive,
    download,
    helm_release,
    outcomes,
    packed_chart,
    serve_charts,
)
from tests.support.repository.repositories import (
    CHART,
    deployment,
    limits,
    plan,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

OVERLAY = """
resources: [../base]
patches:
- target: {kind: HelmRelease}
  patch: |
    - {op: replace, path: /spec/chart/spec/version, value: 2.0.0}
    - {op: add, path: /spec/values, value: {limit: 300Mi}}
"""


def planned_limits() -> list[int | None]:
    result = plan("--chart-dir", STORE)
    assert result.code == 0
    return list(limits(result).values())


def stored() -> list[str]:
    return sorted(path.name for path in Path(STORE).iterdir())


def test_two_commands_check_the_version_that_an_overlay_selects(site: ChartSite) -> None:
    site.add("web", "1.0.0")
    site.add("web", "2.0.0")
    write_files(
        {
            "base/kustomization.yaml": "resources: [web.yaml]",
            "base/web.yaml": helm_release("web", site.url),
            "production/kustomization.yaml": OVERLAY,
        }
    )

    result = download(ALLOW_LOOPBACK)

    assert (result.code, outcomes(result)) == (0, {"web": "2.0.0"})
    assert planned_limits() == [300]
    assert site.requests == ["/index.yaml", "/web-2.0.0.tgz"]


def test_pinned_chart_is_downloaded_once(site: ChartSite) -> None:
    site.add("web", "1.0.0")
    site.add("db", "v1.0.0")
    write_files({f"{name}.json": application(name, site.url) for name in ("web", "db")})

    first, second = download(ALLOW_LOOPBACK), download(ALLOW_LOOPBACK)

    assert [item["cached"] for item in first.json["charts"]] == [False, False]
    assert [item["cached"] for item in second.json["charts"]] == [True, True]
    assert sorted(site.requests) == ["/db-v1.0.0.tgz", "/index.yaml", "/web-1.0.0.tgz"]


def test_range_is_resolved_at_each_download(site: ChartSite) -> None:
    for version in ("1.9.0", "1.11.0-rc.1", "2.0.0"):
        site.add("web", version)
    write_files({"web.json": application("web", site.url, "1.x")})
    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "1.9.0"}

    site.add("web", "1.10.0", packed_chart("web", "1.10.0", "200Mi"))
    assert planned_limits() == [100]
    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "1.10.0"}
    assert planned_limits() == [200]


def test_old_result_of_a_range_does_not_outlive_a_failed_download(site: ChartSite) -> None:
    site.add("web", "1.0.0")
    write_files({"web.json": application("web", site.url, "1.x")})
    assert download(ALLOW_LOOPBACK).code == 0

    site.responses.clear()

    assert download(ALLOW_LOOPBACK).code == 3
    assert list(unrendered(plan("--chart-dir", STORE)).values()) == ["missing-chart"]


def test_namesake_in_another_repository_is_another_chart(
    site: ChartSite, certificate: Path
) -> None:
    site.add("web", "1.0.0")
    with serve_charts(certificate) as other:
        other.add("web", "1.0.0", packed_chart("web", "1.0.0", "200Mi"))
        write_files({"a.json": application("web", site.url)})
        download(ALLOW_LOOPBACK)
        write_files({"a.json": application("web", other.url)})
        download(ALLOW_LOOPBACK)

    assert planned_limits() == [200]


def test_missing_version_stops_no_other_download_and_leaves_the_plan_open(site: ChartSite) -> None:
    site.add("web", "1.0.1")
    site.add("db", "1.0.0")
    write_files({f"{name}.json": application(name, site.url) for name in ("web", "db", "gone")})

    result = download(ALLOW_LOOPBACK)
    planned = plan("--chart-dir", STORE)

    assert result.code == 3
    assert outcomes(result) == {"db": "1.0.0", "gone": "not-found", "web": "not-found"}
    assert (planned.code, list(unrendered(planned).values())) == (3, ["missing-chart"] * 2)
    assert list(limits(planned).values()) == [100]


def test_stalled_download_times_out(site: ChartSite, monkeypatch: pytest.MonkeyPatch) -> None:
    def stall_until_the_deadline(request: BaseHTTPRequestHandler) -> None:
        monkeypatch.setattr(tools, "monotonic", lambda: float("inf"))
        site.stall(request)

    site.add("web", "1.0.0", stall_until_the_deadline)
    write_files({"web.json": application("web", site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "timeout"}
    assert stored() == []


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_download_leaves_nothing(number: int, site: ChartSite) -> None:
    site.add("web", "1.0.0", site.stall)
    write_files({"web.json": application("web", site.url)})

    command = [str(PROGRAM), "download-charts", "--chart-dir", STORE, ALLOW_LOOPBACK]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
        has_stalled = site.stalled.wait(60)
        process.send_signal(number)

    assert has_stalled
    assert process.returncode in (128 + number, -number)
    assert stored() == []


def send_without_end(request: BaseHTTPRequestHandler) -> None:
    request.send_response(200)
    request.end_headers()
    while True:
        request.wfile.write(bytes(65536))


@pytest.mark.parametrize("path", ["/index.yaml", "/web-1.0.0.tgz"])
def test_endless_response_is_too_large(
    path: str, site: ChartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(online_helm, "MAX_DOWNLOAD_BYTES", 4 << 20)
    site.add("web", "1.0.0")
    site.responses[path] = send_without_end
    write_files({"web.json": application("web", site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "too-large"}
    assert stored() == []


@pytest.mark.parametrize("count", [2, 30], ids=["for memqos", "for Helm"])
def test_archive_that_unpacks_to_too_much_is_too_large(
    count: int, site: ChartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chart_download, "MAX_BYTES", 6 << 20)
    files = dict.fromkeys((f"files/{number}" for number in range(count)), bytes(4 << 20))
    site.add("web", "1.0.0", packed_chart("web", "1.0.0", files=files))
    write_files({"web.json": application("web", site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "too-large"}
    assert stored() == []


@pytest.mark.parametrize(
    ("response", "link"),
    [
        (archive({"web/Chart.yaml": CHART, "web/../../../../escaped": ""}), ""),
        (archive({"web/Chart.yaml": "{apiVersion: v2, name: ../../.., version: 1.0.0}"}), ""),
        (b"not an archive", "%2e%2e"),
    ],
    ids=["file", "name", "link"],
)
def test_download_cannot_leave_a_file_outside_the_store(
    response: bytes, link: str, site: ChartSite, tmp_path: Path
) -> None:
    site.add("web", "1.0.0", response, link)
    site.responses["/%2e%2e"] = response
    write_files({"web.json": application("web", site.url)})
    before = set(tmp_path.rglob("*"))

    assert download(ALLOW_LOOPBACK).code == 3
    assert set(tmp_path.rglob("*")) - before == {tmp_path / "store"}


@pytest.mark.parametrize("path", ["/index.yaml", "/web-1.0.0.tgz"])
def test_response_and_password_are_not_printed(path: str, site: ChartSite) -> None:
    site.add("web", "1.0.0")
    site.responses[path] = b"hunter2: [1]"
    write_files({"web.json": application("web", site.url.replace("//", "//user:hunter2@"))})

    for output in ("text", "json"):
        result = download(ALLOW_LOOPBACK, "-o", output)

        assert result.code == 3
        assert "hunter2" not in result.out + result.err


def test_login_is_used_only_on_request(
    site: ChartSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.add("web", "1.0.0")
    site.authorization = f"Basic {base64.b64encode(b'user:hunter2').decode()}"
    for name in ("HELM_CONFIG_HOME", "HELM_CACHE_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    run_shell(f"helm repo add private {site.url} --username user --password hunter2", Path())
    write_files({"web.json": application("web", site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "denied"}
    assert outcomes(download(ALLOW_LOOPBACK, "--use-logins")) == {"web": "1.0.0"}


def test_link_to_another_server_needs_its_own_permission(site: ChartSite) -> None:
    allow_site = f"--allow-host={site.url.removeprefix('https://')}"
    with serve_charts(None) as other:
        other.add("web", "1.0.0")
        site.add("web", "1.0.0", link=f"{other.url}/web-1.0.0.tgz")
        write_files({"web.json": application("web", site.url)})

        assert outcomes(download(allow_site)) == {"web": "refused-host"}
        assert other.requests == []
        assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "1.0.0"}


def test_applications_of_local_and_downloaded_charts_are_followed(site: ChartSite) -> None:
    template = {"templates/app.yaml": application("web", site.url)}
    site.add("apps", "1.0.0", packed_chart("apps", "1.0.0", files=template))
    site.add("web", "1.0.0")
    write_files({"root/Chart.yaml": CHART, "root/templates/a.yaml": application("apps", site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"apps": "1.0.0", "web": "1.0.0"}
    assert planned_limits() == [100]


def test_application_in_the_values_of_a_release_is_followed(site: ChartSite) -> None:
    template = {"templates/app.yaml": "{{ toYaml .Values.object }}"}
    site.add("raw", "1.0.0", packed_chart("raw", "1.0.0", files=template))
    site.add("web", "1.0.0")
    values = {"object": json.loads(application("web", site.url))}
    write_files({"raw.json": application("raw", site.url, valuesObject=values)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"raw": "1.0.0", "web": "1.0.0"}


def test_generator_is_rendered_for_the_version_in_the_settings(site: ChartSite) -> None:
    site.add("web", "1.0.0")
    write_files(
        {
            ".memqos.yaml": "kubelet-version: '1.34'",
            "apps/Chart.yaml": "{apiVersion: v2, name: apps, version: 1.0.0, kubeVersion: 1.34.x}",
            "apps/templates/a.yaml": application("web", site.url),
        }
    )

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": "1.0.0"}


def test_only_charts_that_may_generate_releases_are_rendered(site: ChartSite) -> None:
    broken = '{{ fail "no" }}\n'
    write_files(
        {
            "plain/Chart.yaml": CHART,
            "plain/templates/a.yaml": broken + deployment(),
            "apps/Chart.yaml": CHART,
            "apps/templates/a.yaml": broken + application("web", site.url),
        }
    )

    (note,) = download(ALLOW_LOOPBACK).json["notes"]

    assert "apps" in note["message"]
    assert "plain" not in note["message"]


def test_store_inside_the_repository_is_refused() -> None:
    result = memqos("download-charts", "--chart-dir", "charts")

    assert result.code == 3
    assert not Path("charts").exists()
