"""Offer to exclude a folder of tests in which a file fails, unless something deploys it."""

import re
from contextlib import chdir

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.repository.repositories import deployment, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree", "renderers")

WRONG = deployment("512m", "sample")
FLUX = """\
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps, namespace: flux-system}
spec: {path: ./tests, sourceRef: {kind: GitRepository, name: flux-system}}
"""


def folders_to_exclude(result: CommandResult) -> list[str]:
    """Return the paths that the alternatives of a failed check name."""
    assert result.code == 1
    steps = (item["advice"].get("alternative") for item in result.json["findings"])
    return re.findall(r"list (\S+) under exclude", str(list(steps)))


@pytest.mark.parametrize(
    ("file", "folder"),
    [
        ("tests/policy/tests/pod.yaml", "./tests"),
        ("unittests/scans/pod.yaml", "./unittests"),
        ("policies/e2e/pod.yaml", "policies/e2e"),
    ],
)
def test_excluding_the_named_folder_ends_the_failure(file: str, folder: str) -> None:
    write_files({"web.yaml": deployment(), file: WRONG})

    assert folders_to_exclude(plan()) == [folder]
    write_files({".memqos.yaml": f"exclude: [{folder}]"})
    assert plan().code == 0


@pytest.mark.parametrize(
    "files",
    [
        {"latest/pod.yaml": WRONG},
        {"overlays/test/pod.yaml": WRONG},
        {"tests/pod.yaml": WRONG, "flux.yaml": FLUX},
        {"tests/pod.yaml": WRONG, "kustomization.yaml": "resources: [tests/pod.yaml]"},
    ],
)
def test_deployed_folder_or_environment_is_not_named(files: dict[str, str]) -> None:
    write_files(files)

    assert folders_to_exclude(plan()) == []


def test_folder_that_the_user_passes_is_not_named() -> None:
    write_files({"tests/pod.yaml": WRONG})

    assert folders_to_exclude(memqos("plan-cgroups", "tests", "-o", "json")) == []


def test_folder_is_spelled_for_the_settings_above() -> None:
    write_files({".memqos.yaml": "exclude: []", "app/tests/pod.yaml": WRONG})

    with chdir("app"):
        assert folders_to_exclude(plan()) == ["app/tests"]
