"""Read the files that a systemd unit names in ``EnvironmentFile``, such as /etc/default/kubelet.

They look like shell scripts, but systemd parses them itself. It skips a line that it does not
understand, such as one with ``export``, and takes a comment after a value as a part of the value.

Source: systemd.exec(5), and the function ``parse_env_file_internal``.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from memqos.errors import InputError
from memqos.kubelet.faults import TextFault, TextProblem
from memqos.kubelet.sources.flags.arguments import split_flags
from memqos.kubelet.sources.flags.systemd_syntax import BYTE_ORDER_MARK, NOT_UTF_8


VARIABLE_NAME: Final = r"[A-Za-z_][A-Za-z0-9_]*"
#: 'a b' or "a \" b", which can span lines. A quote that is never closed takes the rest.
_QUOTED: Final = r"""'(?P<single>[^']*)'?|"(?P<double>(?:[^"\\]|\\.?)*)"?"""
#: An assignment such as A="1" 2, or a line without "=". A value has any number of quoted parts,
#: and then a bare part, in which a quotation mark is an ordinary character.
_ASSIGNMENT: Final = rf"""
    (?P<name> [^ \t\r\n] [^=\r\n]* )
    (?: = (?P<quoted> (?: [ \t]* (?:{_QUOTED}) )* ) [ \t]*
          (?P<bare> (?: [ \t]* (?: [^\\ \t\r\n] | \\.? ) )* ) )?
"""
_ENTRY: Final = rf"(?sx) (?P<comment> [#;] [^\r\n]* ) | {_ASSIGNMENT}"
#: Before version 254, systemd continues a comment that ends in a backslash.
_OLDER_ENTRY: Final = rf"(?sx) (?P<comment> [#;] (?: [^\\\r\n] | \\.? )* ) | {_ASSIGNMENT}"


def parse_environment(text: str) -> dict[str, str]:
    """Return the variables that systemd takes from a file. The last assignment to a name wins."""
    if undecodable_line(text):
        return {}
    variables = {}
    for entry in re.finditer(_ENTRY, text):
        if _is_assignment(entry):
            variables[_name(entry)] = _value(entry)
    return variables


def parse_passed_environment(text: str) -> dict[str, str]:
    """Return the variables in a user's file, which can be for systemd or for a shell.

    Raises:
        InputError: A line is not a plain assignment, or systemd and a shell may disagree about it.
    """
    variables = {}
    for entry in re.finditer(_ENTRY, text):
        if entry["comment"]:
            continue
        if problem := _passed_entry_problem(entry):
            raise InputError(problem, line=_line_number(text, entry.start()))
        variables[_name(entry).split()[-1]] = _value(entry, bare=_before_comment(entry["bare"]))
    for fault, other_text in other_readings(text):
        if parse_environment(other_text) != parse_environment(text):
            raise fault.to_error()
    return variables


def _passed_entry_problem(entry: re.Match[str]) -> str | None:
    bare = _before_comment(entry["bare"] or "")
    has_name = re.fullmatch(rf"(?:export +)?{VARIABLE_NAME}", _name(entry))
    if not has_name or entry["bare"] is None or (entry["quoted"] and bare):
        return "the line is not NAME=VALUE, and shell scripts are not supported"
    if entry.end("quoted") in (entry.end("double"), entry.end("single")):
        return "a quoted value has no closing quotation mark"
    is_for_shell = _name(entry).startswith("export ")
    if bare != entry["bare"] and _value(entry).startswith("-") and not is_for_shell:
        return "systemd passes a comment after the flags to kubelet. Move it to a line of its own"
    return None


def _before_comment(bare: str) -> str:
    return re.split(r"(?:^|[ \t])#", bare)[0].rstrip(" \t")


def other_readings(text: str) -> Iterator[tuple[TextFault, str]]:
    """Yield each reason to expect other variables than `parse_environment` returns.

    It comes with a text that has those variables. The fault does not name the file.
    """
    if text.startswith(BYTE_ORDER_MARK):  # systemd takes it for a part of the first name.
        yield TextFault(TextProblem.MARK, line=1), text.removeprefix(BYTE_ORDER_MARK)
    for entry in re.finditer(_OLDER_ENTRY, text):
        _, _, continuation = (entry["comment"] or "").partition("\n")
        if parse_environment(continuation):
            fault = TextFault(TextProblem.COMMENT, line=_line_number(text, entry.start()))
            yield fault, re.sub(_OLDER_ENTRY, _unless_comment, text)
            return


def _unless_comment(entry: re.Match[str]) -> str:
    return "" if entry["comment"] else entry[0]


def undecodable_line(text: str) -> int | None:
    """Return the line for which systemd rejects the whole file. It does not decode comments."""
    if "\0" in text:
        return _line_number(text, text.index("\0"))
    for entry in re.finditer(_ENTRY, text):
        if entry["bare"] is not None and re.search(NOT_UTF_8, entry[0]):
            return _line_number(text, entry.start())
    return None


def _is_assignment(entry: re.Match[str]) -> bool:
    return entry["bare"] is not None and re.fullmatch(VARIABLE_NAME, _name(entry)) is not None


def _name(entry: re.Match[str]) -> str:
    return entry["name"].rstrip(" \t")


def _value(entry: re.Match[str], bare: str | None = None) -> str:
    value = ""
    for part in re.finditer(f"(?s){_QUOTED}", entry["quoted"]):
        # Inside double quotes, a backslash joins two lines, or makes one of " \ $ ` literal.
        value += part["single"] or re.sub(r'\\(?:\n|(["\\$`])|\Z)', r"\1", part["double"] or "")
    return value + re.sub(r"\\(?:[\r\n]|(.)|\Z)", r"\1", entry["bare"] if bare is None else bare)


def _line_number(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


def format_environment(variables: Mapping[str, str]) -> str:
    """Return a ``NAME=VALUE`` line for each variable."""
    return "\n".join(f"{name}={shlex.quote(value)}" for name, value in variables.items())


def split_flag_file(text: str) -> dict[str, list[str]]:
    """Return the flags in an environment file, or in a file with one flag per line."""
    lines = [line for line in text.splitlines() if line.lstrip().startswith("-")]
    return split_flags(" ".join(parse_environment(text).values() or lines))
