"""Check the frame that the text output of every command shares."""

import re

from memqos.adapters.package_data import check_names
from tests.support.commands.program import CommandResult


EXIT_CODES = {"OK": 0, "WARNING": 0, "FAIL": 1, "UNKNOWN": 3}
_CODES = {name for name in check_names() if "-" in name}


def check_frame(result: CommandResult) -> None:
    """Assert the rules for the headline and the skipped checks, if the output has a headline."""
    first_line = result.out.partition("\n")[0]
    label, _, headline = first_line.partition(": ")
    if label not in EXIT_CODES:
        return
    assert result.code == EXIT_CODES[label], first_line
    assert len(first_line) <= 80, f"the headline is too wide: {first_line}"
    is_one_sentence = headline.endswith(".") and not re.search(r"\w[.;:] ", headline)
    assert is_one_sentence, f"the headline is not one sentence: {first_line}"
    if label == "OK":
        assert "warning[" not in result.out, f"OK stands above a warning: {result.out}"
    for entry in re.findall(r"^Not checked: (.*(?:\n  .*)*)", result.out, re.MULTILINE):
        words = set(re.split(r"[\s,]+", entry.partition("(")[0].strip()))
        assert not words & _CODES, f"a skipped check is named by its code: {entry}"
        assert not re.search(r"\d+ (checks?|more skipped)\b", entry), f"only a count: {entry}"
