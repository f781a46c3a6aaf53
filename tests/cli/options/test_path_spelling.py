"""The result does not depend on how a path below the working directory is spelled."""

import json
from pathlib import Path

import pytest

from memqos.adapters.fs.spelling import respell, respell_subject
from tests.support.commands.program import memqos
from tests.support.repository.repositories import deployment, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

SPELLINGS = [
    "deploy",
    "./deploy/",
    "../repository/deploy",
    "{root}/deploy",
    "{root}/../link/deploy",
]
FILES = {
    "deploy/values.yaml": "resources: {limits: {memory: 512m}}",
    "deploy/a.yaml": deployment("512m"),
    "deploy/b.yaml": deployment("256m"),
}


@pytest.fixture(autouse=True)
def repository(work_tree):
    write_files(FILES)
    (work_tree.parent / "link").symlink_to(work_tree)


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_every_spelling_gives_the_same_report(spelling, work_tree):
    result = memqos("plan-cgroups", spelling.format(root=work_tree), "-o", "json")

    assert result.code == 1
    assert result.out == memqos("plan-cgroups", ".", "-o", "json").out


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_baseline_matches_however_it_spells_its_paths(spelling, work_tree):
    memqos("plan-cgroups", ".", "--write-baseline", "baseline.json")
    baseline = Path("baseline.json")
    directory = spelling.format(root=work_tree).rstrip("/")
    baseline.write_text(baseline.read_text().replace("deploy/", f"{directory}/"))

    result = memqos("plan-cgroups", ".", "--baseline", "baseline.json", "-o", "json")

    assert (result.code, json.loads(result.out)["suppressed"]) == (0, 3)


def test_ignore_rule_can_have_an_absolute_path(work_tree):
    rule = {"code": "limit-below-page", "object": f"{work_tree}/deploy/*.yaml", "reason": "test"}
    write_files({".memqos.yaml": json.dumps({"ignore": [rule]})})

    assert memqos("plan-cgroups", ".", "-o", "json").json["suppressed"] == 1


@pytest.mark.parametrize("path", ["-", "./-", "/etc/hosts", "..", "../other/a.yaml", "/dev/stdin"])
def test_other_paths_keep_their_spelling(path):
    assert respell(path) == path


@pytest.mark.parametrize(
    ("subject", "expected"),
    [
        ("Pod/shop/web", "Pod/shop/web"),
        (".k8s/values.yaml", ".k8s/values.yaml"),
        ("{root}+./prod.yaml", ".+prod.yaml"),
        ("Pod/shop/web@{root}/deploy:{root}/a.yaml#2", "Pod/shop/web@deploy:a.yaml#2"),
    ],
)
def test_each_path_in_a_subject_is_respelled(subject, expected, work_tree):
    assert respell_subject(subject.format(root=work_tree)) == expected


@pytest.mark.parametrize("name", ["c++", "job@2", "12:30", "a+.b"])
def test_working_directory_can_have_a_separator_in_its_name(name, work_tree, monkeypatch):
    root = work_tree / name
    root.mkdir()
    monkeypatch.chdir(root)

    subject = respell_subject(f"Pod/shop/web@{root}/chart+{root}/prod.yaml")

    assert subject == "Pod/shop/web@chart+prod.yaml"
