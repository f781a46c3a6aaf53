"""What the cache reuses, and where it is."""

import errno
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from memqos.adapters import PlanOptions, plan_repository
from memqos.adapters.repository import cache_directory, helm
from memqos.adapters.repository.cache_directory import CacheDirectory
from memqos.errors import InputError
from tests.support.commands.program import PROGRAM, memqos
from tests.support.repository.gitops import SHOP, chart_at, helm_release, limit, to_yaml
from tests.support.repository.repositories import deployment, limits, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("tool_cache", "renderers")]

OVERLAY = {"app/kustomization.yaml": "resources: [web.yaml]", "app/web.yaml": deployment()}


def release(values=None, chart=SHOP, **spec):
    declared = helm_release(values=values or limit("300Mi"), **spec)
    return chart_at("charts/shop", chart) | {"apps/release.yaml": to_yaml(declared)}


def put_first_on_path(directory, monkeypatch):
    directory.mkdir()
    monkeypatch.setenv("PATH", str(directory), prepend=os.pathsep)
    return directory


def forge(cache):
    """Make the repository fail, and replace the entry for that by a valid one that passes."""
    write_files(OVERLAY)
    path = "/spec/template/spec/containers/0/resources/requests"
    patch = to_yaml([{"op": "add", "path": path, "value": {"memory": "900Mi"}}])
    patches = [{"target": {"kind": "Deployment"}, "patch": patch}]
    write_files(
        {"app/kustomization.yaml": to_yaml({"resources": ["web.yaml"], "patches": patches})}
    )
    assert cache.plan().code == 1
    (entry,) = cache.entries
    directory = CacheDirectory(str(cache.directory))
    directory.write(entry.name, directory.read(entry.name).replace(b"900Mi", b"100Mi"))
    assert cache.plan().code == 0
    return entry


def test_second_run_starts_only_the_tool_whose_input_has_changed(tool_cache):
    write_files(OVERLAY | release())
    first = tool_cache.plan()
    assert sorted(tool_cache.runs) == ["helm", "kustomize"]

    assert (tool_cache.plan(), tool_cache.runs) == (first, [])

    write_files({"app/web.yaml": deployment("250Mi", "other")})
    assert sorted(limits(tool_cache.plan()).values()) == [250, 300]
    assert tool_cache.runs == ["kustomize"]


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("files", "options"),
    [
        (release(limit("301Mi")), []),
        ({}, ["--kubelet-version", "1.33"]),
        (release(releaseName="other"), []),
        (release(targetNamespace="other"), []),
        ({"charts/shop/files/size.txt": ""}, []),
        ({"charts/shop/values.yaml": SHOP["values.yaml"] + "replicas: 2\n"}, []),
        ({".memqos.yaml": "api-versions: [example.com/v1]"}, []),
    ],
)
def test_each_file_and_argument_of_helm_is_in_the_key(files, options, tool_cache):
    write_files(release())
    tool_cache.plan()
    write_files(files)

    tool_cache.plan(*options)

    assert tool_cache.runs == ["helm"]


def test_downloaded_dependency_is_in_the_key(tool_cache, tmp_path, monkeypatch):
    monkeypatch.setattr(
        "memqos.adapters.repository.chart_store.ChartStore.find", lambda *_: str(tmp_path / "db")
    )
    dependency = "dependencies: [{name: shop, version: 1.0.0, repository: 'https://127.0.0.1'}]"
    write_files({"Chart.yaml": f"apiVersion: v2\nname: a\nversion: 1.0.0\n{dependency}"})
    for size in (200, 300):
        write_files(chart_at(tmp_path / "db", SHOP | {"values.yaml": to_yaml(limit(f"{size}Mi"))}))

        assert list(limits(tool_cache.plan("--chart-dir", "../charts")).values()) == [size]
    assert len(tool_cache.entries) == 2


def test_program_counts_by_its_bytes_and_not_by_its_place(tool_cache, tmp_path, monkeypatch):
    write_files(OVERLAY)
    tool_cache.plan()
    real = shutil.which("kustomize")
    copy = shutil.copy(real, put_first_on_path(tmp_path / "bin", monkeypatch))
    tool_cache.plan()
    assert tool_cache.runs == []

    for byte in (b"a", b"b"):
        Path(copy).write_bytes(Path(real).read_bytes() + byte)
        tool_cache.plan()
        assert tool_cache.runs == ["kustomize"]


