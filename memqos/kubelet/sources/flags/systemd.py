"""Work out a service's command line from its systemd unit and its environment files.

A node's files are read as leniently as systemd reads them, to predict what kubelet will get.

Source: systemd.syntax(7), systemd.service(5) and systemd.exec(5).
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from memqos.base._util import parse_int
from memqos.errors import InputError
from memqos.kubelet.sources.flags.arguments import split_flags
from memqos.kubelet.sources.flags.shell_words import MAX_COMMAND_LENGTH, split_words


#: "ExecStart=/bin/true"
_SETTING: Final = r"([A-Za-z][\w-]*)\s*=(.*)"
#: "$ARGS" or "${ARGS}"
_VARIABLE: Final = r"\$\{?(\w+)"
#: A backslash that does not continue its line, because spaces or tabs follow it.
_BROKEN_LINE_END: Final = r"(?m)\\[ \t]+(?=\r?$)"
#: A C escape, such as \s, \x20, \u00e9 or \101. Both \q and \x00 are unknown. It also matches a
#: NUL character, which `_split_escaped` could otherwise confuse with its own placeholder.
_ESCAPE: Final = r"""(?x)
    \\ (?:
        (?P<letter>[abfnrstv\\"'])
      | (?P<hex> x(?!00)[0-9a-fA-F]{2} | u(?!0000)[0-9a-fA-F]{4}
               | U(?!0{8})00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4} )
      | (?P<octal>(?!000)[0-3][0-7]{2})
      | (?P<unknown>.?)
    ) | \0
"""
_ESCAPED_LETTERS: Final = dict(zip("abfnrstv", "\a\b\f\n\r \t\v"))
#: An assignment such as "export A=1" or "B='2'", a comment, or any other line. A value has an
#: optional part in double or single quotes, which can span lines, and then a bare part.
_ENVIRONMENT_ENTRY: Final = r"""(?x)
    [ \t]* (?:
        (?P<export>export[ ]+)? (?P<name>\w+) [ \t]* = [ \t]*
        (?: "(?P<double>(?:[^"\\]|\\[\s\S])*)"? | '(?P<single>[^']*)'? )?
        (?P<bare>(?:[^\\\n]|\\[\s\S])*)
      | [#;].*
      | (?P<other>.*)
    ) \n?
