"""Parse systemd units and environment files.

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
from memqos.kubelet.sources.arguments import split_flags
from memqos.kubelet.sources.shell_words import MAX_COMMAND_LENGTH, split_words


_SETTING: Final = r"([A-Za-z][\w-]*)\s*=(.*)"
_VARIABLE: Final = r"\$\{?(\w+)"
_BROKEN_LINE_END: Final = r"(?m)\\[ \t]+(?=\r?$)"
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
        return all(name in self.variables for name in re.findall(_VARIABLE, " ".join(words)))

    def with_empty_variables(self) -> Unit:
        """Return the unit with each unset ``$NAME`` empty, if all of its environment is known."""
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
        environment: The text of each environment file, or None if they were not read. Variables
            that an unread file could set are not expanded.

    Returns:
        The unit, or None if it sets neither a command nor an environment.

    Raises:
        InputError: The command line is too long, or has an open quote. Without `environment`, an
            open quote in ``Environment`` is an error too, although systemd skips that assignment.
    """
    settings, invalid_lines, other_lines = _service_settings(text)
    if not any(settings.values()):
        return None
    variables = {}
    for assignments in settings["Environment"]:
        quote = "" if environment is None else _open_quote(re.sub(_ESCAPE, "", assignments))
        closed = assignments.rstrip("\\") + quote if quote else assignments
        entries = list(_split_escaped(closed, keeps_unknown=False))
        for assignment in entries[:-1] if quote else entries:
            name, _, value = assignment.partition("=")
            variables[name] = value
    for file in environment or ():
        variables.update(parse_environment(file))
    for entry in split_words(" ".join(settings["UnsetEnvironment"])):
        name, has_value, value = entry.partition("=")
        if not has_value or variables.get(name) == value:
            variables[name] = ""
    files = tuple(path.removeprefix("-") for path in settings["EnvironmentFile"])
    command = settings["ExecStart"][-1] if settings["ExecStart"] else ""
    if "docker logs " in command:  # Typhoon starts kubelet's container in ExecStartPre.
        runs = [line for line in pre_start_commands([text]) if "docker run " in line]
        command = runs[0] if len(runs) == 1 else command
    words = list(_split_escaped(command.lstrip("-+!"), keeps_unknown=True))
    is_direct = len(words) > 1 and words[0].rpartition("/")[2] == "kubelet"
    if words[1:-1] == ["-c"] and words[0].rpartition("/")[2] in ("sh", "bash"):
        words = split_words(words[-1])
    is_drop_in = _is_drop_in(text)
    is_complete = environment is not None or not (files or is_drop_in)
    arguments = _expand(words, variables, is_complete=is_complete)
    return Unit(
        tuple(arguments),
        variables,
        files,
        tuple(path for path in files if path in settings["EnvironmentFile"]),
        tuple(invalid_lines),
        tuple(other_lines),
        is_drop_in,
        is_direct,
        tuple(words),
        repeats_command=len(settings["ExecStart"]) > 1 and "Type=oneshot" not in other_lines,
    )


def parse_node_unit(text: str, environment: Sequence[str]) -> Unit | None:
    """Like `parse_unit`, but also find a `Unit.broken_line_end`."""
    line_end = re.search(_BROKEN_LINE_END, text)
    corrected = line_end and parse_unit(re.sub(_BROKEN_LINE_END, r"\\", text), environment)
    # k3s, RKE2 and k0s do not pass the backslash on.
    if not line_end or not corrected or corrected.program_name in ("k3s", "rke2", "k0s"):
        return parse_unit(text, environment)
    with suppress(InputError):  # The line can end inside quotation marks.
        unit = parse_unit(text, environment)
        if unit is None or unit.words[-1:] != ("\\",):
            return unit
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
            bare = re.split(r"(?:^|\s)#", bare)[0]
            if entry["other"] or (is_quoted and bare):
                line = entry.string.count("\n", 0, entry.start()) + 1
                raise InputError(
                    "the line is not NAME=VALUE, and shell scripts are not supported", line=line
                )
        if entry["name"] and (strict or not entry["export"]):
            escaped = (entry["double"] or "") + bare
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
    section = "[Service]"
    for number, line in _logical_lines(text):
        setting = re.fullmatch(_SETTING, line)
        if re.fullmatch(r"\[[\w -]+\]", line):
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
    """Expand variables as systemd does: ``$NAME`` is split into words, ``${NAME}`` is not."""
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


def last_file_that_sets(pattern: str, texts: Mapping[str, str]) -> str:
    """Return the last file that has a matching setting, or an empty string."""
    search = re.compile(rf"(?m)^[ \t]*(?:{pattern})[ \t]*=").search
    return next((name for name in reversed(list(texts)) if search(texts[name])), "")
