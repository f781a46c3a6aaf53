"""Download the dependencies of local charts, without changing or leaving the repository."""

from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.snippets import run_shell
from tests.support.repository.chart_servers import (
    ALLOW_LOOPBACK,
    STORE,
    ChartSite,
    download,
    helm_release,
    packed_chart,
)
from tests.support.repository.repositories import (
    CHART,
    deployment,
    limits,
    plan,
    wrapper_chart,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]


@pytest.fixture
def url(site: ChartSite) -> str:
    """Serve the chart ``cache``, whose limit is 100Mi in version 1.0.0 and 200Mi in 1.1.0."""
    site.add("cache", "1.0.0")
    site.add("cache", "1.1.0", packed_chart("cache", "1.1.0", "200Mi"))
    return site.url


def files_outside_the_store() -> dict[Path, bytes]:
    paths = (path for path in Path("..").rglob("*") if not path.is_relative_to(STORE))
    return {path: path.read_bytes() if path.is_file() else b"" for path in paths}


def checked_limits() -> list[int | None]:
    """Run both commands, which must succeed and write only to the store."""
    before = files_outside_the_store()
    assert download(ALLOW_LOOPBACK).code == 0
    result = plan("--chart-dir", STORE)
    assert result.code == 0
    assert files_outside_the_store() == before
    return list(limits(result).values())


def test_release_beside_a_remote_base_is_downloaded_and_checked(url: str) -> None:
    resources = f"resources: [cache.yaml, '{url}/repo//base?ref=v1']"
    write_files(
        {"app/kustomization.yaml": resources, "app/cache.yaml": helm_release("cache", url)}
    )

    assert checked_limits() == [100]


def assert_nothing_private_is_used(site: ChartSite) -> None:
    """Run both commands beside charts that a pull request wants Helm to read."""
    for directory in ("../outside", ".git"):
        write_files(
            {
                f"{directory}/Chart.yaml": wrapper_chart("shop", cache=site.url),
                f"{directory}/templates/a.yaml": deployment(name="hunter2"),
            }
        )
    before = files_outside_the_store()

    results = download(ALLOW_LOOPBACK, "-v"), plan("--chart-dir", STORE, "-v")

    assert results[1].code == 3
    assert not any("hunter2" in result.out + result.err for result in results)
    assert site.requests == []
    assert files_outside_the_store() == before


def test_nested_chart_gets_the_version_that_helm_has_locked(
    site: ChartSite, tmp_path: Path
) -> None:
    site.add("cache", "1.0.0")
    write_files(
        {
            "shop/Chart.yaml": wrapper_chart("shop", store="file://../vendor/store"),
            "vendor/store/Chart.yaml": wrapper_chart("store", cache=site.url),
        }
    )
    lock = f"HELM_CACHE_HOME='{tmp_path}/cache' helm dependency update vendor/store"
    run_shell(f"{lock}; rm -r vendor/store/charts", Path())
    site.add("cache", "1.1.0", packed_chart("cache", "1.1.0", "200Mi"))

    assert checked_limits() == [100]


def test_committed_subchart_without_a_lock_gets_the_latest_version(url: str) -> None:
    write_files(
        {
            "-no lock/Chart.yaml": CHART,
            "-no lock/charts/old/Chart.yaml": "{apiVersion: v1, name: old, version: 1.0.0}",
            "-no lock/charts/old/requirements.yaml": f"""
                dependencies: [{{name: cache, version: 1.x, repository: "{url}/"}}]
            """,
        }
    )

    assert checked_limits() == [200]


def test_dependencies_can_share_fields_through_an_alias(url: str) -> None:
    chart = f"""
        apiVersion: v2
        name: app
        version: 1.0.0
        dependencies:
        - &cache {{name: cache, version: 1.x, repository: "{url}", condition: enabled}}
        - {{<<: *cache, alias: sessions, condition: none}}
    """
    write_files({"app/Chart.yaml": chart, "app/values.yaml": "enabled: false"})

    assert checked_limits() == [200]


