"""A values file that can change a chart's pods is a gap until the chart is rendered with it."""

import pytest
from attrs import evolve

from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.outcomes.tool_output import ToolOutput
from memqos.repository.review.unapplied_values import UnappliedValues
from tests.support.repository.gitops import limit, to_yaml
from tests.support.repository.states import Repository, workload


TEMPLATE = """\
{{ if .Values.web.enabled }}
containers: [{image: {{ .Values.image }}, resources: {{ toJson .Values.web.resources }}}]
{{ end }}
"""
BESIDE = "charts/shop/values-prod.yaml"
FAILURE = RenderError("helm failed", Cause.HELM)


def matcher_for(file, values, *, is_applied=False, error=None):
    repository = Repository()
    chart = repository.add_chart("charts/shop", TEMPLATE)
    repository.add_plain(file, values)
    repository.render(evolve(chart, values=(file,) * is_applied), workload(), error=error)
    if is_applied:
        repository.inventory.charts[0] = evolve(chart, values=(file,))
    return repository.decide(UnappliedValues, repository.state)


@pytest.mark.parametrize(
    ("file", "values", "is_gap"),
    [
        (BESIDE, limit("1Gi"), True),
        ("envs/prod/shop.yaml", limit("1Gi"), True),
        ("envs/prod/redis.yaml", {"master": limit("1Gi")["web"]}, False),
        ("charts/shop/ci/large.yaml", limit("1Gi"), False),
        (BESIDE, {"host": "shop.example.com"}, False),
    ],
)
def test_file_is_a_gap_if_it_has_a_size_for_the_chart(file, values, is_gap):
    gaps, trials = matcher_for(file, values).sort_files()

    assert ([gap.pod for gap in gaps], trials) == ([file] * is_gap, [])


@pytest.mark.parametrize("options", [{"is_applied": True}, {"error": FAILURE}])
def test_file_is_no_gap_if_it_was_applied_or_its_chart_is_open_anyway(options):
    assert matcher_for(BESIDE, limit("1Gi"), **options).sort_files() == ([], [])


@pytest.mark.parametrize(
    ("output", "is_gap"),
    [
        (ToolOutput(to_yaml(workload()).encode()), False),
        (ToolOutput(to_yaml(workload(), workload("1Gi", "worker")).encode()), True),
        (FAILURE, True),
    ],
)
def test_file_with_a_switch_is_a_gap_unless_a_trial_shows_the_same_sizes(output, is_gap):
    matcher = matcher_for(BESIDE, {"web": {"enabled": True}})

    gaps, (trial,) = matcher.sort_files()

    assert (gaps, trial.chart.values) == ([], (BESIDE,))
    assert [gap.pod for gap in matcher.judge_trial(trial, output)] == [BESIDE] * is_gap
