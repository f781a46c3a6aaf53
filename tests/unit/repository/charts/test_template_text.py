"""Tests for what memqos reads from the text of a chart's templates, and from Helm's output."""

import pytest

from memqos.repository.charts.contents import ChartContents
from memqos.repository.charts.helm_output import in_fixed_order
from memqos.repository.charts.references import without_comments
from memqos.repository.releases.declarations import may_declare_release


def chart_with(template):
    return ChartContents({"templates/web.yaml": template.encode()})


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ("# a\nb: 1 # c\n#d", "\nb: 1 \n"),
        ("url: a#b", "url: a#b"),
        ("a{{- /* b\nc */ -}}", "a -}}"),
    ],
)
def test_comment_starts_a_line_follows_a_space_or_is_an_action(template, expected):
    assert without_comments(template) == expected


def test_helper_ends_where_the_next_one_starts():
    first = '{{- define "a" -}}{b: {{ .Values.b }}}{{ end }}\n'
    second = '{{define "c"}}{{{ end }}'

    assert chart_with(f"# start\n{first}{second}").helpers == {"a": {first}, "c": {second}}


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ("{{ .Values.size }}", True),
        ("{{ .Values | toYaml | sha256sum }}", True),
        ("{{ toYaml $extraValues }}", True),
        ("{{ toYaml .Values }}", False),
        ("{{ .Values.AsMap }}", False),
    ],
)
def test_template_that_takes_all_values_can_read_any_path(template, expected):
    assert chart_with(template).reads_only_named_paths is expected


@pytest.mark.parametrize(
    ("call", "expected"),
    [('include "other" .', True), ("reinclude $name .", True), ("include $name .", False)],
)
def test_computed_name_can_call_any_helper_of_a_library(call, expected):
    files = {
        "templates/web.yaml": b"{{ %b }}" % call.encode(),
        "charts/lib/Chart.yaml": b"{name: lib, type: library}",
        "charts/lib/templates/_all.tpl": b'{{ define "all" }}{{ toYaml .Values }}{{ end }}',
    }

    assert ChartContents(files).reads_only_named_paths is expected


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ("kind: Application", True),
        ('{{ range .Values.apps }}\n  kind: "HelmRelease"\n{{ end }}', True),
        ("kind: ApplicationSet\n", True),
        ("kind: ApplicationProfile\n", False),
        ("# kind: Application\n", False),
    ],
)
def test_template_may_declare_a_release_if_a_line_has_its_kind(template, expected):
    assert may_declare_release(template) is expected


def test_only_the_objects_of_one_template_and_kind_are_sorted():
    def printed(*objects):
        text = "---\n# Source: shop/templates/{}.yaml\nkind: {}\nmetadata: {{name: {}}}\n"
        return "".join(text.format(*item.split()) for item in objects).encode()

    output = printed("web Pod c", "web Pod b", "web Job a", "db Job 0")

    assert in_fixed_order(output) == printed("web Pod b", "web Pod c", "web Job a", "db Job 0")