"""


class Unit(NamedTuple):
    """The settings of a service that determine its command line.

    Attributes:
        arguments: The last ``ExecStart`` with variables expanded; empty if there is none.
        variables: The environment of the service.
        environment_files: The paths in ``EnvironmentFile``.
        required_files: Those of them without the prefix ``-``.
        invalid_lines: The numbers of the lines that are not unit syntax. systemd skips them.
        other_lines: The lines that set neither the command nor the environment.
        is_drop_in: Whether the text is a drop-in without its main unit.
        is_direct: Whether ``ExecStart`` passes arguments to kubelet without a shell or a wrapper.
        words: The last ``ExecStart`` before its variables are expanded.
        repeats_command: Whether an earlier ``ExecStart`` was not cleared, which systemd rejects.
        broken_line_end: A backslash and the white space after it, if they end kubelet's command.
            The other attributes then describe the corrected unit, which a repair needs.
    """

    arguments: tuple[str, ...]
    variables: Mapping[str, str]
    environment_files: tuple[str, ...]
    required_files: tuple[str, ...]
    invalid_lines: tuple[int, ...]
    other_lines: tuple[str, ...]
    is_drop_in: bool
    is_direct: bool
    words: tuple[str, ...]
    repeats_command: bool
    broken_line_end: str = ""

    def can_expand(self, words: Iterable[str]) -> bool:
        """Return whether the unit sets every variable that the words use."""
        return not self.unset_variables(words)

    def unset_variables(self, words: Iterable[str]) -> set[str]:
        """Return the variables that the words use, and that the unit does not set."""
        return set(re.findall(_VARIABLE, " ".join(words))).difference(self.variables)

    def with_empty_variables(self) -> Unit:
        """Return the unit with each unset ``$NAME`` that is a whole word set to an empty value.

        Call this only if the unit's whole environment was read. Such a word then adds no flags,
        and `can_expand` accepts it. ``${NAME}``, as in ``memory=${SIZE}``, still counts as unset.
        """
        names = (word[1:] for word in self.words if re.fullmatch(r"\$\w+", word))
        return self._replace(variables={**dict.fromkeys(names, ""), **self.variables})

    def changes_environment(self, command: str) -> bool:
        """Return whether a command in ``ExecStartPre`` may change the variables."""
        return any(name in command for name in ("set-environment", *self.environment_files))

    @property
    def substitutes_command(self) -> bool:
        """Whether a shell inserts the output of another command, which can be any flags."""
        return not self.is_direct and any("$(" in word or "`" in word for word in self.words)

    @property
    def program_name(self) -> str:
        """The program in ``ExecStart`` without its directory; empty if there is none."""
        return self.arguments[0].rpartition("/")[2] if self.arguments else ""

    @property
    def text(self) -> str:
        """The command line, quoted for a shell."""
        return shlex.join(self.arguments)

    @property
    def active_text(self) -> str:
        """The unit without its comments, unused variables, and what later lines override."""
        # A wrapper can use any variable. kubelet takes no flags from its environment.
        used = set(re.findall(_VARIABLE, "\n".join(self.other_lines)))
        variables = {
            name: value
            for name, value in self.variables.items()
            if name in used or not self.is_direct
        }
        return "\n".join([self.text, format_environment(variables), *self.other_lines])


def parse_unit(text: str, environment: Iterable[str] | None = None) -> Unit | None:
    """Parse a unit followed by its drop-ins, as ``systemctl cat`` prints them.

    Args:
        text: The unit.
        environment: The text of each environment file, or None if they were not read. An unset
            ``${NAME}`` stays as written if an unread file could set it.

    Returns:
        The unit, or None if it sets neither a command nor an environment.

    Raises:
        InputError: The command line is too long, or has an open quote. Without `environment`, an
            open quote in ``Environment`` is an error too, although systemd skips that assignment.
    """
    settings, invalid_lines, other_lines = _service_settings(text)
    if not any(settings.values()):
        return None
    variables = _service_variables(settings, environment)
    files = tuple(path.removeprefix("-") for path in settings["EnvironmentFile"])
    words = _command_words(settings["ExecStart"], text)
    is_direct = len(words) > 1 and words[0].rpartition("/")[2] == "kubelet"
    words = _without_shell(words)
    is_drop_in = _is_drop_in(text)
    knows_all_variables = environment is not None or not (files or is_drop_in)
    return Unit(
        arguments=tuple(_expand(words, variables, is_complete=knows_all_variables)),
        variables=variables,
        environment_files=files,
        required_files=tuple(path for path in files if path in settings["EnvironmentFile"]),
        invalid_lines=tuple(invalid_lines),
        other_lines=tuple(other_lines),
        is_drop_in=is_drop_in,
        is_direct=is_direct,
        words=tuple(words),
        repeats_command=len(settings["ExecStart"]) > 1 and "Type=oneshot" not in other_lines,
    )


def _service_variables(
    settings: Mapping[str, list[str]], environment: Iterable[str] | None
) -> dict[str, str]:
    """Apply ``Environment``, then the environment files, and then ``UnsetEnvironment``."""
    variables = {}
    for line in settings["Environment"]:
        for assignment in _split_assignments(line, allows_open_quote=environment is not None):
            name, _, value = assignment.partition("=")
            variables[name] = value
    for file in environment or ():
        variables.update(parse_environment(file))
    for entry in split_words(" ".join(settings["UnsetEnvironment"])):
        name, has_value, value = entry.partition("=")
        if not has_value or variables.get(name) == value:
            variables[name] = ""
    return variables


def _split_assignments(line: str, *, allows_open_quote: bool) -> list[str]:
    if allows_open_quote and (quote := _open_quote(re.sub(_ESCAPE, "", line))):
        # Of 'A=1 "B=2 C=3', systemd keeps only A=1. Close the last word in order to drop it.
        closed = line.rstrip("\\") + quote
        return list(_split_escaped(closed, keeps_unknown=False))[:-1]
    return list(_split_escaped(line, keeps_unknown=False))


def _command_words(exec_starts: Sequence[str], unit_text: str) -> list[str]:
    """Split the command that starts the service, without systemd's prefixes such as ``-``."""
    command = exec_starts[-1] if exec_starts else ""
    if "docker logs " in command:  # Typhoon starts kubelet's container in ExecStartPre.
        runs = [line for line in pre_start_commands([unit_text]) if "docker run " in line]
        if len(runs) == 1:
            command = runs[0]
    return list(_split_escaped(command.lstrip("-+!"), keeps_unknown=True))