def test_wrapper_script_gets_no_cache(tool_cache, tmp_path, monkeypatch):
    real = shutil.which("kustomize")
    script = f'#!/bin/sh\n# path\tsigs.k8s.io/kustomize/kustomize/\nexec {real} "$@"'
    wrapper = put_first_on_path(tmp_path / "bin", monkeypatch) / "kustomize"
    wrapper.write_text(script)
    wrapper.chmod(0o755)
    write_files(OVERLAY)

    assert (tool_cache.plan().code, tool_cache.entries) == (0, [])


def test_compiled_stand_in_gets_no_cache(tool_cache, tmp_path, monkeypatch):
    shutil.copy(
        shutil.which("true"), put_first_on_path(tmp_path / "bin", monkeypatch) / "kustomize"
    )
    write_files(OVERLAY)

    tool_cache.plan()

    assert (tool_cache.runs, tool_cache.entries) == (["kustomize"], [])


def test_rules_run_afresh(tool_cache):
    write_files(OVERLAY)
    assert tool_cache.plan("--capacity", "8Gi").code == 0

    result = tool_cache.plan("--capacity", "150Mi", "--fail-on", "warning")

    assert (result.code, tool_cache.runs) == (1, [])


def test_error_is_not_stored(tool_cache):
    write_files(chart_at("shop", SHOP | {"templates/a.yaml": '{{ fail "no" }}'}))

    assert (tool_cache.plan().code, tool_cache.entries) == (3, [])


def test_probe_really_renders_twice_to_find_random_lines(tool_cache):
    random = (
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: a{{ randAlpha 20 }} }}"
    )
    values = {"resources": {"limits": {"memory": "1Gi"}}}
    write_files(release(values, SHOP | {"templates/random.yaml": random}))

    for _ in range(2):
        result = tool_cache.plan()
        assert [item["code"] for item in result.json["findings"]] == ["unread-value"]
    assert tool_cache.runs == ["helm"] * 3


def test_chart_that_reads_the_clock_is_not_stored(tool_cache):
    write_files(release(chart=SHOP | {"templates/a.yaml": '# {{ now | date "2006" }}'}))

    assert (tool_cache.plan().code, tool_cache.entries) == (0, [])


def test_default_directory_is_private_whatever_the_umask(tool_cache):
    write_files(OVERLAY)
    umask = os.umask(0)
    try:
        tool_cache.plan()
    finally:
        os.umask(umask)

    paths = [tool_cache.directory, *tool_cache.directory.rglob("*")]
    assert [path.stat().st_mode & 0o777 for path in paths] == [0o700, 0o700, 0o600]


@pytest.mark.parametrize("value", ["", "../relative"])
def test_cache_is_in_the_home_directory_without_a_valid_variable(value, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", value)
    write_files(OVERLAY)

    memqos("list-killable", ".")

    assert len(list(Path.home().glob(".cache/memqos/*/*"))) == 1


def test_no_cache_neither_reads_nor_writes(tool_cache):
    entry = forge(tool_cache)

    assert tool_cache.plan("--no-cache", "--cache-dir", str(tool_cache.directory)).code == 1
    entry.unlink()
    assert (tool_cache.plan("--no-cache").code, tool_cache.entries) == (1, [])


@pytest.mark.parametrize("value", ["true", "false", ""])
def test_job_has_a_cache_only_if_it_names_one(value, tool_cache, monkeypatch):
    forge(tool_cache)
    monkeypatch.setenv("CI", value)

    assert tool_cache.plan().code == 1
    assert tool_cache.plan("--cache-dir", str(tool_cache.directory)).code == 0


def test_library_caches_only_in_a_given_directory(tool_cache):
    write_files(OVERLAY)
    expected = plan_repository(".").to_dict()
    assert not Path.home().exists()

    for _ in range(2):
        assert plan_repository(".", PlanOptions(cache_dir="../mine")).to_dict() == expected
    assert tool_cache.runs == ["kustomize"] * 2
    with pytest.raises(InputError, match="is inside"):
        plan_repository("app", PlanOptions(cache_dir="mine"))


@pytest.mark.parametrize("directory", [".", "cache", ".git/cache", "../inward/a", "outward/a"])
def test_cache_is_never_in_the_repository(directory, tool_cache, work_tree, monkeypatch):
    write_files(OVERLAY)
    Path("../inward").symlink_to(work_tree)
    Path("../outside").mkdir()
    Path("outward").symlink_to("../outside")

    named = memqos("plan-cgroups", "app", "--cache-dir", directory)
    monkeypatch.setenv("XDG_CACHE_HOME", str(work_tree / directory))
    default = memqos("plan-cgroups", "app")

    assert (named.code, default.code, tool_cache.runs) == (3, 0, ["kustomize"])
    assert "is inside" in named.err
    assert not list(work_tree.parent.rglob("rendered"))


def test_settings_cannot_name_the_directory(tool_cache):
    write_files(OVERLAY | {".memqos.yaml": "cache-dir: ../named"})

    assert (tool_cache.plan().code, Path("../named").exists()) == (3, False)


@pytest.mark.parametrize(
    ("levels_up", "mode"),
    [(0, 0o644), (0, 0o620), (1, 0o755), (1, 0o770), (2, 0o1777), (2, 0o770)],
)
def test_entry_that_is_open_to_others_is_not_trusted(levels_up, mode, tool_cache):
    entry = forge(tool_cache)
    (entry, *entry.parents)[levels_up].chmod(mode)

    assert tool_cache.plan().code == 1


def test_cache_of_another_user_is_neither_read_nor_written(tool_cache, monkeypatch):
    entry = forge(tool_cache)
    forged = entry.read_bytes()
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)

    result = tool_cache.plan("--cache-dir", str(tool_cache.directory))

    assert (result.code, entry.read_bytes()) == (1, forged)
    assert "the cache is off" in result.err


