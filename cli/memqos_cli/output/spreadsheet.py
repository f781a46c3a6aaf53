"""Format rows as CSV, so that a spreadsheet shows each name as the text that it is."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from memqos_cli.output.terminal import printable


_MONTH: Final = (
    "jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|"
    "sep(?:t|tember)?|oct(?:ober)?|nov(?:ember)?|dec(?:ember)?"
)
# The start of text that a spreadsheet would run or convert, such as =A1, 1e5, true or mar-1. In
# some locales, a semicolon starts a cell too.
_NOT_TEXT: Final = re.compile(
    rf"^(?=[^a-z]|(?:true|false|(?:{_MONTH})[\d-]+)$)"
    r'|(?<=;)(?=[ "]*[=+@-])',
    re.IGNORECASE,
)


def csv_text(columns: Sequence[str], rows: Iterable[Mapping[str, object]]) -> str:
    """Format a header and the rows. None is an empty cell."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow(columns)
    writer.writerows([_cell(row[name]) for name in columns] for row in rows)
    return text.getvalue()


def _cell(value: object) -> object:
    return _NOT_TEXT.sub("'", printable(value)) if isinstance(value, str) else value