def _without_shell(words: list[str]) -> list[str]:
    """Return the words of the script in ``sh -c SCRIPT``, and any other command unchanged."""
    if words[1:-1] == ["-c"] and words[0].rpartition("/")[2] in ("sh", "bash"):
        return split_words(words[-1])
    return words


def parse_node_unit(text: str, environment: Sequence[str]) -> Unit | None:
    """Like `parse_unit`, but also find a `Unit.broken_line_end`.

    If white space follows a backslash, systemd ends the command there, and kubelet gets the
    backslash as its last argument. In that case, return the unit without the white space.
    """
    line_end = re.search(_BROKEN_LINE_END, text)
    if line_end is None:
        return parse_unit(text, environment)
    corrected = parse_unit(re.sub(_BROKEN_LINE_END, r"\\", text), environment)
    # k3s, RKE2 and k0s do not pass the backslash on.
    if corrected is None or corrected.program_name in ("k3s", "rke2", "k0s"):
        return parse_unit(text, environment)
    with suppress(InputError):  # The command can break off inside quotation marks.
        as_written = parse_unit(text, environment)
        if as_written is None or as_written.words[-1:] != ("\\",):
            return as_written  # The broken line is not part of the command.
    return corrected._replace(broken_line_end=line_end[0])


def parse_environment(text: str, *, strict: bool = False) -> dict[str, str]:
    """Parse ``NAME=VALUE`` lines. The last assignment to a name wins.

    Args:
        text: The environment file. An open quote ends where the file does.
        strict: Reject lines that are not assignments, and accept ``export``. Use this for a
            file that could be a shell script.

    Raises:
        InputError: `strict` is set and a line is not a plain assignment.
    """
    variables = {}
    for entry in re.finditer(_ENVIRONMENT_ENTRY, text.replace("\r\n", "\n")):
        bare = (entry["bare"] or "").strip()
        is_quoted = entry["double"] is not None or entry["single"] is not None
        if strict:
            if entry.end() in (entry.end("double"), entry.end("single")):
                raise InputError("a quoted value has no closing quotation mark")
            bare = re.split(r"(?:^|\s)#", bare)[0]  # A shell allows a comment after the value.
            if entry["other"] or (is_quoted and bare):
                line = entry.string.count("\n", 0, entry.start()) + 1
                raise InputError(
                    "the line is not NAME=VALUE, and shell scripts are not supported", line=line
                )
        if entry["name"] and (strict or not entry["export"]):
            escaped = (entry["double"] or "") + bare
            # A backslash joins two lines, or makes one of " \ $ ` literal.
            unescaped = re.sub(r'\\(?:\n|(["\\$`]))', r"\1", escaped)
            variables[entry["name"]] = (entry["single"] or "") + unescaped
    return variables


def format_environment(variables: Mapping[str, str]) -> str:
    """Return a ``NAME=VALUE`` line for each variable."""
    return "\n".join(f"{name}={shlex.quote(value)}" for name, value in variables.items())


def split_flag_file(text: str) -> dict[str, list[str]]:
    """Return the flags in an environment file, or in a file with one flag per line."""
    lines = [line for line in text.splitlines() if line.lstrip().startswith("-")]
    return split_flags(" ".join(parse_environment(text).values() or lines))


def _open_quote(text: str) -> str:
    """Return the quotation mark that the text does not close, or an empty string."""
    # Delete closed strings, escapes and all other text. Of "c 'd e", only the ' remains.
    return re.sub(r"""(?s)'[^']*'|"(?:[^"\\]|\\.)*"|\\.|(['"]).*|.""", r"\1", text)


def _split_escaped(text: str, *, keeps_unknown: bool) -> Iterator[str]:
    """Split a setting into words, and replace C escapes, also inside quotes.

    ``ExecStart`` keeps an unknown escape. ``Environment`` drops its word and the rest of the line.
    """
    escapes = re.finditer(_ESCAPE, text)
    # NUL stands in for each escape, so that an escaped space or quote does not end its word.
    for masked in split_words(re.sub(_ESCAPE, "\0", text)):
        start, *pieces = masked.split("\0")
        pairs = list(zip(pieces, escapes))
        if not keeps_unknown and any(escape["unknown"] is not None for _, escape in pairs):
            return
        yield start + "".join(_unescape(escape) + piece for piece, escape in pairs)


