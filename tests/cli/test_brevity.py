"""Tests that the default screens say each thing once, and that -v has the rest."""

import re
import shutil
from pathlib import Path

import pytest

from memqos.reporting.advice import Edit, MissingInput, SkippedCheck, Step, fix
from memqos.reporting.findings import Finding, Note, Report
from memqos.reporting.rules.memory_qos import MIN_EQUALS_MAX
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.notes import print_notes
from memqos_cli.output.report import report_text
from tests.support.examples import EXAMPLES
from tests.support.program import memqos


PLAN = "plan-cgroups ci/pods.yaml --capacity 64Gi --kubelet-config"
REPORTS = Path(__file__).parents[1] / "data/reports"
TEXT = Output(format="text", command="doctor")


@pytest.fixture(autouse=True)
def _in_examples(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(EXAMPLES)


@pytest.mark.parametrize("option", ["", "-v", "--fail-on=warning"])
def test_warning_has_its_edit_and_cautions_and_other_fixes_on_request(option: str) -> None:
    command = f"{PLAN} ci/kubelet-next.yaml {option}".split()
    findings = memqos(*command, "-ojson").json["findings"]
    advice = next(item["advice"] for item in findings if item["code"] == "min-equals-max")

    text = " ".join(memqos(*command).out.split())

    for part in (*advice["fields"], *advice["sideEffects"]):
        assert part in text
    for part in (advice["annotation"], advice["alternative"]["command"]):
        assert (part in text) == bool(option)


def test_rejected_configuration_names_the_assumed_version_once(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
        "featureGates: {MemoryQoS: false}\nmemoryThrottlingFactor: 0.8\n"
    )

    result = memqos("plan-cgroups", "--kubelet-config", config)

    assert (result.code, result.out.lower().count("assume")) == (1, 1)


def test_findings_share_a_fix_only_if_the_caution_is_the_same() -> None:
    findings = [
        Finding(
            rule=MIN_EQUALS_MAX,
            pod=pod,
            message="Problem.",
            advice=fix("Remedy.", Step("Drain."), Step("Reset."), side_effects=[caution]),
        )
        for pod, caution in (("a", "Evicts."), ("b", "Throttles."), ("c", "Evicts."))
    ]

    text = report_text(Report(findings=findings), TEXT, Screen())

    counts = {"[min-equals-max]": 2, "Remedy.": 2, "Evicts.": 1, "Throttles.": 1, "Drain.": 0}
    assert {word: text.count(word) for word in counts} == counts
    assert text.count("see the steps") == 2


def test_each_listed_workload_has_its_edit_below_one_caution() -> None:
    findings = [
        Finding(
            rule=MIN_EQUALS_MAX,
            pod=f"web{n}",
            message="Problem.",
            advice=fix("Remedy.", Step(edit=Edit(f"web{n}", {"size": n})), side_effects=["Slow."]),
        )
        for n in range(7)
    ]

    text = report_text(Report(findings=findings), TEXT, Screen(groups_findings=True))
    text = text.partition("\n")[2]  # The headline also names the first workload.

    assert re.findall(r"web(\d).*?size: (\d)", text, re.DOTALL) == [(n, n) for n in "01234"]
    assert [text.count(word) for word in ("web0", "Remedy.", "Slow.", "2 more")] == [1, 1, 1, 1]


@pytest.mark.parametrize(("sizes", "shown"), [("111", "1"), ("112", "112"), ("121", "121")])
def test_workloads_share_an_edit_only_if_all_have_it(sizes: str, shown: str) -> None:
    findings = [
        Finding(
            rule=MIN_EQUALS_MAX,
            pod=pod,
            message="Problem.",
            advice=fix("Remedy.", Step(edit=Edit(pod, {"size": int(size)}))),
        )
        for pod, size in zip("abc", sizes, strict=True)
    ]

    text = report_text(Report(findings=findings), TEXT, Screen(groups_findings=True))

    assert re.findall(r"size: (\d)", text) == list(shown)


@pytest.mark.parametrize(("pod", "has_target"), [("Job/a/b", False), ("Pod/a/b-1", True)])
def test_edit_names_its_target_unless_the_heading_does(pod: str, has_target: bool) -> None:
    advice = fix("Remedy.", Step(edit=Edit("Job/a/b", {"size": 1})))
    finding = Finding(rule=MIN_EQUALS_MAX, pod=pod, message="Problem.", advice=advice)

    text = report_text(Report(findings=[finding]), TEXT, Screen())

    assert ("Set in Job/a/b:" in text) is has_target
    assert "size: 1" in text


def test_counts_of_skipped_input_share_one_note(capsys: pytest.CaptureFixture[str]) -> None:
    nouns = ("folder", "component", "document", "unknown kind", "file", "object")
    notes = [Note(noun * 9, skipped=(100, noun), is_essential=noun == "object") for noun in nouns]

    print_notes(notes, {}, "", verbose=False)

    (line,) = capsys.readouterr().err.splitlines()
    assert "100 objects" in line
    assert sum(map(int, re.findall(r"\d+", line))) == 600


@pytest.mark.parametrize("option", ["", "-v"])
def test_general_ranking_facts_need_verbose(option: str) -> None:
    result = memqos(
        *f"select-victim worker-1/after.tar.gz --talos-version 1.12.0 {option}".split()
    )

    assert ("strictCgroupClassOrdering" in result.out + result.err) == bool(option)


def test_warning_keeps_an_edit_that_spans_files() -> None:
    edits = (Step(f"Set in {file}:", edit=Edit(file, {"field": 1})) for file in "ab")
    advice = fix("Remedy.", *edits, Step("Reset."), side_effects=["Throttles."])
    finding = Finding(rule=MIN_EQUALS_MAX, message="Problem.", advice=advice)

    text = report_text(Report(findings=[finding]), TEXT, Screen())

    assert [text.count(word) for word in ("field: 1", "Reset.", "Throttles.")] == [2, 1, 1]
    assert "1. " not in text


def test_explain_has_the_annotation() -> None:
    assert 'memqos/ignore: "min-equals-max: REASON"' in memqos("explain", "min-equals-max").out
    assert "memqos/ignore" not in memqos("explain", "invalid-workload").out


@pytest.mark.parametrize(
    "code",
    [
        "protection-delayed",
        "cgroup-v1",
        "kernel-livelock",
        "cgroup-root-slice",
        "cgroup-root-unprotected",
    ],
)
def test_explain_has_the_steps_that_a_warning_omits(code: str) -> None:
    text = " ".join(memqos("explain", code).out.split())

    assert "uncordon" in text
    assert "DaemonSet and static pods" in text


def test_victims_share_their_cause_and_fix() -> None:
    text = memqos("explain-oom", REPORTS / "explain-oom/talos-kill-storm/log.txt").out

    counts = {"error[talos-pressure]": 5, "Cause:": 1, "--preset=psi": 1, "Follow the advice": 0}
    assert {word: text.count(word) for word in counts} == counts


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("plan-cgroups ci/pods.yaml --memory-throttling-factor 0.9", "--capacity"),
        (f"{PLAN} ci/kubelet.yaml --diff ci/kubelet-next.yaml", "resources.requests.memory"),
        (f"{PLAN} ci/kubelet-next.yaml", "StatefulSet/shop/db"),
        ("doctor worker-1/rolled-back.tar.gz", "systemd service"),
    ],
)
def test_screen_names_what_to_change_once(command: str, name: str) -> None:
    assert memqos(*command.split()).out.count(name) == 1


