"""Tests for the runs of a log."""

import random
import re

import pytest

from memqos.formats import log_runs


def test_shortcut_for_closed_records_never_changes_the_runs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rng = random.Random(0)
    parts = '"', '"', '":"', '": "', ":", "\\", " ", "a", "}", '"}\n', '"}\n', 'a"}\n'
    logs = ["".join(rng.choices(parts, k=rng.randint(1, 8))) + '"}\n' for _ in range(5000)]

    line = re.compile("(?P<writer>).*\n?")

    def runs() -> list[list[int]]:
        return [[len(run.lines) for run in log_runs.split_runs([log], line)] for log in logs]

    with_shortcut = runs()
    monkeypatch.setattr(log_runs, "_UNCLOSED_LINE", re.compile(""))

    assert with_shortcut == runs()
    assert any(len(lengths) > 1 for lengths in with_shortcut)
