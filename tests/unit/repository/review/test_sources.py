"""The sources of what was rendered are read for their sizes, and the rest is named."""

import pytest

from memqos.repository.files.errors import Cause, RenderError
from memqos.repository.review.sources import (
    Leftover,
    files_with_amounts,
    possible_leftovers,
    review_leftovers,
)
from memqos.repository.search.inventory import SkipReason
from tests.support.repository.states import Repository, workload


TEMPLATE, VALUES = "charts/shop/templates/web.yaml", "charts/shop/values.yaml"
FAILURE = RenderError("helm failed", Cause.HELM)


def with_chart(**outcome):
    repository = Repository()
    repository.render(repository.add_chart("charts/shop"), **outcome)
    return repository.state


@pytest.mark.parametrize(
    ("outcome", "is_read", "is_leftover"),
    [
        ({"used_files": {TEMPLATE}}, True, False),
        ({}, False, True),
        ({"error": FAILURE}, True, True),
    ],
)
def test_template_is_read_unless_the_values_disable_it(outcome, is_read, is_leftover):
    state = with_chart(**outcome)

    read = [file.path for file in files_with_amounts(state)]

    assert (VALUES in read, TEMPLATE in read) == (True, is_read)
    assert (TEMPLATE in [file.path for file in possible_leftovers(state)]) is is_leftover


def test_inputs_of_a_kustomization_are_read_but_not_plain_or_excluded_files():
    repository = Repository(exclude=["old/*"])
    repository.add_plain("web.yaml", workload())
    for name in ("apps", "old"):
        repository.render(repository.add_kustomization(name, workload()))

    assert [file.path for file in files_with_amounts(repository.state)] == ["apps/objects.yaml"]


@pytest.mark.parametrize(
    ("leftover", "reasons", "is_gap"),
    [
        (Leftover(TEMPLATE, True), [SkipReason.UNPLANNED], False),
        (Leftover(TEMPLATE, False, hides_amounts=True), [SkipReason.DISABLED_TEMPLATE], False),
        (Leftover(TEMPLATE, False), [], False),
        (Leftover(VALUES, False, hides_amounts=True), [], True),
        (Leftover("sizes.yaml", False, hides_amounts=True), [], True),
    ],
)
def test_leftover_with_sizes_is_a_gap_unless_it_is_a_template(leftover, reasons, is_gap):
    skipped, gaps = review_leftovers([leftover], with_chart())

    assert skipped == [(leftover.file, reason) for reason in reasons]
    assert [gap.evidence["reason"] for gap in gaps] == ["unparsed-file"] * is_gap


def test_file_of_a_chart_that_failed_is_no_second_gap():
    leftover = Leftover(VALUES, False, hides_amounts=True)

    assert review_leftovers([leftover], with_chart(error=FAILURE)) == ([], [])
