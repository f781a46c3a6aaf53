"""Turn a setting such as ``ExecStart`` into the arguments that systemd passes to a program.

systemd replaces *specifiers* such as ``%n`` when it loads the unit, and variables when it starts
the service. Some mistakes in a command are *fatal*: systemd reads no further in that file.

Source: systemd.service(5), and the functions ``config_parse_exec`` and ``replace_env_argv``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from memqos.errors import InputError
from memqos.kubelet.faults import TextFault, TextProblem
from memqos.kubelet.sources.flags.shell_words import require_command_length
from memqos.kubelet.sources.flags.systemd_syntax import (
    NOT_UTF_8,
    WHITE_SPACE,
    Line,
    Word,
    split_setting,
    split_variable,
    unit_lines,
)
from memqos.kubelet.sources.flags.word_mistakes import INVISIBLE_SPACE


#: The characters before a program that change how it is run, as in "-/bin/false".
_PREFIX: Final = r"[-@:+!]*"
#: The settings whose value is a command.
_COMMAND_SETTING: Final = r"Exec(?:Condition|Reload|(?:Start|Stop)(?:Pre|Post)?)"
#: An absolute path or a name to search for. A leading specifier, as in %h/bin/a, may be absolute.
_PROGRAM: Final = r"[/%].*[^/]|[^/]+"
#: The letters and digits that no version of systemd accepts after a percent sign.
_UNKNOWN_SPECIFIERS: Final = frozenset("0123456789eFkKOQxXzZ")


class Command(NamedTuple):
    """A command before its variables are expanded."""

    prefix: str
    words: list[str]  # The first is the program.


def parse_commands(value: str) -> list[Command]:
    """Return the commands in the value of a setting. A lone ``;`` separates them.

    Raises:
        InputError: The value is too long, or has an open quote.
    """
    commands = []
    for words in _split_commands(value):
        if words[-1].has_open_quote:
            raise InputError("a quoted value has no closing quotation mark")
        prefix, program = _split_prefix(words[0])
        arguments = [";" if word.written == r"\;" else word.text for word in words[1:]]
        if "@" in prefix:  # The next word is only the name of the process.
            arguments = arguments[1:]
        commands.append(Command(prefix, [replace_percent(word) for word in (program, *arguments)]))
    return commands


def _split_commands(value: str) -> list[list[Word]]:
    commands: list[list[Word]] = [[]]
    for word in split_setting(value):
        if word.written == ";":
            commands.append([])
        else:
            commands[-1].append(word)
    return [words for words in commands if words]


def _split_prefix(first_word: Word) -> tuple[str, str]:
    program = re.sub(f"^{_PREFIX}", "", first_word.text)
    return first_word.text.removesuffix(program), program


def replace_percent(text: str) -> str:
    """Replace the specifier that stands for a percent sign."""
    return text.replace("%%", "%")


def replace_specifiers(text: str, service: str) -> str:
    """Replace the specifiers that are the same on every node, in the unit of `service`."""
    values = {"n": f"{service}.service", "N": service, "p": service}
    values |= {"E": "/etc", "S": "/var/lib", "t": "/run"}
    return re.sub("%(.)", lambda specifier: values.get(specifier[1], specifier[0]), text)


def has_unknown_specifier(word: str) -> bool:
    """Return whether systemd rejects a word such as ``date+%F``. It accepts ``5%,`` and ``5%``."""
    return not _UNKNOWN_SPECIFIERS.isdisjoint(re.findall("%(.)", word))


def expand(words: Sequence[str], variables: Mapping[str, str], *, is_complete: bool) -> list[str]:
    """Expand variables as systemd does: ``$NAME`` is split into words, ``${NAME}`` is not.

    Unless `is_complete`, an unread file may set more variables. ``memory=${SIZE}`` then stays as
    written if SIZE is unset, so that the value is reported as unexpanded rather than as invalid.
    An unset word such as ``$KUBELET_EXTRA_ARGS`` is always dropped, which leaves the other flags
    usable.

    Raises:
        InputError: The result is too long for a command line.
    """
    length = 0

    def look_up(name: str, default: str = "") -> str:
        nonlocal length
        value = variables.get(name, "" if is_complete else default)
        length += len(value)
        require_command_length(length)
        return value

    def replace(use: re.Match[str]) -> str:
        if use[0] == "$$":
            return "$"
        return look_up(use["name"], use[0]) if use["end"] == "}" else use[0]

    arguments = []
    for word in words:
        if re.match(r"\$(?![{$])", word):  # systemd takes even "(hostname" for a name.
            arguments += split_variable(look_up(word[1:]))
        else:  # $$, ${NAME}, or the unsupported ${NAME:-default}, which stays as it is
            arguments.append(re.sub(r"\$\$|\$\{(?P<name>[^}:]*)(?P<end>[}:]?)", replace, word))
    return arguments


def find_fatal_line(text: str, *, section: str = "") -> TextFault | None:
    """Return the line at which systemd stops reading a file; see `unit_lines` for `section`.

    An open quote in ``ExecStart`` is left to `parse_commands`. The fault does not name the file.
    """
    for line in unit_lines(text, section=section):
        if problem := _fatal_problem(line):
            return TextFault(problem, line=line.number)
    return None


def _fatal_problem(line: Line) -> TextProblem | None:
    if re.search(NOT_UTF_8, line.text):
        return TextProblem.ENCODING
    if line.text.startswith("["):
        return None if line.text.endswith("]") else TextProblem.HEADER
    name, _, value = line.text.partition("=")
    name = name.rstrip(WHITE_SPACE)
    if line.section != "[Service]" or not re.fullmatch(_COMMAND_SETTING, name):
        return None
    for words in _split_commands(value):
        prefix, program = _split_prefix(words[0])
        # The prefix "-" makes systemd skip a faulty command. It skips an unclosed program too.
        if "-" in prefix or words[0].has_open_quote:
            continue
        if words[-1].has_open_quote:
            return None if name == "ExecStart" else TextProblem.QUOTE
        if any(has_unknown_specifier(word.text) for word in words):
            return TextProblem.SPECIFIER
        # systemd loads a path that a no-break space has joined with a flag, but cannot run it.
        if not re.fullmatch(_PROGRAM, program) or re.search(INVISIBLE_SPACE, program):
            return TextProblem.PROGRAM
    return None
