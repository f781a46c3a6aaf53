"""An entry of a baseline belongs to its file or to its piped job, and never follows a move."""

import json
import shutil
import subprocess
from contextlib import chdir
from pathlib import Path

import pytest

from memqos.adapters.repository_plan import PlanRun
from tests.support.commands.program import memqos
from tests.support.repository.baselines import entries, reported, suggests_a_move, write_baseline
from tests.support.repository.gitops import helm_release, limit, to_yaml
from tests.support.repository.repositories import deployment, write_files


WRONG, RIGHT = deployment("512m"), deployment()
STAGING, PROD = "staging/web.yaml", "prod/web.yaml"
REMOTE_CHART = {
    "spec": {"chart": "web", "sourceRef": {"kind": "HelmRepository", "name": "charts"}}
}
CONFIG = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
MISSPELLED = to_yaml(CONFIG | {"evictionHrad": {"memory.available": "1Gi"}})
OLD_PIPED = {
    "code": "limit-below-page",
    "pod": "Deployment/default/web",
    "container": "app",
    "severity": "error",
}


@pytest.fixture(autouse=True)
def _repository(work_tree):
    git("init", "-q", work_tree)


@pytest.fixture(params=["git", "no-git"])
def _with_and_without_git(request, _repository):
    if request.param == "no-git":
        shutil.rmtree(".git")


def git(*arguments):
    identity = ("-c", "user.name=a", "-c", "user.email=a@example.com")
    subprocess.run(["git", *identity, *arguments], check=True, capture_output=True)


def move(old, new):
    Path(new).parent.mkdir(parents=True, exist_ok=True)
    Path(old).rename(new)


def store(*findings):
    document = {"apiVersion": "memqos/v1", "kind": "Baseline", "findings": findings}
    write_files({"baseline.json": json.dumps(document)})


def job(name):
    return ("-", f"--source-dir={name}") if name else ("-",)


@pytest.mark.usefixtures("_with_and_without_git")
@pytest.mark.parametrize("staging", [WRONG, RIGHT], ids=["still wrong", "fixed"])
@pytest.mark.parametrize("part", [["prod"], [PROD], ["."], [".", "--exclude=staging"]])
def test_entry_does_not_accept_a_namesake(part, staging):
    write_files({STAGING: WRONG, PROD: RIGHT})
    write_baseline("staging")
    write_files({STAGING: staging, PROD: WRONG})

    assert reported(*part) == {PROD}


@pytest.mark.parametrize("staging", ["512m", "1Gi", None])
def test_entry_of_a_release_does_not_accept_a_namesake(staging):
    def release(size):
        return to_yaml(helm_release(chart=REMOTE_CHART, values=limit(size) if size else {}))

    write_files({STAGING: release("512m"), PROD: release("1Gi")})
    write_baseline("staging")
    write_files({STAGING: release(staging), PROD: release("512m")})

    assert reported("prod") == reported(".") == {PROD}


def test_entry_for_values_goes_once_they_are_fixed_although_no_pod_is_planned():
    config = CONFIG | {"memoryReservationPolicy": "TieredReservation"}
    write_files({"kubelet.yaml": to_yaml(config)})
    sizes = {"cpu": 1, "memory": "1Gi"}

    def write_release(request):
        values = {"resources": {"limits": sizes, "requests": sizes | {"memory": request}}}
        write_files({PROD: to_yaml(helm_release(chart=REMOTE_CHART, values=values))})
        write_baseline(".", "--kubelet-config=kubelet.yaml", "--fail-on=min-equals-max")

    write_release("1Gi")
    assert "min-equals-max" in entries("code")
    write_release("512Mi")
    assert "min-equals-max" not in entries("code")


