"""Put the options that a language runtime gets in the order in which it reads them.

The JVM and Node.js both read some variables and their command line, and the last option wins. If a
container starts another program, such as a script in its image, that probably starts the runtime,
and puts its own arguments and variables such as ``JAVA_OPTS`` on the command line.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.manifests.runtimes.launches import COMPUTED, Launch, Word, is_computed, split_options


# Matches "JAVA_OPTS" and "install4jAddVmParams". A finding prints the name.
_VARIABLE_NAME = re.compile(r"[\w.-]{1,63}")
_ENDINGS_OF_OPTION_VARIABLES = ("OPTS", "OPTIONS")
# Each start reads the variables again, and a hostile script can have many.
_MAX_STARTS = 5
_VERSION_OPTIONS = ("-version", "--version")


class Runtime(NamedTuple):
    """How a runtime reads its options.

    Attributes:
        name: What a message calls it.
        programs: The names of its executable.
        early_variables: The variables that it reads before its command line, in order.
        late_variables: Those that it reads afterward.
        options_with_value: The options whose value is the next argument.
        size_option: Matches an option that has a size. The group ``size`` is what follows the
            name, and the group ``heap`` matches if that is the maximum size of the heap.
        parse_size: Returns the bytes of such a size, or None if the runtime rejects its form.
        format_size: Writes a number of MiB as such a size.
        syntax: What a size must be, in words.
        too_small: The bytes with which it does not start, by `HEAP` or another option's name.
        heap_override: Matches an option that replaces the size of the heap, wherever it stands.
    """

    name: str
    programs: Sequence[str]
    early_variables: Sequence[str]
    late_variables: Sequence[str]
    options_with_value: Collection[str]
    size_option: re.Pattern[str]
    parse_size: Callable[[str], int | None]
    format_size: Callable[[int], str]
    syntax: str
    too_small: Mapping[str, range]
    heap_override: re.Pattern[str] | None = None


#: Stands for each name of the option that sets the maximum size of the heap.
HEAP = "heap"


def option_lists(
    runtime: Runtime, launches: Sequence[Launch], other_programs: Collection[str]
) -> Iterator[list[Word]]:
    """Yield the options of each start of a runtime. `other_programs` are known not to start it."""
    own = [item for item in launches if item.program in runtime.programs and _runs_code(item)]
    for launch in own[-_MAX_STARTS:]:
        yield _with_variables(runtime, launch, _leading_options(runtime, launch.arguments))
    # The earlier commands of a script prepare for the last one.
    if not own and launches and launches[-1].program not in other_programs:
        launch = launches[-1]
        passed_on = (*_passed_variables(runtime, launch), *_passed_arguments(runtime, launch))
        yield _with_variables(runtime, launch, passed_on)


def is_detached_size(runtime: Runtime, option: str, next_word: str) -> bool:
    """Return whether an option's size is in the next word, as in ``-Xmx 512m``."""
    match = runtime.size_option.fullmatch(option)
    return match is not None and not match["size"] and next_word[:1].isdigit()


def _runs_code(launch: Launch) -> bool:
    return not (launch.arguments and launch.arguments[0].text in _VERSION_OPTIONS)


def _with_variables(runtime: Runtime, launch: Launch, command_line: Iterable[Word]) -> list[Word]:
    def options_in(names: Iterable[str]) -> Iterator[Word]:
        for name in names:
            if name in launch.environment:
                yield from split_options(launch.environment[name], name, is_certain=True)

    return [
        *options_in(runtime.early_variables),
        *command_line,
        *options_in(runtime.late_variables),
    ]


def _leading_options(runtime: Runtime, arguments: Iterable[Word]) -> Iterator[Word]:
    """Yield the options before the JAR, class or script. The rest are for the application."""
    previous = ""
    for word in arguments:
        may_be_option = is_computed(word.text) and previous != "-jar"
        if word.text.startswith("-") and word.text != "--":
            yield word
        elif previous in runtime.options_with_value:
            pass
        elif is_detached_size(runtime, previous, word.text) or may_be_option:
            yield word
        else:
            return
        previous = word.text


def _passed_arguments(runtime: Runtime, launch: Launch) -> Iterator[Word]:
    """Yield the arguments that another program probably passes to the runtime."""
    leading = list(_leading_options(runtime, launch.arguments))
    yield from (word._replace(is_certain=False) for word in leading)
    # A program can also take a heap in a way of its own, as in --jvm-options=-Xmx1g.
    plain_options = {word.text for word in leading if runtime.size_option.match(word.text)}
    for word in launch.arguments:
        if word.text not in plain_options and runtime.size_option.search(word.text):
            yield Word(COMPUTED)


def _passed_variables(runtime: Runtime, launch: Launch) -> Iterator[Word]:
    """Yield the options in variables such as ``JAVA_OPTS``.

    Only the script knows their order. The variable with the smallest heap comes last, so that a
    heap counts as too large only if it is in every order.
    """
    variables = []
    for name, value in launch.environment.items():
        if name in runtime.early_variables or name in runtime.late_variables:
            continue
        # Not every variable from a Secret can be taken for options, or no heap would be known.
        has_options = value.lstrip(" \n\"'").startswith("-")
        has_options |= name.endswith(_ENDINGS_OF_OPTION_VARIABLES)
        if has_options and _VARIABLE_NAME.fullmatch(name):
            variables.append(split_options(value, name, is_certain=False))
    if len(variables) > 1:
        variables.sort(key=lambda options: -_heap_bytes(runtime, options))
    for options in variables:
        yield from options


def _heap_bytes(runtime: Runtime, options: Sequence[Word]) -> float:
    """Return the heap that options set. It is 0 if unknown, and infinite if they set none."""
    for word in reversed(options):
        match = runtime.size_option.fullmatch(word.text)
        if match and match["heap"]:
            return runtime.parse_size(match["size"]) or 0
        if is_computed(word.text):
            return 0
    return float("inf")
