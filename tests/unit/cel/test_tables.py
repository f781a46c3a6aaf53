"""The parser that memqos ships."""

from pathlib import Path

from hack import grammar
from memqos.cel import tables


def test_the_tables_are_those_of_the_grammar() -> None:
    """Else cel-python's grammar or our changes to it are others now: run hack/grammar.py."""
    assert Path(tables.__file__).read_text(encoding="utf-8") == grammar.module()