def test_entry_for_a_setting_belongs_to_its_kubelet_configuration():
    write_files({PROD: RIGHT, "pools/a.yaml": MISSPELLED, "pools/b.yaml": MISSPELLED})
    write_baseline("prod", "--kubelet-config=pools/a.yaml")

    assert reported("prod", "--kubelet-config=pools/a.yaml") == set()
    assert reported("prod", "--kubelet-config=pools/b.yaml") == {"pools/b.yaml"}
    move("pools/a.yaml", "pools/c.yaml")
    assert reported("prod", "--kubelet-config=pools/c.yaml") == {"pools/c.yaml"}
    assert suggests_a_move("prod", "--kubelet-config=pools/c.yaml")
    for pool in ("c", "b"):
        write_baseline("prod", f"--kubelet-config=pools/{pool}.yaml")
    assert entries("file") == ["pools/b.yaml", "pools/c.yaml"]
    for pool in ("c", "b"):
        assert reported("prod", f"--kubelet-config=pools/{pool}.yaml") == set()


def test_entry_for_a_setting_accepts_its_configuration_with_a_drop_in_or_from_a_pipe():
    write_files({PROD: RIGHT, "kubelet.yaml": MISSPELLED, "10-pool.conf": MISSPELLED})
    write_baseline("prod", "--kubelet-config=kubelet.yaml")

    assert not reported("prod", "--kubelet-config=kubelet.yaml", "--kubelet-config=10-pool.conf")
    assert not reported("prod", "--kubelet-config=-", stdin=MISSPELLED)


def test_entry_of_an_excluded_folder_stays_and_does_not_accept_a_namesake():
    write_files({STAGING: WRONG, PROD: RIGHT})
    write_baseline("staging")
    write_files({".memqos.yaml": "exclude: staging"})
    write_baseline(".")
    write_files({PROD: WRONG})

    assert (entries("file"), reported(".")) == ([STAGING], {PROD})


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("staging", ["still wrong", "without its patch", "broken"])
def test_entry_for_a_patch_does_not_accept_that_of_another_overlay(staging):
    patched = "resources: [../base]\npatches: [{path: web.yaml}]"
    write_files({"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": RIGHT})
    write_files({"staging/kustomization.yaml": patched, STAGING: WRONG})
    write_baseline("staging")
    write_files({"prod/kustomization.yaml": patched, PROD: WRONG})
    if staging == "without its patch":
        write_files({"staging/kustomization.yaml": "resources: [../base]"})
        Path(STAGING).unlink()
    elif staging == "broken":
        write_files({"staging/kustomization.yaml": f"{patched}\npatchesJson6902: [{{}}]"})

    assert reported("prod") == {PROD}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_mistake_that_moves_from_a_base_to_its_only_overlay_is_reported_again():
    write_files({"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": WRONG})
    write_files({"prod/kustomization.yaml": "resources: [../base]"})
    write_baseline("prod")
    patched = "resources: [../base]\npatches: [{path: web.yaml}]"
    write_files({"base/web.yaml": RIGHT, "prod/kustomization.yaml": patched, PROD: WRONG})

    assert reported("prod") == reported(".") == {PROD}
    write_baseline("prod")
    assert (entries("file"), reported(".")) == ([PROD], set())


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_entry_of_a_deleted_overlay_does_not_accept_the_patch_of_another():
    patched = "namespace: shop\nresources: [../base]\npatches: [{path: web.yaml}]"
    write_files({"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": RIGHT})
    for name, patch in (("staging", WRONG), ("test", RIGHT), ("prod", RIGHT)):
        write_files({f"{name}/kustomization.yaml": patched, f"{name}/web.yaml": patch})
    write_baseline(".")
    shutil.rmtree("staging")
    write_files({PROD: WRONG})

    assert reported(".") == reported("prod") == {PROD}


def test_entry_does_not_accept_two_copies_of_its_moved_file():
    write_files({STAGING: WRONG})
    write_baseline(".")
    move("staging", "test")
    write_files({PROD: WRONG})

    assert reported(".") == {PROD, "test/web.yaml"}
    assert reported("prod") == reported(PROD) == {PROD}


@pytest.mark.usefixtures("_with_and_without_git")
@pytest.mark.parametrize("new", ["staging/app.yaml", "other/web.yaml"])
def test_moved_file_is_reported_until_the_baseline_is_written_again(new):
    write_files({STAGING: WRONG, PROD: RIGHT})
    write_baseline("staging")
    move(STAGING, new)

    assert reported(new) == reported(".") == {new}
    assert [suggests_a_move(part) for part in (new, ".", "prod")] == [True, True, False]
    write_baseline(new)
    assert (entries("file"), reported("."), suggests_a_move(".")) == ([new], set(), False)


