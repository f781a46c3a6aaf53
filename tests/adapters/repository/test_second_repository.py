"""A folder in a second repository is checked without its deployer's patches and variables."""

import shlex
import subprocess

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.gitops import flux_folder, flux_source, to_yaml
from tests.support.repository.repositories import deployment, errors, gaps, write_files
from tests.support.tools.programs import FLUX, conda_program


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

FOLDER = "../second/apps/web"
HEAP = "        env:\n        - name: GOMEMLIMIT\n          value: {}\n"


@pytest.fixture(autouse=True)
def two_repositories(work_tree):
    (work_tree.parent / "second/.git").mkdir(parents=True)
    write_files({f"{work_tree}/own.yaml": deployment(name="own")})
    write_app(deployment())


def write_app(text):
    write_files(
        {f"{FOLDER}/web.yaml": text, f"{FOLDER}/kustomization.yaml": "resources: [web.yaml]"}
    )


def deploy(path="./apps/web", **spec):
    source = flux_source("GitRepository", "catalog", url="https://git.example.invalid/a/catalog")
    reference = {"kind": "GitRepository", "name": "catalog"}
    write_files({"flux.yaml": to_yaml(source, flux_folder(path, sourceRef=reference, **spec))})


def variables(**values):
    return {"postBuild": {"substitute": values}}


def plan(*options):
    return memqos("plan-cgroups", ".", "../second", "-o", "json", *options)


def asks_for_manifests(result):
    return any(item["needs"] == "rendered-manifests" for item in result.json["skippedChecks"])


def command_of(result):
    (gap,) = (item for item in result.json["findings"] if item["code"] == "not-checked")
    return shlex.split(gap["advice"]["command"])


@pytest.mark.parametrize(
    ("path", "expected"), [("./apps/web", False), ("./", False), ("./apps/db", True)]
)
def test_screen_asks_only_for_a_folder_that_was_not_passed(path, expected):
    deploy(path)

    result = plan()

    assert (result.code, asks_for_manifests(result)) == (0, expected)
    assert asks_for_manifests(memqos("plan-cgroups", ".", "-o", "json"))


@pytest.mark.parametrize(
    ("text", "spec", "is_open"),
    [
        (deployment() + HEAP.format("${HEAP}"), variables(HEAP="900Mi"), True),
        (deployment() + HEAP.format("${HEAP:=900Mi}"), variables(DOMAIN="a"), True),
        (deployment() + "        args: ['${OPTION}']", variables(OPTION="-Xmx1Gi"), True),
        (deployment() + "        args: ['${DOMAIN}']", variables(DOMAIN="a"), False),
        (deployment(), variables(HEAP="900Mi"), False),
        (deployment(), {"patches": [{"patch": deployment("1Gi")}]}, True),
        (deployment(), {"patches": [{"patch": "env: [{name: GOMEMLIMIT, value: 1Gi}]"}]}, True),
        (deployment(), {"patches": [{"patch": "spec: {replicas: 2}"}]}, False),
    ],
    ids=range(8),
)
def test_result_is_open_if_the_deployer_can_change_a_size(text, spec, is_open):
    write_app(text)
    deploy(**spec)

    result = plan()

    assert list(gaps(result).values()) == (["other-repository"] if is_open else [])
    assert result.code == (3 if is_open else 0)


def test_following_the_advice_finds_the_mistake_and_closes_the_gap():
    write_app(deployment("'${SIZE:=1Gi}'"))
    deploy(**variables(SIZE="512m"))
    _, *arguments = command_of(plan())
    assert "--dry-run" in arguments

    flux = [conda_program("flux", FLUX), *arguments]
    output = subprocess.run(flux, capture_output=True, check=True).stdout

    piped = memqos("plan-cgroups", "-", "-o", "json", stdin=output)
    assert [item[0] for item in errors(piped)] == ["limit-below-page"]
    rest = plan("--exclude", FOLDER)
    assert (rest.code, asks_for_manifests(rest)) == (0, False)


def test_command_asks_the_cluster_for_what_the_file_lacks():
    patches = [{"patch": deployment("1Gi")}]
    deploy(patches=patches, postBuild={"substituteFrom": [{"kind": "Secret", "name": "a"}]})
    assert command_of(plan())[-1] == "--kustomization-file=flux.yaml"

    deploy()
    outer = [{"patch": to_yaml(flux_folder("./apps/web", sourceRef={}, patches=patches))}]
    write_files({"kustomization.yaml": to_yaml({"resources": ["flux.yaml"], "patches": outer})})
    assert command_of(plan())[-1].startswith("--namespace=")
