"""Compare what a parser finds in a log with and without shortening."""

import math
from collections.abc import Callable
from unittest.mock import patch

from attrs import evolve

from memqos.errors import InputError
from memqos.formats import long_logs
from memqos.triage.postmortem.parsing.parser import ParsedLog


def outcome(read: Callable[[str], object], text: str) -> object:
    """Return the result of a parser, or the message of its error."""
    try:
        result = read(text)
    except InputError as error:
        return str(error)
    if isinstance(result, ParsedLog):  # A position only orders the events.
        return evolve(result, events=tuple(evolve(event, position=0) for event in result.events))
    return result


def unshortened_outcome(read: Callable[[str], object], text: str) -> object:
    with patch.object(long_logs, "_MIN_LOG_LENGTH", math.inf):
        return outcome(read, text)
