"""Small helpers: lazy exports, integer parsing and grouping."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from importlib import import_module
from typing import Any

from memqos.errors import InputError


def load_on_demand(
    package: str, exports: Mapping[str, str]
) -> tuple[Callable[[str], Any], Callable[[], list[str]]]:
    """Return the ``__getattr__`` and ``__dir__`` of a package with lazy exports (PEP 562).

    Args:
        package: The name of the package.
        exports: The space-separated names to export, by submodule.
    """
    modules = {name: module for module, names in exports.items() for name in names.split()}

    def load(name: str) -> Any:
        if name not in modules:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(import_module(f".{modules[name]}", package), name)

    return load, lambda: sorted(modules)


# Valid input fits in 64 bits. Beyond 4,300 digits, int() raises a ValueError.
_MAX_DIGITS = 1000


def parse_int(text: str | bytes, base: int = 10) -> int:
    """Parse an integer like `int`, with a length limit. Use this for all untrusted text.

    Raises:
        InputError: The text is too long.
        ValueError: The text is not an integer. Callers check the syntax first.
    """
    if len(text) > _MAX_DIGITS:
        raise InputError(f"the number is too long ({len(text)} characters)")
    return int(text, base)


def group_by[T](items: Iterable[T], key: Callable[[T], Hashable]) -> list[list[T]]:
    """Return the groups of items with equal keys, in the order of their first items."""
    groups: dict[Hashable, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return list(groups.values())
