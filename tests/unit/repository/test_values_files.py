"""Tests for the choice of the values files that are worth rendering."""

import pytest

from memqos.repository.charts.contents import ChartContents
from memqos.repository.charts.keys import deciding_values


HELPER = '{{ define "on" }}{{ .Values.a.on }}{{ end }}'


@pytest.mark.parametrize(
    ("template", "is_worth_rendering"),
    [
        ("{{ if .Values.a.on }}containers:{{ end }}", True),
        ("{{ if .Values.b }}{{ else if .Values.a.on }}containers:{{ end }}", True),
        ("{{ with .Values.a }}{{ if .on }}containers:{{ end }}{{ end }}", True),
        ('{{ if .Values.a.on }}{{ include "app.pod" . }}{{ end }}', True),
        ('{{ if include "on" . }}containers:{{ end }}', True),
        ("{{ $x := .Values.a.on }}\n{{ if $x }}containers:{{ end }}", True),
        ("memory: {{ ternary 1 2 .Values.a.on }}", True),
        ("{{ if .Values.a.on }}replicas: 1{{ end }}\ncontainers:", False),
        ('{{ if .Values.a.on }}name: {{ include "app.fullname" . }}{{ end }}', False),
        ("{{ if .Values.a.other }}containers:{{ end }}", False),
    ],
)
def test_switch_is_rendered_only_if_it_can_reach_a_pod(template, is_worth_rendering):
    files = {
        "templates/a.yaml": template,
        "templates/_a": HELPER,
        "values.yaml": "a: {'on': false}",
    }
    chart = ChartContents({name: text.encode() for name, text in files.items()})

    assert any(deciding_values(chart, {"a": {"on": True}})) is is_worth_rendering
    assert not any(deciding_values(chart, {"a": {"on": False}}))