def test_hint_about_a_move_is_the_only_note_about_its_entry_and_survives_quiet():
    write_files({STAGING: WRONG})
    write_baseline(".")
    move(STAGING, PROD)

    notes = memqos("plan-cgroups", ".", "--baseline=baseline.json").err

    assert STAGING in notes
    assert "write the baseline again" in notes
    assert "no longer" not in notes
    assert suggests_a_move(".", "--quiet")


def test_check_does_not_search_the_rest_of_the_repository(monkeypatch):
    write_files({STAGING: WRONG})
    write_baseline(".")
    move(STAGING, PROD)
    monkeypatch.delattr(PlanRun, "on_repository")

    assert reported("prod") == {PROD}


@pytest.mark.parametrize("prod", [WRONG, RIGHT], ids=["both wrong", "one wrong"])
@pytest.mark.parametrize("writers", [["envs"], ["envs/staging", "envs/prod"]], ids=len)
@pytest.mark.parametrize(
    ("old", "new"),
    [("envs", "clusters"), ("envs/staging", "envs/test"), (f"envs/{STAGING}", "envs/a.yaml")],
)
def test_moved_namesakes_are_reported_until_the_baseline_is_written_again(old, new, writers, prod):
    write_files({f"envs/{STAGING}": WRONG, f"envs/{PROD}": prod})
    for part in writers:
        write_baseline(part)
    move(old, new)

    assert reported(".") == reported(new) != set()
    assert suggests_a_move(".")
    write_baseline(new)
    assert reported(".") == set()
    assert all(Path(file).exists() for file in entries("file"))


def test_entry_of_a_deleted_definition_does_not_accept_the_one_that_is_left():
    write_files({STAGING: WRONG, PROD: RIGHT})
    write_baseline(".")
    shutil.rmtree("staging")
    write_files({PROD: WRONG})

    assert reported(".") == reported("prod") == {PROD}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("directory", [".", "base"])
def test_entry_for_a_base_does_not_pass_to_another_overlay(directory):
    plain, patched = "resources: [../base]", "resources: [../base]\npatches: [{path: web.yaml}]"
    write_files({"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": WRONG})
    write_files({"staging/kustomization.yaml": plain})
    write_files({"prod/kustomization.yaml": patched, PROD: RIGHT})
    write_baseline(".")
    root = Path.cwd()

    def check():
        with chdir(directory):
            return memqos("plan-cgroups", root, f"--baseline={root}/baseline.json").code

    move("staging", "test")
    assert check() == 1
    write_baseline(".")
    assert check() == 0
    move(PROD, "test/web.yaml")
    write_files({"test/kustomization.yaml": patched, "prod/kustomization.yaml": plain})
    assert check() == 1


def test_object_that_leaves_a_file_that_stays_is_reported_again():
    write_files({"a/all.yaml": f"{WRONG}\n---\n{deployment(name='db')}"})
    write_baseline(".")
    write_files({"a/all.yaml": deployment(name="db"), "b/web.yaml": WRONG})

    assert reported("b") == reported(".") == {"b/web.yaml"}
    assert not suggests_a_move(".")
    write_baseline("b")
    assert reported(".") == set()


@pytest.mark.parametrize("staging", [WRONG, RIGHT], ids=["still wrong", "fixed"])
def test_entry_of_a_moved_file_does_not_accept_a_namesake(staging):
    write_files({STAGING: WRONG})
    write_baseline(".")
    Path(STAGING).unlink()
    write_files({"staging/app.yaml": staging, PROD: WRONG})

    assert reported("prod") == {PROD}
    assert reported("staging") == ({"staging/app.yaml"} if staging == WRONG else set())


@pytest.mark.usefixtures("_with_and_without_git")
def test_entry_goes_with_its_renamed_folder_once_it_is_fixed():
    write_files({STAGING: WRONG})
    write_baseline("staging")
    shutil.rmtree("staging")
    write_files({PROD: RIGHT})

    assert "(added 0, removed 1)" in write_baseline("prod").err
    write_files({PROD: WRONG})
    assert reported("prod") == {PROD}


