"""Substitute the variables of a Flux Kustomization, as far as the repository states them.

Flux replaces them in the text of each object that Kustomize prints. A variable without a known
value stays as it is written, and `placeholders` later stands in for it.

Source: ``SubstituteVariables`` and the package ``envsubst`` in fluxcd/pkg.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.errors import InputError
from memqos.formats.fields import text_at


_SWITCH = "kustomize.toolkit.fluxcd.io/substitute"
# An escaped dollar sign, or a variable such as ${SIZE}, ${SIZE:=1Gi} or ${SIZE:=${OTHER}}.
_VARIABLE = re.compile(r"\$\$|\$\{(?P<name>[A-Za-z_]\w*)(?P<operation>(?:[^{}]|\{[^{}]*\})*)\}")
_DEFAULT = re.compile(r"(?::?=|:-)(.*)", re.DOTALL)
# :2 or :0:3
_SUBSTRING = re.compile(r":([0-9]{1,9})(?::([0-9]{1,9}))?")
# %suffix or #prefix, without a wildcard
_TRIM = re.compile(r"(%%?|##?)([^*?\[$\\]+)")
# /old/new replaces the first match, and //old/new all of them.
_REPLACEMENT = re.compile(r"(//?)([^/$\\#%][^/$\\]*)/([^$\\]*)")
# A size with a variable, as in "memory: ${SIZE}Mi", or likewise the value of a JSON patch.
_WRITTEN_SIZE = re.compile(
    r"""(?:memory|value)["']?: *["']?(?P<size>[0-9.]*\$\{(?P<name>\w+)[^\s,]*)"""
)
_SIZE = re.compile(r"""["']?([0-9][\w.]*)""")
# A pull request can repeat a long value in many places, and again in each child.
_MAX_GROWTH = 16 << 20


def disables_substitution(data: object) -> bool:
    """Return whether a label or an annotation tells Flux to leave an object's variables alone."""
    places = ("labels", "annotations")
    return any(text_at(data, "metadata", place, _SWITCH) == "disabled" for place in places)


def may_disable_substitution(text: str) -> bool:
    """Return whether an object must be parsed to answer `disables_substitution`."""
    return _SWITCH in text


class Value(NamedTuple):
    """The text of a variable, and the groups of files in which it may be written."""

    text: str
    files: Sequence[Collection[str]] = ()


class SubstitutedSize(NamedTuple):
    """A size such as ``512Mi`` that a variable has supplied.

    Attributes:
        size: The size.
        variable: The name of the variable.
        value: Its value, or None if the size is its default.
        line: The line of the size in the text of its object.
        owner: The namespace and the name of that object, once it is parsed.
        field: Likewise, the `RawQuantity.field` of the size, if it is a request or limit.
    """

    size: str
    variable: str
    value: Value | None
    line: int
    owner: tuple[str, str] = ("", "")
    field: str = ""


class Substituted(NamedTuple):
    """An object's text, and the variables in it that have supplied a size or have no value."""

    text: str
    sizes: Sequence[SubstitutedSize] = ()
    undefined: Collection[str] = ()


class Variables(NamedTuple):
    """What a Flux Kustomization substitutes.

    Attributes:
        values: The variables that the repository defines. A value that it does not show is None.
        is_complete: Whether the cluster cannot define any other.
        is_active: Whether Flux substitutes at all. Without a variable, it skips even defaults.
        has_remote: Whether some may be in a remote part that was left out.
    """

    values: Mapping[str, Value | None]
    is_complete: bool
    is_active: bool
    has_remote: bool = False

    def leaves_undefined(self, name: str) -> bool:
        """Return whether it is certain that a variable gets no value."""
        return self.is_complete and name not in self.values

    def substitute(self, text: str) -> Substituted:
        """Replace each variable whose value is known.

        Raises:
            InputError: The result is too large.
        """
        if not self.is_active or "$" not in text:
            return Substituted(text)
        lines, sizes = [], []
        undefined: set[str] = set()
        remaining = len(text) + _MAX_GROWTH

        def replacement(match: re.Match[str]) -> str:
            nonlocal remaining
            name = match["name"]
            result = self._result(name, match["operation"]) if name else "$"
            if result is None:
                undefined.update(filter(self.leaves_undefined, [name]))
                return match[0]
            remaining -= len(result)
            if remaining < 0:
                raise InputError("its variables make an object too large")
            return result

        for number, line in enumerate(text.split("\n"), 1):
            lines.append(_VARIABLE.sub(replacement, line) if "$" in line else line)
            for written in _WRITTEN_SIZE.finditer(line) if lines[-1] != line else ():
                if size := _SIZE.match(_VARIABLE.sub(replacement, written["size"])):
                    name = written["name"]
                    sizes.append(SubstitutedSize(size[1], name, self._value(name), number))
        return Substituted("\n".join(lines), sizes, undefined)

    def _value(self, name: str) -> Value | None:
        value = self.values.get(name)
        return value if value and value.text else None

    def _result(self, name: str, operation: str) -> str | None:
        value, default = self.values.get(name), _DEFAULT.fullmatch(operation)
        is_empty = value.text == "" if value else self.leaves_undefined(name)
        if default and is_empty:
            return self.substitute(default[1]).text
        if value is None:
            return None
        return value.text if default else _after_operation(value.text, operation)


def _after_operation(text: str, operation: str) -> str | None:
    """Return None for an operation that memqos does not know."""
    if match := _SUBSTRING.fullmatch(operation):
        rest = text[parse_int(match[1]) :]
        return rest[: parse_int(match[2])] if match[2] else rest
    if match := _TRIM.fullmatch(operation):
        return text.removesuffix(match[2]) if "%" in match[1] else text.removeprefix(match[2])
    if match := _REPLACEMENT.fullmatch(operation):
        is_small = len(text) * len(match[3]) < _MAX_GROWTH
        return text.replace(match[2], match[3], 1 if match[1] == "/" else -1) if is_small else None
    return {"": text, ",,": text.lower(), "^^": text.upper()}.get(operation)
