"""Implement the CEL functions that celpy lacks or evaluates differently from cel-go.

A duration is an integer number of nanoseconds, because celpy's type has only microseconds. An
optional value is a list with zero or one elements.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any, Final

from celpy.celtypes import BoolType, DoubleType, IntType, ListType, StringType, UintType
from celpy.evaluation import CELEvalError, base_functions

from memqos.base.duration import parse_duration
from memqos.cel.patterns import matches
from memqos.cel.signatures import ORDERINGS
from memqos.errors import InputError


_MIN_INT = -(2**63)
_OVERFLOW = {IntType: "integer overflow", UintType: "unsigned integer overflow"}
_UNIT_NS = {"Hours": 3600 * 10**9, "Minutes": 60 * 10**9, "Seconds": 10**9, "Milliseconds": 10**6}


def propagate_errors(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function so that it returns errors instead of raising them, as celpy expects."""

    def wrapper(*args: Any) -> Any:
        for arg in args:
            if isinstance(arg, CELEvalError):
                return arg
        try:
            return function(*args)
        except CELEvalError as error:
            return error

    return wrapper


def _arithmetic(operation: Callable[[Any, Any], Any], left: Any, right: Any) -> Any:
    """Apply an arithmetic operator. Both operands must have the same type."""
    cls = type(left)
    if cls is not type(right):
        raise CELEvalError("no such overload")
    try:
        return cls(operation(left, right))
    except ZeroDivisionError:
        name = "modulus" if operation is _modulo else "division"
        raise CELEvalError(f"{name} by zero") from None
    except ValueError:
        raise CELEvalError(_OVERFLOW[cls]) from None


def _divide(left: Any, right: Any) -> Any:
    if isinstance(right, float) and not right:  # celpy gives +inf, even for 0.0 / 0.0
        return left * math.copysign(math.inf, right)
    return left / right


def _modulo(left: Any, right: Any) -> Any:
    return left - left / right * right  # overflows where the division does, as in cel-go


def _compare(name: str, left: Any, right: Any) -> Any:
    if right is None:  # not even an empty optional equals null
        return BoolType(name == "_!=_")
    if type(left) is not type(right):  # two kinds of numbers
        cls = float if DoubleType in (type(left), type(right)) else int
        left, right = cls(left), cls(right)
    return base_functions[name](left, right)


def _compare_rejecting_nan(name: str, left: Any, right: Any) -> Any:
    if any(isinstance(operand, float) and math.isnan(operand) for operand in (left, right)):
        raise CELEvalError("NaN values cannot be ordered")
    return _compare(name, left, right)


def _logical(decisive: bool, left: Any, right: Any) -> Any:
    """Evaluate ``||`` (`decisive` is True) or ``&&`` (`decisive` is False).

    If both operands fail, return the first error. celpy would combine them, and the message would
    grow exponentially.
    """
    if isinstance(left, CELEvalError):
        return right if right == decisive else left
    return left if left == decisive else right


def _conditional(condition: Any, if_true: Any, if_false: Any) -> Any:
    if isinstance(condition, CELEvalError):  # celpy hides the cause
        return condition
    return if_true if condition else if_false


def _optional_index(container: Any, key: Any) -> ListType:
    exists = key in container if isinstance(container, dict) else 0 <= int(key) < len(container)
    return ListType([container[key]] if exists else [])


def _index(container: Any, key: Any) -> Any:
    if entry := _optional_index(container, key):  # celpy accepts negative indexes
        return entry[0]
    problem = "no such key" if isinstance(container, dict) else "index out of bounds"
    raise CELEvalError(f"{problem}: {key}")


def _to_integer(cls: type[int], value: Any) -> Any:
    if isinstance(value, float) and (value <= _MIN_INT or (cls is UintType and value < 0)):
        raise CELEvalError(_OVERFLOW[cls])
    try:
        return cls(int(value))  # celpy would also read a string such as "0x10".
    except ValueError, OverflowError:
        problem = "type conversion error" if isinstance(value, str) else _OVERFLOW[cls]
        raise CELEvalError(problem) from None


def _to_string(value: Any) -> StringType:
    if isinstance(value, float):
        return StringType(_format_double(float(value)))
    return StringType(str(value).lower() if isinstance(value, BoolType) else value)


def _format_double(value: float) -> str:
    """Format a float like Go's ``%g``."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else f"{value:+}".title()
    number = Decimal(repr(value)).normalize()
    exponent = number.adjusted()
    return f"{number:f}" if -4 <= exponent < 6 else f"{number.scaleb(-exponent)}e{exponent:+03}"


def _to_duration(value: Any) -> IntType:
    """Convert a value to a duration, parsing strings as Go does.

    celpy's parser is unsuitable: it accepts days, and can take exponential time.
    """
    try:
        return IntType(parse_duration(value) if isinstance(value, str) else value)
    except InputError:
        message = "type conversion error from 'string' to 'google.protobuf.Duration'"
        raise CELEvalError(message) from None


def _in_units(unit_ns: int, duration: IntType) -> IntType:
    return duration / IntType(unit_ns)


def _value(optional: ListType) -> Any:
    if not optional:
        raise CELEvalError("optional.none() dereference")
    return optional[0]


_STRICT: dict[str, Callable[..., Any]] = {
    "_+_": partial(_arithmetic, operator.add),
    "_-_": partial(_arithmetic, operator.sub),
    "_*_": partial(_arithmetic, operator.mul),
    "_/_": partial(_arithmetic, _divide),
    "_%_": partial(_arithmetic, _modulo),
    **{name: partial(_compare, name) for name in (*ORDERINGS, "_==_", "_!=_")},
    "_[_]": _index,
    "_[?_]": _optional_index,
    "int": partial(_to_integer, IntType),
    "uint": partial(_to_integer, UintType),
    "string": _to_string,
    "duration": _to_duration,
    **{f"get{unit}": partial(_in_units, size) for unit, size in _UNIT_NS.items()},
    "matches": matches,
    "none": lambda _namespace: ListType(),
    "of": lambda _namespace, value: ListType([value]),
    "ofNonZeroValue": lambda _namespace, value: ListType([value] if value else []),
    "hasValue": lambda optional: BoolType(bool(optional)),
    "value": _value,
    "or": lambda optional, other: optional or other,
    "orValue": lambda optional, default: optional[0] if optional else default,
}
FUNCTIONS: Final[dict[str, Callable[..., Any]]] = {
    **{name: propagate_errors(function) for name, function in _STRICT.items()},
    "_&&_": partial(_logical, False),
    "_||_": partial(_logical, True),
    "_?_:_": _conditional,
}
#: Overrides for cel-go before 0.30.
LEGACY_FUNCTIONS: Final = {
    name: propagate_errors(partial(_compare_rejecting_nan, name)) for name in ORDERINGS
}
