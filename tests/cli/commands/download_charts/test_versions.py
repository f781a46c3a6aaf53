"""A dependency is checked in the version that its chart asks for."""

import json
import shlex
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.snippets import run_shell
from tests.support.repository.chart_servers import (
    ALLOW_LOOPBACK,
    STORE,
    application,
    download,
    packed_chart,
)
from tests.support.repository.gitops import application as local_application
from tests.support.repository.gitops import helm_release, to_yaml
from tests.support.repository.repositories import deployment, limits, plan, unrendered, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

INSTALLERS = {"none": [], "argo": [local_application()], "flux": [helm_release()]}
INSTALLERS["both"] = [*INSTALLERS["argo"], *INSTALLERS["flux"]]


@pytest.fixture
def url(site):
    """Serve the chart ``db``, whose limit is 100Mi in version 1.0.0 and 200Mi in 2.0.0."""
    site.add("db", "v1.0.0")
    site.add("db", "2.0.0", packed_chart("db", "2.0.0", "200Mi"))
    return site.url


def write_chart(url, wanted, *locked):
    def listing(*versions):
        return {
            "dependencies": [{"name": "db", "repository": url, "version": v} for v in versions]
        }

    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", **listing(wanted)}
    write_files({"charts/shop/Chart.yaml": json.dumps(chart)})
    if locked:
        write_files({"charts/shop/Chart.lock": json.dumps(listing(*locked))})


def write_archive(version, limit):
    Path("charts/shop/charts").mkdir(exist_ok=True)
    Path(f"charts/shop/charts/db-{version}.tgz").write_bytes(packed_chart("db", version, limit))


def commit(ignored=""):
    run_shell(f"rm -rf .git; git init -q; echo '{ignored}' > .gitignore; git add .", Path())


def checked():
    download(ALLOW_LOOPBACK)
    result = plan("--chart-dir", STORE)
    return result.code, list(limits(result).values()), list(unrendered(result).values())


@pytest.mark.parametrize(
    ("installer", "expected"),
    [
        ("none", (3, [], ["outdated-lock"])),
        ("argo", (3, [], ["outdated-lock"])),
        ("flux", (0, [100], [])),
        ("both", (3, [100], ["outdated-lock"])),
    ],
)
def test_only_flux_follows_an_outgrown_lock(installer, expected, url):
    write_chart(url, "2.0.0", "1.0.0")
    write_files({"apps.yaml": to_yaml(*INSTALLERS[installer])})

    assert checked() == expected


def test_lock_with_a_removed_dependency_is_outgrown(url):
    write_chart(url, "1.0.0", "1.0.0", "2.0.0")

    assert checked() == (3, [], ["outdated-lock"])


@pytest.mark.parametrize(("wanted", "locked"), [(">=1.0.0", "1.0.0"), ("1.0.0", "v1.0.0")])
def test_lock_that_fits_decides(wanted, locked, url):
    write_chart(url, wanted, locked)

    assert checked() == (0, [100], [])


def test_advice_for_an_outgrown_lock_gets_the_new_version(url, tmp_path):
    write_chart(url, "2.0.0", "1.0.0")
    (finding,) = [item for item in plan().json["findings"] if item["code"] == "not-rendered"]

    command = finding["advice"]["command"]
    run_shell(f"HELM_CACHE_HOME={shlex.quote(str(tmp_path))}/cache {command}", Path())

    assert finding["location"]["file"] == "charts/shop/Chart.lock"
    assert checked() == (0, [200], [])


def test_outgrown_lock_does_not_matter_beside_a_committed_archive(url):
    write_chart(url, "2.0.0", "1.0.0")
    write_archive("2.0.0", "300Mi")
    commit()

    assert checked() == (0, [300], [])


def test_outgrown_lock_that_git_ignores_is_not_used(url):
    write_chart(url, "2.0.0", "1.0.0")
    commit("Chart.lock")

    assert checked() == (0, [200], [])


@pytest.mark.parametrize(
    ("version", "ignored", "limit"),
    [("1.0.0", "*.tgz", 200), ("1.0.0", "", 300), ("v2.0.0", "*.tgz", 300)],
)
def test_archive_that_git_ignores_counts_only_if_it_fits(version, ignored, limit, url):
    write_chart(url, "2.x")
    write_archive(version, "300Mi")
    commit(ignored)

    assert checked() == (0, [limit], [])


def test_flux_follows_a_lock_with_another_url(url):
    write_chart(url, "1.0.0", "1.0.0")
    write_chart(f"{url}/moved", "2.0.0")
    write_files({"apps.yaml": to_yaml(*INSTALLERS["both"])})

    assert checked() == (3, [100], ["outdated-lock"])


def test_flux_uses_the_ignored_archive_of_an_outgrown_lock(url):
    write_chart(url, "2.0.0", "1.0.0")
    write_archive("1.0.0", "300Mi")
    write_files({"apps.yaml": to_yaml(helm_release())})
    commit("*.tgz")

    assert checked() == (0, [300], [])


def test_ignored_archive_of_a_removed_dependency_is_left_out(url):
    write_chart(url, "2.0.0")
    write_archive("2.0.0", "300Mi")
    Path("charts/shop/charts/old-1.0.0.tgz").write_bytes(packed_chart("old", "1.0.0", "512m"))
    commit("*.tgz")

    assert checked() == (0, [300], [])


def test_source_of_a_dependency_must_have_the_wanted_version():
    write_chart("file://../../vendor/db", "1.x")
    write_files({"vendor/db/Chart.yaml": "{apiVersion: v2, name: db, version: 2.0.0}"})

    assert checked() == (3, [], ["dependency-version"])


def test_baseline_of_a_run_with_downloads_also_serves_one_without(site):
    site.add("db", "1.0.0", packed_chart("db", "1.0.0", files={"templates/a": '{{ fail "no" }}'}))
    write_chart(site.url, "1.0.0")
    assert checked() == (3, [], ["helm-error"])

    plan("--chart-dir", STORE, "--write-baseline", "../baseline.json")

    assert plan("--baseline", "../baseline.json").code == 0
    assert plan("--baseline", "../baseline.json", "--chart-dir", "../empty").code == 3


def test_source_of_a_dependency_replaces_its_ignored_archive():
    write_chart("file://../../vendor/db", "1.0.0")
    write_archive("1.0.0", "300Mi")
    write_files(
        {
            "vendor/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
            "vendor/db/templates/db.yaml": deployment("400Mi"),
        }
    )
    commit("*.tgz")

    assert checked() == (0, [400], [])


def test_verbose_plan_names_helm_and_the_version_of_each_range(url, site):
    site.add("web", "3.1.0")
    write_chart(url, "<2")
    write_files({"web.json": application("web", url, "3.x")})
    download(ALLOW_LOOPBACK)
    helm = run_shell("helm version --template '{{.Version}}'", Path()).partition("+")[0]

    brief, verbose = (
        memqos("plan-cgroups", ".", "--chart-dir", STORE, *options) for options in ([], ["-v"])
    )

    for version in (helm, "v1.0.0", "3.1.0"):
        assert version in verbose.out + verbose.err
        assert version not in brief.out + brief.err
