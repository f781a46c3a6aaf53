"""Tests for the misspelled and misplaced keys that a chart's templates read on purpose."""

import pytest

from memqos.manifests.documents.wrong_keys import wrong_keys
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.repository.charts.contents import ChartContents
from memqos.repository.charts.conventions import as_read_by_chart


SIZES = {"limits": {"memory": "1Gi"}}
OTHER_DATA = "{{ range $rule := .Values.rules }}{{ $rule.resource }}{{ end }}"


def is_read(field, body, template, *, is_in_subchart=False):
    keys = tuple(wrong_keys(body, f"$.{field}"))
    block = ResourcesBlock(source="values.yaml", field=field, amounts={}, wrong_keys=keys)
    assert keys
    name = "charts/db/templates/a.yaml" if is_in_subchart else "templates/a.yaml"
    chart = ChartContents({name: template.encode(), "charts/db/Chart.yaml": b"name: db"})
    return not as_read_by_chart(block, chart, ()).wrong_keys


@pytest.mark.parametrize(
    ("field", "template"),
    [
        ("resource", "{{ toYaml .Values.resource }}"),
        ("resource", "{{ with .Values }}{{ toYaml .resource }}{{ end }}"),
        ("resource", '{{ index .Values "resource" }}'),
        ("resource", '{{ include "a" (dict "top" $) }}{{ toYaml .top.Values.resource }}'),
        ("db.resource", "{{ with .Values.db }}{{ toYaml .resource }}{{ end }}"),
        ("db.resource", '{{ include "a" (dict "app" .Values.db) }}{{ toYaml .app.resource }}'),
        ("apps.db.resource", "{{ range $app := .Values.apps }}{{ $app.resource }}{{ end }}"),
    ],
)
def test_misspelled_key_that_a_template_can_reach_is_accepted(field, template):
    assert is_read(field, SIZES, template)


@pytest.mark.parametrize("field", ["resource", "db.resource"])
@pytest.mark.parametrize("is_in_subchart", [False, True])
def test_same_name_in_other_data_does_not_excuse_a_misspelled_key(field, is_in_subchart):
    template = OTHER_DATA + "{{ toYaml .Values.resources }}{{ toYaml .Values.db.resources }}"

    assert not is_read(field, SIZES, template, is_in_subchart=is_in_subchart)


def test_subchart_reads_its_own_name_for_a_key_below_its_section():
    assert is_read("db.resource", SIZES, "{{ toYaml .Values.resource }}", is_in_subchart=True)


def test_memory_under_a_side_does_not_excuse_memory_beside_it():
    body = {"limits": {"cpu": 1}, "memory": "1Gi"}

    assert not is_read("resources", body, "{{ with .Values.resources }}{{ .limits.memory }}")
