"""Only the chart that gets a block of values can explain what looks like a mistake in it."""

import pytest

from memqos.repository.review.chart_conventions import as_read_by_charts
from tests.support.repository.states import Repository


@pytest.mark.parametrize(
    ("file", "template", "is_wrong"),
    [
        ("charts/shop/prod.yaml", "{{ .Values.resources.limit.memory }}", False),
        ("charts/shop/prod.yaml", "{{ .Values.resources.limits.memory }}", True),
        ("other/prod.yaml", "{{ .Values.resources.limit.memory }}", True),
    ],
)
def test_misspelled_key_is_right_if_its_own_chart_reads_it(file, template, is_wrong):
    repository = Repository()
    repository.render(repository.add_chart("charts/shop", template))
    repository.add_plain(file, {"resources": {"limit": {"memory": "1Gi"}}})

    targets = repository.decide(as_read_by_charts, {"": repository.state.plain}, repository.state)

    assert [bool(block.wrong_keys) for block in targets[""].amounts] == [is_wrong]