def test_misspelled_field_is_named_beside_other_skipped_input(tmp_path: Path) -> None:
    (tmp_path / "LICENSE").write_text("text")
    (tmp_path / "pod.yaml").write_text(
        "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n"
        "spec: {initContainer: [], containers: [{name: a}]}\n"
    )

    assert "spec.initContainer" in memqos("plan-cgroups", tmp_path).err


def test_unchecked_input_is_always_shown_and_asks_for_an_option_once() -> None:
    needs = MissingInput.KUBELET_CONFIG
    report = Report(
        unchecked=[Note("lacks alpha", needs), Note("lacks beta", needs)],
        skipped=[SkippedCheck("min-equals-max", needs)],
    )

    text = report_text(report, TEXT, Screen(headline="incomplete."))

    assert [text.count(word) for word in ("alpha", "beta", "--kubelet-config")] == [1, 1, 1]


def test_skipped_input_shares_a_line_and_verbose_names_it(tmp_path: Path) -> None:
    shutil.copy("ci/pods.yaml", tmp_path)
    (tmp_path / "LICENSE").write_text("text")
    (tmp_path / "tool.yaml").write_text("key: value")
    (tmp_path / ".cache").mkdir()
    command = ("plan-cgroups", tmp_path)

    brief, verbose = memqos(*command).err, memqos(*command, "-v").err

    (line,) = brief.splitlines()
    assert "1 document, and 1 file" in line
    assert "LICENSE" in verbose
    assert "tool.yaml" in verbose
