"""A finding that leaves the result open: every format agrees, and the screen shows the way out."""

import json
import re
import shlex
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import deployment, plan, write_files


UNPARSABLE = "resources:\n  limits:\n    memory: 512Mi\n   cpu: 1\n"


@pytest.fixture(autouse=True)
def repository(work_tree):
    assert Path.cwd() == work_tree
    write_files({"web.yaml": deployment(), "a/values.yaml": UNPARSABLE})


def follow_acceptance(screen):
    """Run the command and add the setting with which the screen accepts the open findings."""
    (command,) = re.findall(r"^ +memqos (.* --write-baseline .*)$", screen, re.MULTILINE)
    assert memqos(*shlex.split(command)).code == 0
    for line in re.findall(r"'(baseline: .*)'", screen):
        with Path(".memqos.yaml").open("a") as settings:
            settings.write(f"{line}\n")


def test_json_marks_the_finding():
    report = plan().json

    assert report["status"] == "UNKNOWN"
    assert [item["code"] for item in report["findings"] if item["leavesOpen"]] == ["not-checked"]


@pytest.mark.parametrize(
    ("options", "code", "errors", "failures"), [([], 3, 1, 0), (["--fail-on=warning"], 1, 0, 1)]
)
def test_junit_has_an_error_unless_the_finding_fails(options, code, errors, failures):
    result = memqos("plan-cgroups", ".", "-o", "junit", *options)

    report = ET.fromstring(result.out)
    assert result.code == code
    assert (report.get("errors"), report.get("failures")) == (str(errors), str(failures))
    assert len(report.findall(".//error[@type='not-checked']")) == errors


def test_sarif_is_not_successful():
    result = memqos("plan-cgroups", ".", "-o", "sarif")

    (run,) = json.loads(result.out)["runs"]
    assert (result.code, run["properties"]["status"]) == (3, "UNKNOWN")
    assert run["invocations"][0]["executionSuccessful"] is False
    assert [item["ruleId"] for item in run["results"]] == ["not-checked"]


def test_github_gets_an_error_annotation():
    result = memqos("plan-cgroups", ".", "-o", "github")

    assert result.code == 3
    assert "::warning file=a/values.yaml," in result.out
    assert "::error title=memqos::" in result.out


def test_steps_on_the_screen_accept_everything_but_not_a_later_gap():
    follow_acceptance(memqos("plan-cgroups", ".").out)
    accepted = memqos("plan-cgroups", ".")
    assert accepted.code == 0
    assert re.match(r"OK: .* 1 pod\.\n1 item was accepted", accepted.out)
    assert "::error" not in memqos("plan-cgroups", ".", "-o", "github").out

    write_files({"b/values.yaml": UNPARSABLE})
    later = memqos("plan-cgroups", ".")
    assert later.code == 3

    follow_acceptance(later.out)
    assert (plan().code, plan().json["suppressed"]) == (0, 2)


@pytest.mark.parametrize("other_files", [{}, {"broken.yaml": "kind: Pod\nspec: ["}])
def test_offer_of_a_baseline_takes_three_lines(other_files):
    write_files(other_files)

    last_block = memqos("plan-cgroups", ".").out.rpartition("\n\n")[2]

    offer = last_block.partition("Not checked:")[0].splitlines()
    assert len(offer) == 3
    assert "--write-baseline" in offer[1]


def test_baseline_is_not_offered_for_an_error():
    write_files({"web.yaml": deployment("512m")})

    result = memqos("plan-cgroups", ".")

    assert result.code == 1
    assert "--write-baseline" not in result.out


def test_isolated_run_is_told_to_pass_the_baseline():
    screen = memqos("plan-cgroups", ".", "--isolated").out

    follow_acceptance(screen)

    assert "--baseline memqos-baseline.json" in screen
    assert not Path(".memqos.yaml").exists()


def test_headline_says_that_no_pod_was_planned():
    Path("web.yaml").unlink()
    write_files({"a/values.yaml": "resources: {limits: {memory: 512Mi}}"})

    assert re.match(r"OK: .*\bno pods\b", memqos("plan-cgroups", ".").out)


def test_screen_names_each_unchecked_file_once():
    write_files({"b/pod.yaml.j2": deployment(), "c/pod.yaml.j2": deployment()})

    words = memqos("plan-cgroups", ".").out.partition("warning[")[2].split()

    # Each has one heading, which may end in a colon, and is named once more in its fix.
    assert [words.count(file) for file in ("b/pod.yaml.j2", "c/pod.yaml.j2")] == [1, 1]
    assert "(c/pod.yaml.j2)" not in words


@pytest.mark.parametrize(("count", "points_to_others"), [(1, False), (2, True)])
def test_fix_for_one_of_several_templates_says_where_the_others_are(count, points_to_others):
    write_files({f"{number}.yaml": deployment("{{ limit }}") for number in range(count)})

    block = memqos("plan-cgroups", ".").out.partition("[not-rendered]")[2].partition("Fix:")[0]

    assert ("-v" in block.split()) is points_to_others
