"""What Helm is given. A script takes its place and names are not resolved, so nothing connects."""

import json
import re
import shutil
import socket
from pathlib import Path

import pytest

from tests.support.repository.chart_servers import (
    STORE,
    application,
    download,
    oci_release,
    outcomes,
)
from tests.support.repository.repositories import (
    deployment,
    plan,
    unrendered,
    wrapper_chart,
    write_files,
)


pytestmark = pytest.mark.usefixtures("work_tree", "stand_in")

PUBLIC = "https://charts.example.com"
ADDRESSES = {"charts.example.com": "8.8.8.8", "internal.example.com": "10.0.0.1"}
HELM = """#!/bin/sh
export -p > TMP/environment
echo "$1" >> TMP/commands
[ "$1" = repo ] || { echo 'Error: hunter2' >&2; exit 1; }
MKDIR -p "$HELM_REPOSITORY_CACHE"
CP TMP/index.yaml "$HELM_REPOSITORY_CACHE/$3-index.yaml"
"""


@pytest.fixture
def stand_in(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the only Helm one that supplies the index of `write_index`, and fails to pull."""

    def resolve(host: str, *_arguments: object, **_options: object) -> list[tuple[object, ...]]:
        if host not in ADDRESSES:
            raise socket.gaierror
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ADDRESSES[host], 0))]

    script = HELM.replace("TMP", str(tmp_path))
    for program in ("mkdir", "cp"):
        script = script.replace(f"\n{program.upper()} ", f"\n{shutil.which(program)} ")
    write_files({"../bin/helm": script, "../commands": ""})
    write_index("web.tgz")
    Path("../bin/helm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(socket, "getaddrinfo", resolve)


def write_index(link: str) -> None:
    index = {"entries": {"web": [{"version": "1.0.0", "urls": [link]}]}}
    write_files({"../index.yaml": json.dumps(index)})


def commands() -> list[str]:
    return Path("../commands").read_text().split()


@pytest.mark.parametrize(
    "files",
    [
        {"web.json": application("web", "http://charts.example.com")},
        {"web.json": application("web", "https://internal.example.com")},
        {"web.json": application("web", "https://127.0.0.1")},
        {"web.yaml": oci_release("web", "internal.example.com", tag="1.0.0")},
        {"shop/Chart.yaml": wrapper_chart("shop", web="https://[fe80::1]")},
    ],
    ids=["plain HTTP", "private name", "loopback", "registry", "dependency"],
)
def test_helm_does_not_run_for_a_refused_host(files: dict[str, str]) -> None:
    write_files(files)

    result = download()

    assert (result.code, outcomes(result)) == (3, {"web": "refused-host"})
    assert [note["needs"] for note in result.json["notes"]] == ["allowed-host"]
    assert commands() == []


@pytest.mark.parametrize(
    ("link", "problem"),
    [
        ("http://charts.example.com/web.tgz", "refused-host"),
        ("https://internal.example.com/web.tgz", "refused-host"),
        ("//10.0.0.1/web.tgz", "refused-host"),
        ("oci://localhost/web:1.0.0", "refused-host"),
        ("file:///web.tgz", "invalid-source"),
        ("https://unknown.example.com/web.tgz", "unreachable"),
    ],
)
def test_helm_does_not_pull_a_refused_link_of_an_index(link: str, problem: str) -> None:
    write_index(link)
    write_files({"web.json": application("web", PUBLIC)})

    assert outcomes(download()) == {"web": problem}
    assert commands() == ["repo"]


def test_only_the_option_allows_a_host(monkeypatch: pytest.MonkeyPatch) -> None:
    write_files({"web.json": application("web", "http://internal.example.com")})
    monkeypatch.setenv("MEMQOS_ALLOW_HOST", "*")
    write_files({".memqos.yaml": "allow-host: '*'"})

    assert download().code == 3
    assert outcomes(download("--isolated", "--allow-host=other.*")) == {"web": "refused-host"}
    assert commands() == []

    download("--isolated", "--allow-host=internal.*")
    assert commands() == ["repo", "pull"]


def test_helm_gets_the_proxy_but_no_secret_and_no_plain_http(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "http://secure.invalid")
    monkeypatch.setenv("HTTP_PROXY", "http://plain.invalid")
    monkeypatch.setenv("REGISTRY_TOKEN", "hunter2")
    write_files({"web.json": application("web", PUBLIC)})

    download()

    environment = Path("../environment").read_text()
    assert "secure.invalid" in environment
    assert "plain.invalid" not in environment
    assert "hunter2" not in environment


def test_error_of_helm_is_printed_only_on_request() -> None:
    write_files({"web.json": application("web", PUBLIC)})

    assert "hunter2" not in download().out + download("-o", "text").out
    assert "hunter2" in download("-v").out


def test_variable_names_the_store_unless_the_run_is_isolated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write_files({"web.json": application("web", PUBLIC), "a.yaml": deployment()})
    monkeypatch.setenv("MEMQOS_CHART_DIR", STORE)

    assert list(unrendered(plan()).values()) == ["missing-chart"]
    assert plan("--isolated").code == 0
    assert commands() == []


@pytest.mark.parametrize(
    "login",
    [
        *(f"plum:lime{character}kiwi" for character in " \t\n@/?#:'\"%\\[ä"),
        "plum lime:kiwi",
        "plum/lime+kiwi",
        "plum:42/lime",
        "plum:42 lime",
        "plum:x@lime.kiwi/x",
        pytest.param("plum:" + "lime" * 2000, id="long"),
    ],
)
def test_login_in_a_url_is_never_printed(login):
    url = f"https://{login}@charts.example.com"
    write_files(
        {
            "a.json": application("a", url),
            "b.json": application("b", url.removeprefix("https://")),
            "c.yaml": oci_release("c", f"{login}@charts.example.com", tag="1.0.0"),
            "d/Chart.yaml": wrapper_chart("d", db=url),
            "e/kustomization.yaml": json.dumps({"resources": [f"{url}/base"]}),
        }
    )

    results = [download("-v", "-o", output) for output in ("text", "json")]
    outputs = ("text", "json", "github", "sarif", "junit")
    results += [plan("--chart-dir", STORE, "-v", "-o", output) for output in outputs]

    for result in results:
        assert result.code == 3
        assert re.findall("plum|lime|kiwi", result.out + result.err) == []