def _unescape(escape: re.Match[str]) -> str:
    if escape["letter"]:
        return _ESCAPED_LETTERS.get(escape["letter"], escape["letter"])
    if escape["hex"]:
        return chr(parse_int(escape["hex"][1:], 16))
    return chr(parse_int(escape["octal"], 8)) if escape["octal"] else escape[0]


def _is_drop_in(text: str) -> bool:
    """Return whether the first ``ExecStart`` is empty, which resets another file's command."""
    for _number, line in _logical_lines(text):
        name, _, value = line.partition("=")
        if name.strip() == "ExecStart":
            return not value
    return False


def pre_start_commands(drop_ins: Iterable[str]) -> list[str]:
    """Return the ``ExecStartPre`` commands that remain after these files are applied in order."""
    # A section does not continue into the next file.
    text = "".join(f"[Unit]\n{drop_in}\n" for drop_in in drop_ins)
    return _service_settings(text, ["ExecStartPre"])[0]["ExecStartPre"]


def _service_settings(
    text: str,
    names: Iterable[str] = ("ExecStart", "Environment", "EnvironmentFile", "UnsetEnvironment"),
) -> tuple[dict[str, list[str]], list[int], list[str]]:
    """Return the values of the named settings, `Unit.invalid_lines` and `Unit.other_lines`."""
    settings: dict[str, list[str]] = {name: [] for name in names}
    invalid_lines = []
    other_lines = []
    section = "[Service]"  # A user can pass settings that were copied without their header.
    for number, line in _logical_lines(text):
        setting = re.fullmatch(_SETTING, line)
        if re.fullmatch(r"\[[\w -]+\]", line):  # "[Service]"
            section = line
        elif setting is None:
            invalid_lines.append(number)
            other_lines.append(line)
        elif section == "[Service]" and setting[1] in settings:
            if value := setting[2].strip():
                settings[setting[1]].append(value.replace("%%", "%"))
            else:
                settings[setting[1]].clear()
        else:
            other_lines.append(line)
    return settings, invalid_lines, other_lines


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Join continued lines. A comment is skipped even in the middle of a continuation."""
    pieces: list[str] = []
    for number, raw_line in enumerate([*text.split("\n"), ""], start=1):
        line = raw_line.strip()
        if line.startswith(("#", ";")):
            continue
        is_continued = raw_line.endswith(("\\", "\\\r"))
        pieces.append(line[:-1] if is_continued else line)
        if not is_continued:
            if joined := " ".join(pieces).strip():
                yield number, joined
            pieces = []


def _expand(words: Sequence[str], variables: Mapping[str, str], *, is_complete: bool) -> list[str]:
    """Expand variables as systemd does: ``$NAME`` is split into words, ``${NAME}`` is not.

    Unless `is_complete`, an unread file may set more variables. ``memory=${SIZE}`` then stays as
    written if SIZE is unset, so that the value is reported as unexpanded rather than as invalid.
    An unset word such as ``$KUBELET_EXTRA_ARGS`` is always dropped, which leaves the other flags
    usable.
    """
    length = 0

    def look_up(name: str, default: str = "") -> str:
        nonlocal length
        value = variables.get(name, "" if is_complete else default)
        length += len(value)
        if length > MAX_COMMAND_LENGTH:
            raise InputError(f"the command line exceeds {MAX_COMMAND_LENGTH} characters")
        return value

    arguments = []
    for word in words:
        if re.fullmatch(r"\$\w+", word):
            text = look_up(word[1:])
            arguments += split_words(text + _open_quote(text))
        else:
            arguments.append(re.sub(r"\$\{(\w+)\}", lambda use: look_up(use[1], use[0]), word))
    return arguments


def last_file_that_sets(name_pattern: str, texts: Mapping[str, str]) -> str:
    """Return the last file with a ``NAME=`` line whose name matches, or an empty string."""
    assignment = re.compile(rf"(?m)^[ \t]*(?:{name_pattern})[ \t]*=")
    return next((file for file in reversed(list(texts)) if assignment.search(texts[file])), "")