@pytest.mark.parametrize("rest", ["", "{apiVersion: v1, kind: Service, metadata: {name: web}}"])
def test_entry_goes_with_the_last_workload_of_a_file_despite_an_exclusion(rest):
    write_files({STAGING: WRONG, "db.yaml": deployment(name="db"), "old/a.yaml": RIGHT})
    write_files({".memqos.yaml": "exclude: old"})
    write_baseline(".")
    write_files({STAGING: rest})
    write_baseline(".")

    assert entries("file") == []


@pytest.mark.parametrize("part", [".", "prod"])
@pytest.mark.parametrize("reason", ["ignored", "sparse", "submodule"])
def test_file_that_another_checkout_has_is_not_gone(reason, part):
    write_files({STAGING: WRONG, PROD: RIGHT})
    write_baseline("staging")
    if reason == "sparse":
        git("add", ".")
        git("commit", "-m", "Add the manifests")
        git("sparse-checkout", "set", "prod")
    else:
        shutil.rmtree("staging")
    if reason == "ignored":
        write_files({".gitignore": "staging/"})
    elif reason == "submodule":
        git("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},staging")

    write_baseline(part)
    write_files({PROD: WRONG})

    assert not Path(STAGING).exists()
    assert (entries("file"), reported(part)) == ([STAGING], {PROD})
    assert not suggests_a_move(part)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_sparse_checkout_keeps_the_entry_of_another_overlay_for_a_shared_base():
    write_files({"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": WRONG})
    for name in ("staging", "prod"):
        write_files({f"{name}/kustomization.yaml": f"namespace: {name}\nresources: [../base]"})
    write_baseline(".")
    git("add", ".")
    git("commit", "-m", "Add the manifests")
    git("sparse-checkout", "set", "base", "prod")

    assert "(added 0, removed 0)" in write_baseline(".").err
    write_files({"base/web.yaml": RIGHT})
    write_baseline(".")
    assert entries("pod") == ["Deployment/staging/web"]


def test_entry_outside_the_checked_paths_stays_if_git_gives_no_answer():
    write_files({STAGING: WRONG, PROD: RIGHT})
    write_baseline("staging")
    shutil.rmtree("staging")
    shutil.rmtree(".git/objects")
    write_baseline("prod")

    assert entries("file") == [STAGING]


def test_entry_of_a_temporary_file_accepts_the_next_one_but_not_the_repository(tmp_path):
    first, second = tmp_path / "1.yaml", tmp_path / "2.yaml"
    write_files({str(first): WRONG, PROD: WRONG})
    write_baseline(first)
    first.rename(second)

    assert (reported(second), reported("prod")) == (set(), {PROD})
    write_files({str(tmp_path / "3.yaml"): WRONG})
    assert len(reported(second, tmp_path / "3.yaml")) == 1


@pytest.mark.parametrize("is_checkout", [False, True])
def test_entry_in_a_directory_that_is_gone_accepts_only_the_same_file_in_its_copy(
    is_checkout, tmp_path
):
    first, second = tmp_path / "1", Path.cwd() if is_checkout else tmp_path / "2"
    write_files({f"{first}/{STAGING}": WRONG, f"{first}/{PROD}": RIGHT})
    write_baseline(first)
    shutil.rmtree(first)

    write_files({f"{second}/{STAGING}": WRONG, f"{second}/{PROD}": RIGHT})
    assert reported(second) == set()
    write_files({f"{second}/{STAGING}": RIGHT, f"{second}/{PROD}": WRONG})
    assert [file.endswith(PROD) for file in reported(second)] == [True]


@pytest.mark.parametrize("file", ["a\0b", "a" * 5000, ":(glob)*", "../" * 50, ".git/a"])
def test_any_file_name_in_an_entry_gives_an_answer(file):
    write_files({PROD: deployment("512m", "db")})
    store(OLD_PIPED | {"file": file})

    assert reported("prod") == {PROD}


