"""A size in a release's values does not count if a post-renderer replaces it."""

import pytest

from memqos.repository.review.values_check import GivenValues
from tests.support.repository.gitops import helm_release, limit
from tests.support.repository.states import Repository, workload


@pytest.mark.parametrize(("replaced", "expected"), [("512m", []), ("1Gi", ["512m"])])
def test_size_is_dropped_from_the_values_only_if_it_was_replaced(replaced, expected):
    repository, values = Repository(), limit("512m")
    target = repository.release(helm_release(values=values), repository.add_chart("charts/shop"))
    sizes = frozenset({(("limits", "memory"), replaced)})
    repository.render(target, workload("512Mi"), replaced_sizes=sizes)

    # Through the whole review, which first has to locate the values.
    scan = repository.scan(values=[GivenValues(values, target.values_place, (), target)])

    assert [text for block in scan.plain.amounts for _, text in block.sizes] == expected
