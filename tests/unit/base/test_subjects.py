"""The parts of a finding's subject, and the text that baselines and ignore rules store."""

import random
from collections.abc import Iterator
from glob import escape

import pytest

from memqos.base.subjects import Subject
from memqos.reporting.baseline import (
    accepting_entries,
    baseline_document,
    is_accepted,
    parse_baseline,
)
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules.manifests import INVALID_WORKLOAD
from memqos.reporting.suppressions import IgnoreRule, Suppressions, suppress


RELEASE = "HelmRelease.helm.toolkit.fluxcd.io"
PIECES = ("Pod", "Deployment", RELEASE, "shop", "web", "2", ".yaml", *"///@#.*[ \né")


def random_texts(count: int) -> Iterator[str]:
    generator = random.Random(0)
    for _ in range(count):
        start = generator.choice(("", "Pod/", "Deployment/shop/"))
        yield start + "".join(generator.choices(PIECES, k=generator.randint(1, 8)))


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("Pod/shop/web-0", Subject("Pod", "shop", "web-0")),
        ("Pod/web-0", Subject("Pod", None, "web-0")),
        ("Deployment/shop/web#2", Subject("Deployment", "shop", "web", replica="2")),
        ("Job/shop/web@prod/a.yaml", Subject("Job", "shop", "web", definition="prod/a.yaml")),
        (
            f"Job/shop/web#3@{RELEASE}/shop/web@apps",
            Subject("Job", "shop", "web", "3", f"{RELEASE}/shop/web@apps"),
        ),
        (f"{RELEASE}/shop/web@apps", Subject(RELEASE, "shop", "web", definition="apps")),
        ("charts/web/values.yaml", Subject(None, None, "charts/web/values.yaml")),
        ("", Subject(None, None, "")),
    ],
)
def test_each_form_is_taken_apart(text: str, parts: Subject) -> None:
    assert Subject.parse(text) == parts
    assert str(parts) == text


def test_shorter_names_drop_only_their_own_part() -> None:
    subject = Subject.parse("Pod/shop/web#2@prod@a.yaml")

    assert subject.object_path == "Pod/shop/web#2"
    assert subject.namespaced_name == "shop/web#2"
    assert subject.without_kind == subject.label == "shop/web#2@prod@a.yaml"
    assert subject.without_file("a.yaml") == "Pod/shop/web#2@prod"
    assert subject.without_file("b.yaml") == str(subject)
    assert Subject.parse("Job/shop/web").label == "Job/shop/web"


def test_any_text_survives_a_round_trip() -> None:
    assert [text for text in random_texts(20_000) if str(Subject.parse(text)) != text] == []


def test_reports_baselines_and_ignore_rules_keep_the_text_of_any_subject() -> None:
    other = Finding(rule=INVALID_WORKLOAD, message="It is invalid.", pod="Job/other/job")
    for text in random_texts(500):
        finding = Finding(rule=INVALID_WORKLOAD, message="It is invalid.", pod=text)
        report = Report(findings=[finding, other])
        entries = accepting_entries(Report(findings=[finding]), (), earlier={}, unchecked=())
        document = baseline_document(entries)
        baseline = parse_baseline([document])

        assert report.to_dict()["findings"][0]["pod"] == document["findings"][0]["pod"] == text
        assert is_accepted(finding, baseline)
        assert not is_accepted(other, baseline)
        # A rule without the suffix after "@" covers every definition.
        for name in filter(None, (text, text.partition("@")[0])):
            rule = IgnoreRule(code=finding.code, reason="known", source="-", pattern=escape(name))
            assert suppress(report, Suppressions(rules=(rule,))).suppressed == (finding,)
