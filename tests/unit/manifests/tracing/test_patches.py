"""Tests for the patterns with which a Kustomize patch selects its targets."""

import pytest

from memqos.manifests.tracing.patches import selects


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("(web|api)-prod", ["web-prod", "api-prod"]),
        ("^(?:web|api)-(prod|test)$", ["web-prod", "api-prod", "api-test"]),
        ("(web|api-(dev|test))", ["web", "api-test"]),
        ("web|(api|db)-.*", ["web", "api-prod", "api-test"]),
    ],
)
def test_pattern_with_groups_selects_whole_names(pattern: str, expected: list[str]) -> None:
    names = ["web", "web-prod", "api-prod", "api-test"]

    assert [name for name in names if selects(pattern, [name])] == expected


@pytest.mark.parametrize(
    "pattern",
    ["(a|b)" * 100, "(a+)+b", ".*a" * 50 + "b", "(" * 50_000 + ")" * 50_000, "[z-a]"],
    ids=["groups", "repeats", "stars", "nested", "range"],
)
def test_hostile_pattern_neither_hangs_nor_raises(pattern: str) -> None:
    assert not selects(pattern, ["a" * 200])
