"""The parts of a message."""

from memqos.base.wording import counted


def test_counted_pluralizes_unless_the_count_is_one() -> None:
    assert [counted(number, "pod") for number in (0, 1, 2000)] == ["0 pods", "1 pod", "2,000 pods"]
    assert [counted(number, "process") for number in (1, 2)] == ["1 process", "2 processes"]