def test_cycle_ends_and_no_password_is_printed(url: str) -> None:
    chart = wrapper_chart("shop", cache=url.replace("//", "//user:hunter2@"), shop="file://.")
    write_files({"shop/Chart.yaml": chart})

    results = download(ALLOW_LOOPBACK), plan("--chart-dir", STORE)

    assert results[1].code == 3
    assert not any("hunter2" in result.out for result in results)


@pytest.mark.parametrize(
    "links",
    [
        {"app/charts": "../../outside"},
        {"app/charts/shop": "../../.git"},
        {"app/Chart.lock": "../../outside/new"},
        {"app/requirements.yaml": "../../outside/Chart.yaml"},
        {"vendor/lib/templates": "../../../outside/templates"},
        {"vendor/lib/root": "../.."},
        {"vendor/lib/loop": "loop"},
        {"other/Chart.yaml": "../../outside/Chart.yaml"},
    ],
    ids=str,
)
def test_link_cannot_lead_out_of_the_repository(links: dict[str, str], site: ChartSite) -> None:
    chart = wrapper_chart("app", shop="file://../vendor/lib")
    write_files({"app/Chart.yaml": chart, "vendor/lib/Chart.yaml": CHART, "a.yaml": deployment()})
    for link, target in links.items():
        Path(link).parent.mkdir(exist_ok=True)
        Path(link).symlink_to(target)

    assert_nothing_private_is_used(site)


@pytest.mark.parametrize(
    ("file", "fields"),
    [
        ("Chart.yaml", "repository: file://../../outside"),
        ("requirements.yaml", "repository: file://../../outside"),
        ("Chart.yaml", "repository: file:///proc/self/cwd/.git"),
        ("Chart.yaml", "repository: file://../.git"),
        ("Chart.yaml", "repository: file://deep/../../../outside"),
        ("Chart.yaml", "REPOSITORY: file://../.git"),
        ("Chart.yaml", r'repository: "\x66ile://../.git"'),
        ("Chart.yaml", r'repository: "fi\u200ble://../.git"'),
        ("Chart.yaml", "repository: !!binary ZmlsZTovLy4uLy5naXQ="),
        ("Chart.yaml", "<<: {repository: file://../.git}"),
        ("Chart.yaml", "name: ../../.git"),
    ],
)
def test_path_cannot_lead_out_of_the_repository(file: str, fields: str, site: ChartSite) -> None:
    dependencies = f"dependencies: [{{name: shop, version: 1.0.0, {fields}}}]"
    write_files({"app/Chart.yaml": CHART, "a/b/c/file": "", "a.yaml": deployment()})
    write_files({f"app/{file}": f"{{apiVersion: v2, name: app, version: 1.0.0, {dependencies}}}"})
    # A decoy for a check that follows the link before it removes "..".
    write_files({"outside/Chart.yaml": CHART})
    Path("app/deep").symlink_to("../a/b/c")

    assert_nothing_private_is_used(site)


@pytest.mark.parametrize(
    "use", ["dependencies: *a40", "<<: *a40", "*a40 : key", "dependencies: [{name: *a40}]"]
)
def test_alias_bomb_is_not_expanded(use: str) -> None:
    levels = [f"a{level + 1}: &a{level + 1} [*a{level}, *a{level}]" for level in range(40)]
    write_files({"app/Chart.yaml": "\n".join(["a0: &a0 {}", *levels, use])})

    assert download().json["charts"] == []


@pytest.mark.parametrize(
    "files",
    [
        {"a.yaml": "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nspec: ["},
        {"apps/kustomization.yaml": "resources: [missing.yaml]"},
    ],
)
def test_input_that_may_hide_a_release_gives_unknown(files):
    write_files({"web.yaml": deployment(), **files})

    result = memqos("download-charts", ".", "--chart-dir", "../charts", "-o", "json")

    assert (result.code, result.json["status"], result.json["charts"]) == (3, "UNKNOWN", [])
