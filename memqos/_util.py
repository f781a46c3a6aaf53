"""Small helpers: string enums, lazy exports, integer parsing and spelling suggestions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from importlib import import_module
from typing import Any

from memqos.errors import InputError


class StrEnum(str, Enum):
    """An enumeration whose members are texts, as in Python 3.11."""

    __str__ = str.__str__


def load_on_demand(
    package: str, exports: Mapping[str, str]
) -> tuple[Callable[[str], Any], Callable[[], list[str]]]:
    """Make a package's ``__getattr__`` and ``__dir__``: PEP 562.

    Args:
        package: its name.
        exports: module of the package to the names from it, separated by spaces.
    """
    homes = {name: module for module, names in exports.items() for name in names.split()}

    def load(name: str) -> Any:
        if name not in homes:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(import_module(f"{package}.{homes[name]}"), name)

    return load, lambda: sorted(homes)


# Every number here fits 64 bits. Beyond 4,300 digits Python's own int() raises a ValueError.
_LONGEST = 1000


def parse_int(text: str | bytes, base: int = 10) -> int:
    """Read a whole number as `int` does, which nothing else calls on text.

    Raises:
        InputError: it is far too long.
        ValueError: it is no number, which callers rule out.
    """
    if len(text) > _LONGEST:
        raise InputError(f"a number of {len(text)} characters")
    return int(text, base)


def counted(number: int, noun: str) -> str:
    """Give a number with its noun: ``1 pod``, ``2,000 pods``, ``3 processes``."""
    ending = "" if number == 1 else "es" if noun.endswith("s") else "s"
    return f"{number:,} {noun}{ending}"


_MOST = 3


def nearest(word: str, words: Iterable[str], cutoff: float = 0.6) -> str | None:
    """Return the word that is most like this one, None if none is.

    Args:
        word: as it was written.
        words: those that are known.
        cutoff: how much alike they must be, from 0 to 1.
    """
    from difflib import get_close_matches  # only mistakes need it

    return next(iter(get_close_matches(word, list(words), 1, cutoff)), None)


def did_you_mean(word: str, words: Iterable[str]) -> str:
    """Ask for the words that have this one in them, else for the nearest; empty without any."""
    from difflib import get_close_matches

    known = list(dict.fromkeys(map(str, words)))
    found = [name for name in known if len(word) > 2 and word.lower() in name.lower()]
    found = (found or get_close_matches(word, known, 1))[:_MOST]
    if not found:
        return ""
    return f"did you mean {' or '.join(filter(None, [', '.join(found[:-1]), found[-1]]))}?"
