"""Find the programs that a container starts, with their arguments and environment.

A *launch* is one such start. A container's ``command`` can name the program, wrap it in ``tini``
or a shell script, or leave it to the image. Text that is *computed*, such as a variable from a
Secret, is known only once the container starts.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import dropwhile, islice, pairwise
from typing import Any, NamedTuple

from memqos.formats.fields import lookup
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.manifests.runtimes.shell_script import split_commands, unquote


#: The fields of a container that can give a program an option.
OPTION_FIELDS = ("env", "command", "args")
#: Stands for computed text.
COMPUTED = "${...}"
#: Matches the computed text that stands for a memory limit, such as "${limits.memory/app/1Mi}".
LIMIT_REFERENCE = re.compile(
    r"\$\{limits\.memory/(?P<container>[a-z0-9-]{0,63})/(?P<divisor>[0-9A-Za-z]{0,20})\}"
)
#: The `Launch.program` of a container that does not name one.
_ENTRYPOINT = ""
_SHELLS = ("sh", "bash", "ash", "dash")
# Each of these runs a command, which follows its options and this many other arguments.
_WRAPPERS = {
    **dict.fromkeys(("exec", "env", "nohup", "tini", "dumb-init"), 0),
    **dict.fromkeys(("timeout", "gosu", "su-exec"), 1),
}
_KEYWORDS_BEFORE_COMMAND = ("if", "then", "elif", "else", "while", "until", "do", "!", "{", "time")
# These start no other program. An init container that runs only these can still have the same
# environment as the app, as it does in many charts.
_UTILITIES = frozenset(
    """
    : [ [[ } case cat cd chmod chown cp curl date done echo esac exit false fi for grep ln ls mkdir
    mv nc nslookup printf rm sed set sleep sysctl tail tee test touch trap true ulimit umask wait
    wget
    """.split()  # noqa: SIM905 - a list would take a line for each word
)
# A hostile pod could otherwise multiply its text with references, or its environment with
# commands.
_MAX_EXPANDED_CHARACTERS = 64 * 1024
_MAX_LAUNCHES = 100
# Matches "-c" and "-exc".
_SCRIPT_FLAG = re.compile(r"-[abd-z]*c[a-z]*")
# Matches "JAVA_OPTS=-Xmx1g".
_ASSIGNMENT = re.compile(r"(\w+)=(.*)", re.DOTALL)
# Matches "$(NAME)", "${NAME}" or "$NAME" as a whole word. In "-Xmx$(SIZE)", the size is computed.
_REFERENCE = re.compile(r"(?<!\S)\$(?:\((\w+)\)|\{(\w+)\}|(\w+))(?!\S)")
# Matches each option in: -Xmx1g -XX:OnOutOfMemoryError="kill -9 %p"
_OPTION = re.compile(r"""(?:"[^"]*"|'[^']*'|\S)+""")


class Invocation(NamedTuple):
    """A container's variables as (name, value) pairs, and its command with the arguments."""

    variables: tuple[tuple[str, str], ...]
    words: tuple[str, ...]
    has_command: bool  # False if the image's entrypoint gets the words


class Word(NamedTuple):
    """An argument or an option."""

    text: str
    variable: str | None = None  # the variable that has it, or None for the command line
    is_certain: bool = True  # False if it takes a script to pass it on


class Launch(NamedTuple):
    """A start of a program."""

    program: str  # without its directory
    arguments: Sequence[Word]
    environment: Mapping[str, str]


def read_invocation(container: Mapping[str, Any]) -> Invocation:
    """Read a container's `OPTION_FIELDS`."""
    variables = []
    for item in _items(container, "env"):
        if isinstance(item, dict) and isinstance(name := item.get("name"), str):
            source = item.get("valueFrom")
            value = _value_from(source) if source else _text(item.get("value") or "")
            variables.append((name, value))
    command = _items(container, "command")
    words = map(_text, (*command, *_items(container, "args")))
    return Invocation(tuple(variables), tuple(words), has_command=bool(command))


def find_launches(invocation: Invocation, programs: Collection[str]) -> list[Launch]:
    """Return a container's launches in order. `programs` are those to look for behind wrappers."""
    variables = _Variables()
    for name, value in invocation.variables:
        variables.assign(name, value)
    words = invocation.words
    if not words or words[0].startswith("-"):
        return [variables.launch([_ENTRYPOINT, *words], {})]
    if " " in words[0]:  # This can only be a script, for an image whose entrypoint is sh -c.
        words = ("sh", "-c", *words)
    elif invocation.has_command and (launch := _direct_launch(words, variables, programs)):
        return [launch]
    launches = _launches_of_command(words, variables, programs, is_in_script=False)
    return list(islice(launches, _MAX_LAUNCHES))


def split_options(value: str, variable: str, *, is_certain: bool) -> list[Word]:
    """Split the value of a variable into options."""
    return [Word(unquote(text), variable, is_certain) for text in _OPTION.findall(value)]


def is_computed(text: str) -> bool:
    """Return whether a word can become any options, as ``$OPTS`` and Java's ``@file`` can."""
    return text.startswith(("$", "`", "{{", "@", "ENC["))


def _items(container: Mapping[str, Any], field: str) -> Sequence[object]:
    items = container.get(field)
    return items if isinstance(items, list) else ()


def _value_from(source: object) -> str:
    """Return the computed text for a variable's ``valueFrom``."""
    field = lookup(source, "resourceFieldRef")
    if not isinstance(field, dict):
        return COMPUTED
    parts = (field.get(key) or "" for key in ("resource", "containerName", "divisor"))
    reference = "${" + "/".join(str(part) for part in parts if isinstance(part, str | int)) + "}"
    return reference if LIMIT_REFERENCE.fullmatch(reference) else COMPUTED


def _text(value: object) -> str:
    return value.replace(PLACEHOLDER, COMPUTED) if isinstance(value, str) else COMPUTED


def _direct_launch(
    words: Sequence[str], variables: _Variables, programs: Collection[str]
) -> Launch | None:
    """Return the launch of one of `programs`, if no script can change its arguments on the way."""
    start = _program_index(words, programs)
    wrappers = words[:start]
    if _program_name(words[start]) not in programs or any(map(_is_entrypoint, wrappers)):
        return None
    return variables.launch(words[start:], dict(_assignments(wrappers)), is_direct=True)


def _launches_of_command(
    words: Sequence[str], variables: _Variables, programs: Collection[str], *, is_in_script: bool
) -> Iterator[Launch]:
    """Yield the launches of a command such as ``env A=b tini -- java -jar app.jar``."""
    start = _program_index(words, programs)
    program = _program_name(words[start])
    assigned = dict(_assignments(words[:start]))
    script = _script_of_shell(words[start + 1 :]) if program in _SHELLS else None
    if script is not None and not is_in_script:
        for name, value in assigned.items():
            variables.assign(name, value)
        yield from _launches_of_script(script, variables, programs)
    elif program not in _UTILITIES:
        yield variables.launch(words[start:], assigned)


def _program_index(words: Sequence[str], programs: Collection[str]) -> int:
    """Return the position of the program in a command, after any assignments and wrappers."""
    names = [_program_name(word) for word in words]
    wrapper_arguments = 0
    for index, (name, next_name) in enumerate(pairwise([*names, ""])):
        word = words[index]
        if word.startswith("-") or _ASSIGNMENT.match(word):
            continue
        # A script such as docker-entrypoint.sh usually runs its arguments.
        wraps_known_program = _is_entrypoint(word) and next_name in (*programs, *_SHELLS)
        if wrapper_arguments:
            wrapper_arguments -= 1
        elif name in _WRAPPERS:
            wrapper_arguments = _WRAPPERS[name]
        elif not wraps_known_program:
            return index
    return 0


def _is_entrypoint(path: str) -> bool:
    return "entrypoint" in _program_name(path)


def _program_name(path: str) -> str:
    return path.rpartition("/")[2]


def _script_of_shell(arguments: Sequence[str]) -> str | None:
    """Return the script in a shell's arguments, such as ``-e -c -- SCRIPT``, if there is one."""
    for index, word in enumerate(arguments):
        if _SCRIPT_FLAG.fullmatch(word):
            return next((text for text in arguments[index:] if not text.startswith("-")), None)
    return None


def _launches_of_script(
    script: str, variables: _Variables, programs: Collection[str]
) -> Iterator[Launch]:
    open_conditions = 0
    follows_test = False  # as in: [ -z "$JAVA_OPTS" ] && export JAVA_OPTS=-Xmx1g
    for command in split_commands(script):
        open_conditions += sum(word in ("if", "case") for word in command[:2])
        if command[0] in ("fi", "esac"):
            open_conditions -= 1
        is_conditional = open_conditions > 0 or follows_test
        follows_test = command[0] in ("[", "[[", "test")

        words = list(dropwhile(_KEYWORDS_BEFORE_COMMAND.__contains__, command))
        if not words:
            continue
        if words[0] == "unset":
            for name in words[1:]:
                variables.assign(name, "")
        elif words[0] == "export" or all(map(_ASSIGNMENT.match, words)):
            for name, value in _assignments(words):
                variables.assign_in_shell(name, COMPUTED if is_conditional else value)
            if words[0] == "export":
                variables.export(word.partition("=")[0] for word in words[1:])
        else:
            yield from _launches_of_command(words, variables, programs, is_in_script=True)


def _assignments(words: Iterable[str]) -> Iterator[tuple[str, str]]:
    for word in words:
        if match := _ASSIGNMENT.fullmatch(word):
            yield match[1], match[2]


class _Variables:
    """The variables of a container or its shell, as they are set one after another."""

    def __init__(self) -> None:
        self._values: dict[str, str] = {}
        self._unexported: set[str] = set()
        self._expanded_characters = 0

    def assign(self, name: str, value: str) -> None:
        self._values[name] = self._expand(value)

    def assign_in_shell(self, name: str, value: str) -> None:
        """Set a variable that programs do not get until it is exported, unless it already was."""
        if name not in self._values:
            self._unexported.add(name)
        self.assign(name, value)

    def export(self, names: Iterable[str]) -> None:
        self._unexported.difference_update(names)

    def launch(
        self, words: Sequence[str], assigned: Mapping[str, str], *, is_direct: bool = False
    ) -> Launch:
        """Return the launch of a command. `assigned` has the variables that only it gets.

        With `is_direct`, the program gets the words as kubelet has expanded them.
        """
        arguments = []
        for word in words[1:]:
            reference = _REFERENCE.fullmatch(word)
            if reference is None:
                arguments.append(Word(word))
            elif is_direct and word.startswith("$("):
                # Unlike a shell, kubelet makes exactly one argument of $(NAME).
                arguments.append(Word(self._value_of(reference), _name_in(reference)))
            else:
                value = self._value_of(reference)
                arguments += split_options(value, _name_in(reference), is_certain=False)
        environment = dict(self._values)
        for name in self._unexported:
            del environment[name]
        for name, value in assigned.items():
            environment[name] = self._expand(value)
        return Launch(_program_name(words[0]), arguments, environment)

    def _expand(self, value: str) -> str:
        return _REFERENCE.sub(self._value_of, value) if "$" in value else value

    def _value_of(self, reference: re.Match[str]) -> str:
        # The image or envFrom can set a variable that the manifest does not.
        value = self._values.get(_name_in(reference), COMPUTED)
        self._expanded_characters += len(value)
        return value if self._expanded_characters <= _MAX_EXPANDED_CHARACTERS else COMPUTED


def _name_in(reference: re.Match[str]) -> str:
    return reference[1] or reference[2] or reference[3]