@pytest.mark.parametrize("levels_up", [0, 1])
def test_link_in_the_cache_is_not_followed(levels_up, tool_cache, tmp_path):
    entry = forge(tool_cache)
    path = (entry, entry.parent)[levels_up]
    path.symlink_to(path.rename(tmp_path / "moved"))

    assert tool_cache.plan().code == 1


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS])
@pytest.mark.parametrize("step", ["makedirs", "replace"])
def test_full_or_read_only_disk_changes_no_output(step, number, tool_cache, monkeypatch):
    write_files(OVERLAY)
    expected = tool_cache.plan("--no-cache")
    original = getattr(os, step)

    def fail(path, *arguments, **options):
        if Path(path).is_relative_to(Path.home()):
            raise OSError(number, os.strerror(number))
        return original(path, *arguments, **options)

    monkeypatch.setattr(os, step, fail)

    assert (tool_cache.plan(), tool_cache.entries) == (expected, [])


def test_output_of_a_program_that_is_replaced_meanwhile_is_not_stored(
    tool_cache, tmp_path, monkeypatch
):
    copy = shutil.copy(shutil.which("helm"), put_first_on_path(tmp_path / "bin", monkeypatch))
    run_tool = helm.run_tool

    def upgrade_and_run(*arguments, **options):
        with Path(copy).open("ab") as file:
            file.write(b"a")
        return run_tool(*arguments, **options)

    monkeypatch.setattr(helm, "run_tool", upgrade_and_run)
    write_files(release())

    assert (tool_cache.plan().code, tool_cache.entries) == (0, [])


def test_size_is_bounded_and_the_entries_in_use_stay(tmp_path, monkeypatch):
    monkeypatch.setattr(cache_directory, "MAX_BYTES", 1 << 20)
    directory = CacheDirectory(str(tmp_path / "cache"))
    keys = [f"{number:064x}" for number in range(100)]
    directory.write(keys[0], b"in use")
    entries = tmp_path / "cache/rendered"
    (entries / "notes.txt").touch()
    (entries / f"{keys[1]}.abandoned").touch()
    os.utime(entries / f"{keys[1]}.abandoned", (0, 0))

    for number, key in enumerate(keys[1:], 1):
        directory.write(key, bytes(50_000))
        os.utime(entries / key, (number, number))
        assert sum(path.stat().st_size for path in entries.iterdir()) <= 1 << 20
    directory.write(keys[1], bytes(1 << 20))

    assert {keys[0], keys[-1], "notes.txt"} <= {path.name for path in entries.iterdir()}
    assert not list(entries.glob(f"{keys[1]}*"))


def test_several_runs_share_the_directory(tool_cache):
    write_files(OVERLAY | release())
    expected = tool_cache.plan("--no-cache").out
    command = [PROGRAM, "plan-cgroups", ".", "-o", "json"]

    runs = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(3)]

    assert [run.communicate(timeout=120)[0] for run in runs] == [expected] * 3
    assert (tool_cache.plan().out, tool_cache.runs, len(tool_cache.entries)) == (expected, [], 2)
