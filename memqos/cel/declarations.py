"""Find the overload that a call refers to, and explain a name that is not declared.

Calls have cel-go's names, in which ``_`` stands for an operand, as in ``_+_`` and ``_[_]``. The
name of a method starts with a dot. The text of a CompileError is the one that Talos would print.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from memqos.base.wording import nearest
from memqos.cel import hints
from memqos.cel.errors import CompileError, UnsupportedError
from memqos.cel.signatures import ORDERINGS, SIGNATURES, TYPE_NAMES, UNSUPPORTED_OVERLOADS
from memqos.cel.syntax import Call
from memqos.cel.types import BOOL, DYN, NUMBERS, Environment, Signature, Type


#: The words that CEL does not allow as names.
RESERVED_WORD = re.compile(
    "as|break|const|continue|else|for|function|if|import|in|let|loop|namespace|package|return"
    "|var|void|while"
)
_ACCEPTS_DYN = {*ORDERINGS, "_==_", "_!=_", "_+_", "_-_", "_*_", "_/_", "double", "_?_:_"}
_MIN_SIMILARITY = 0.7


class Declarations:
    """CEL's standard functions, and those that an environment adds."""

    def __init__(self, environment: Environment) -> None:
        self._signatures = [*SIGNATURES, *map(Signature.parse, environment.functions)]
        self._hints_by_missing_name = environment.missing

    def result_type(self, call: Call, args: list[Type]) -> Type:
        """Return the type of a call with arguments of these types, or raise CompileError."""
        name = call.name.lstrip(".")
        if args and (name, args[0].kind) in UNSUPPORTED_OVERLOADS:
            raise UnsupportedError(f"'{name}' applied to {_format_types(args)}", call.offset)

        overloads = (signature for signature in self._signatures if signature.name == call.name)
        results = {result for overload in overloads if (result := overload.apply(args))}
        if not results:
            raise self._no_overload_error(call, args)
        if not _has_same_result_in_celpy(call.name, args):
            hint = "do not mix integers and decimals; write 8.0 instead of 8"
            raise UnsupportedError(f"mixed number types in '{name}'", call.offset, hint)
        return results.pop() if len(results) == 1 else DYN  # dyn fits several overloads.

    def _no_overload_error(self, call: Call, args: list[Type]) -> CompileError:
        name = call.name.lstrip(".")
        known = {signature.name.lstrip(".") for signature in self._signatures}
        if name not in known:
            return self.undeclared_error(name, call.offset, known)
        if call.name.startswith("."):
            receiver, *others = args
            applied = f"{receiver}.{_format_types(others)}"
        else:
            applied = _format_types(args)
        message = f"found no matching overload for '{name}' applied to '{applied}'"
        return CompileError(message, call.offset, hints.for_types(name, args))

    def undeclared_error(self, name: str, offset: int, known: Iterable[str]) -> CompileError:
        """Return the error for a variable or a function that is not among the `known` ones."""
        if name in TYPE_NAMES:
            return UnsupportedError("a type as a value", offset)
        if RESERVED_WORD.fullmatch(name):
            return CompileError(f"reserved identifier: {name}", offset)
        message = f"undeclared reference to '{name}' (in container '')"
        return CompileError(message, offset, self._undeclared_hint(name, known), undeclared=name)

    def _undeclared_hint(self, name: str, known: Iterable[str]) -> str:
        if name == "not":
            return "write !"
        advice = []
        if reason := self._hints_by_missing_name.get(name):
            advice.append(reason)
        spellings = {known_name.lower(): known_name for known_name in known}
        if suggestion := nearest(name.lower(), spellings, _MIN_SIMILARITY):
            advice.append(f"did you mean {spellings[suggestion]}?")
        return "; ".join(advice)


def _has_same_result_in_celpy(name: str, args: list[Type]) -> bool:
    """Return whether celpy, which memqos runs, and Talos' cel-go agree on a valid call.

    They differ for most calls that involve ``dyn``, the element type of a literal with mixed
    numbers, such as ``[8, 0.5]``. An element can only be looked up, and then used as a number.
    """
    if name == "_?_:_" and args[0] == BOOL:
        args = args[1:]  # Only the two branches matter.
    if DYN in args:
        has_dyn_condition = len(args) > 2
        return name in _ACCEPTS_DYN and set(args) <= NUMBERS and not has_dyn_condition
    if name == ".orValue" and args[0].of == (DYN,):  # as in [8, 0.5][?class].orValue(0.0)
        return args[1] in NUMBERS
    is_lookup = name in ("_[_]", "_[?_]")
    return is_lookup or not any(arg.contains("dyn") for arg in args)


def _format_types(types: list[Type]) -> str:
    return f"({', '.join(map(str, types))})"
