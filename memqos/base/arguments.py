"""Check the arguments of public functions, and convert numbers such as NumPy's to Python's."""

from __future__ import annotations

from numbers import Integral, Real
from operator import index
from typing import Any, SupportsIndex

from memqos.errors import InputError


def plain_scalar(value: Any) -> Any:
    """Convert a number or boolean such as NumPy's to Python's own. Return other values as is."""
    if value is None or isinstance(value, (str, int)):
        return value
    if isinstance(value, Integral):
        return index(value)  # Unlike int(), this rejects NumPy's timedelta64.
    if isinstance(value, Real):
        return float(value)
    is_boolean = getattr(value, "dtype", None) == "bool" and value.shape == ()
    return bool(value) if is_boolean else value


def plain_int(value: SupportsIndex) -> int:
    """Apply `plain_scalar` to an integer field. The class must still reject other types."""
    number: int = plain_scalar(value)
    return number


def plain_optional_int(value: SupportsIndex | None) -> int | None:
    """Like `plain_int`, but also accept None."""
    return None if value is None else plain_int(value)


def require_type(value: object, expected: type[object], name: str) -> None:
    """Raise TypeError unless the argument called `name` has the expected type."""
    if not isinstance(value, expected) or (expected is int and isinstance(value, bool)):
        message = f"{name} is of type {type(value).__name__}; expected {expected.__name__}"
        # A pandas column with gaps holds floats, or pandas.NA if its type is nullable.
        if expected is int and (isinstance(value, float) or type(value).__name__ == "NAType"):
            message += ". Pass int(value), or None for a gap if the value is optional"
        raise TypeError(message)


def require_optional(value: object, expected: type[object], name: str) -> None:
    """Raise TypeError unless the argument called `name` is None or has the expected type."""
    if value is not None:
        require_type(value, expected, name)


def require_booleans(**flags: object) -> None:
    """Raise TypeError unless each argument is a boolean of Python or NumPy."""
    for name, value in flags.items():
        require_type(plain_scalar(value), bool, name)


def require_items(values: object, expected: type[object], name: str) -> None:
    """Raise TypeError unless an argument is a tuple or list of items of the expected type."""
    if not isinstance(values, (tuple, list)):
        raise TypeError(f"{name} is of type {type(values).__name__}; expected tuple")
    for value in values:
        require_type(value, expected, f"an item of {name}")


def require_page_size(page_size: int) -> None:
    """Check that a page size is valid.

    Raises:
        TypeError: The size is not an integer.
        InputError: The size is not a power of two.
    """
    require_unsigned(page_size, "page_size")
    if not page_size or page_size & (page_size - 1):
        raise InputError(f"page_size must be a power of two, not {page_size}")


def require_unsigned(value: int, name: str) -> None:
    """Check that an argument is an unsigned 64-bit integer.

    Raises:
        TypeError: The argument is not an integer.
        InputError: The argument is out of range.
    """
    require_type(value, int, name)
    if not 0 <= value < 2**64:
        raise InputError(f"{name} must be between 0 and 2^64-1")