@pytest.mark.parametrize(("writer", "other"), [("staging", "prod"), ("staging", ""), ("", "prod")])
def test_piped_job_neither_uses_nor_drops_the_entry_of_another(writer, other):
    write_files({STAGING: WRONG, PROD: WRONG})
    write_baseline(*job(writer), stdin=WRONG)
    write_baseline(*job(other), stdin=RIGHT)

    assert entries("source") == [writer or "-"]
    assert reported(*job(writer), stdin=WRONG) == set()
    assert reported(*job(other), stdin=WRONG) == {"-"}
    assert reported("prod") == {PROD}
    write_baseline(*job(writer), stdin=RIGHT)
    assert entries("source") == []


def test_piped_job_has_one_name_from_any_folder():
    write_files({STAGING: WRONG})
    baseline = Path("baseline.json").absolute()

    with chdir("staging"):
        memqos("plan-cgroups", *job("."), f"--write-baseline={baseline}", stdin=WRONG.encode())

    assert entries("source") == ["staging"]
    assert reported(*job(Path("staging").absolute()), stdin=WRONG) == reported(".") == set()


def test_entry_of_a_file_accepts_only_a_pipe_that_is_made_from_it():
    write_files({"base/web.yaml": WRONG, PROD: RIGHT})
    write_baseline("base")
    write_files({"staging/kustomization.yaml": "resources: [../base/web.yaml]"})

    for name in (".", "base", "staging"):
        assert reported(*job(name), stdin=WRONG) == set()
    for name in ("prod", ""):
        assert reported(*job(name), stdin=WRONG) == {"-"}


def test_entry_without_a_source_matches_anywhere_until_its_job_writes():
    write_files({STAGING: WRONG, PROD: WRONG})
    store(OLD_PIPED)

    assert "without a source" in write_baseline(*job("prod"), stdin=RIGHT).err
    assert reported("prod") == reported(*job("staging"), stdin=WRONG) == set()
    assert "without a source" not in write_baseline(*job("staging"), stdin=WRONG).err
    assert (entries("source"), reported("prod")) == (["staging"], {PROD})


def test_pipe_without_a_name_drops_its_fixed_entry_without_a_source():
    store(OLD_PIPED)
    write_baseline("-", stdin=RIGHT)

    assert entries("pod") == []


@pytest.mark.usefixtures("_with_and_without_git")
def test_jobs_in_folders_with_equal_files_keep_their_own_entries():
    write_files({STAGING: WRONG, PROD: RIGHT})

    for folder in ("staging", "prod"):
        with chdir(folder):
            assert memqos("plan-cgroups", ".", "--write-baseline=../baseline.json").code == 0
    write_files({PROD: WRONG})

    assert (entries("file"), reported(".")) == ([STAGING], {PROD})
    with chdir("prod"):
        assert memqos("plan-cgroups", ".", "--baseline=../baseline.json").code == 1


@pytest.mark.usefixtures("_with_and_without_git")
def test_job_that_cannot_tell_where_the_paths_start_refuses_to_remove_an_entry(tmp_path):
    write_files({STAGING: WRONG, PROD: RIGHT})
    baseline = tmp_path / "shared/baseline.json"
    baseline.parent.mkdir()
    with chdir("staging"):
        memqos("plan-cgroups", ".", f"--write-baseline={baseline}")
    before = baseline.read_text()

    with chdir("prod"):
        result = memqos("plan-cgroups", ".", f"--write-baseline={baseline}")

    assert (result.code, baseline.read_text()) == (3, before)
    assert "--write-baseline" in result.err


def test_write_does_not_search_a_home_directory(monkeypatch):
    shutil.rmtree(".git")
    monkeypatch.setenv("HOME", str(Path.cwd()))
    write_files({STAGING: WRONG, PROD: deployment(name="db")})
    write_baseline("staging")
    move(STAGING, "other/web.yaml")
    write_baseline("prod")

    assert (entries("file"), reported("other")) == ([STAGING], {"other/web.yaml"})
    assert suggests_a_move("other")
    write_baseline("other")
    assert reported("other") == set()
