"""Read the memory sizes that a container gives to the JVM, Node.js or Go.

Each runtime has its own syntax for a size, none accepts that of Kubernetes, and each exits at its
start if it cannot read one. A variable can hold passwords beside an option, so only an option
whose value looks like a size is kept. Any other value may be a placeholder, and is not judged.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain, pairwise
from typing import Any, NamedTuple

from memqos.base.quantity import MIB
from memqos.manifests.runtimes.go_limit import (
    GO_VARIABLE,
    GoLimit,
    format_go_size,
    parse_go_size,
    read_go_limit,
)
from memqos.manifests.runtimes.jvm import INITIAL_HEAP, JVM, max_ram_percentage
from memqos.manifests.runtimes.launches import (
    Invocation,
    Launch,
    Word,
    find_launches,
    is_computed,
    read_invocation,
)
from memqos.manifests.runtimes.nodejs import NODE
from memqos.manifests.runtimes.options import HEAP, Runtime, is_detached_size, option_lists
from memqos.reporting.findings import Location


_PROGRAMS = (*JVM.programs, *NODE.programs)
# Go's variable does nothing in these either. Matches "python3.12".
_NOT_GO = re.compile(r"java|node(?:js)?|(?:python|ruby|php|perl)[0-9.]*|dotnet|nginx")
# A size with further options in one word, as in "-Xms256m -Xmx512m" or "-Xmx512m,-Xms256m".
_JOINED_OPTIONS = re.compile(r"=?[0-9]{1,19}[kmgKMG]?(?:[ ,]+-(?:X|-max)[\w:+=.-]{1,60}){1,20}")
# The size in "-Xmx512m -Dkey=secret". What follows it must not be printed.
_SIZE_BEFORE_OPTION = re.compile(r"=?[0-9]{1,19}[kmgKMG]?(?= +-)")
# Each size is stored and looked up in its file, and a hostile pod can have any number.
_MAX_SIZES = 20
# A container that has none of these in its texts states no size, and shows no JVM.
_MARK = re.compile(rf"-X|java|JAVA_|JVM_|space.size|{GO_VARIABLE}")
# Matches "900Mi", "1.5 GB", "1e+09" and "80%", and a unit that lacks its number, such as "MiB".
# The JVM can read a hexadecimal number, which is left alone.
_LIKE_SIZE = re.compile(
    r"""
    (?!0[xX]) =? \s?
    (?P<number> [+-]? [0-9.,]{1,19} (?:[eE]\+?[0-9]{1,2})? )? [ ]?
    (?P<unit> (?(number) [A-Za-z%]{0,9} | [A-Za-z]{0,3} ) ) \s?
    """,
    re.VERBOSE,
)
# Matches "900mi", "1.5 gb" and "1.5e+09", which are in lowercase.
_EVIDENT_SIZE = re.compile(
    r"(?P<number>[0-9]+(?:\.[0-9]+)?(?:e\+?[0-9]+)?) ?(?:(?P<unit>[kmgt])i?b?)?"
)
_UNIT_BYTES = {"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}
# A plain number in this range was meant as MiB, and any other as bytes.
_PLAIN_MEBIBYTES = range(100, 100_000)
# A correction outside of this range could keep the runtime from starting too.
_PLAUSIBLE_MEBIBYTES = range(4, 1 << 24)


class RuntimeSize(NamedTuple):
    """The maximum heap or the GOMEMLIMIT that takes effect, or a size that a runtime rejects.

    Attributes:
        runtime: What a message calls the runtime.
        option: The option as it is written, such as ``-Xmx2g`` or ``GOMEMLIMIT=900Mi``.
        variable: The variable that has the option among others, if any.
        is_certain: Whether the runtime gets the option without the help of a script.
        heap_bytes: The size of the heap, after any `correction`. 0 for any other size.
        requirement: If the runtime rejects the size, what it must be, in words.
        correction: The option as it was evidently meant, if the runtime rejects it.
        config_map: The name of the ConfigMap that has the option, if any.
        location: Its line in that ConfigMap, unless that was rendered.
        go_limit: The value of a GOMEMLIMIT that Go accepts. If it refers to a limit or to another
            variable, `option` is only the name.
    """

    runtime: str
    option: str
    variable: str | None = None
    is_certain: bool = True
    heap_bytes: int = 0
    requirement: str | None = None
    correction: str | None = None
    config_map: str | None = None
    location: Location | None = None
    go_limit: GoLimit | None = None

    @property
    def text(self) -> str:
        """What to look for in a manifest, where the name of a variable is apart from its value."""
        return self.option.removeprefix(f"{GO_VARIABLE}=")


class RuntimeSettings(NamedTuple):
    """What a container tells its runtime about memory; see `Container`."""

    sizes: tuple[RuntimeSize, ...] = ()
    max_ram_percentage: float | None = None


class _Option(NamedTuple):
    """An option with a size, whose `name` and `value` are such as ``-Xmx`` and ``2g``."""

    word: Word
    setting: str  # `HEAP`, or else the name
    name: str
    value: str
    size_bytes: int  # 0 if the runtime cannot parse the value


_NO_SETTINGS = RuntimeSettings()


def read_runtime_settings(container: Mapping[str, Any]) -> RuntimeSettings:
    """Read the environment and the command line of a container."""
    invocation = read_invocation(container)
    text = " ".join(chain(invocation.words, *invocation.variables))
    return _settings_of(invocation) if may_state_size(text) else _NO_SETTINGS


def may_state_size(text: str) -> bool:
    """Return whether some text has a part of an option or a variable with a size."""
    return _MARK.search(text) is not None


@lru_cache(maxsize=256)  # The replicas in a cluster's pod list are read only once.
def _settings_of(invocation: Invocation) -> RuntimeSettings:
    launches = find_launches(invocation, _PROGRAMS)
    sizes = list(_rejected_by_go(launches))
    for runtime in (JVM, NODE):
        for options in option_lists(runtime, launches, (*_PROGRAMS, "nginx")):
            found = _sizes_in(options, runtime)
            if _overrides_heap(options, runtime):  # A size that it cannot read still stops it.
                found = (size._replace(heap_bytes=0) for size in found if size.requirement)
            sizes += found
    sizes += _go_limits(launches, invocation)
    distinct_sizes = tuple(dict.fromkeys(sizes))
    return RuntimeSettings(distinct_sizes[:_MAX_SIZES], max_ram_percentage(invocation))


def _overrides_heap(words: Iterable[Word], runtime: Runtime) -> bool:
    pattern = runtime.heap_override
    return pattern is not None and any(pattern.fullmatch(word.text) for word in words)


def _sizes_in(words: Sequence[Word], runtime: Runtime) -> Iterator[RuntimeSize]:
    """Yield the sizes that a runtime rejects, and the heap that takes effect."""
    in_effect: dict[str, _Option] = {}
    for word, following in pairwise([*words, Word("")]):
        if is_computed(word.text):
            in_effect.clear()
        elif match := runtime.size_option.fullmatch(word.text):
            name, value = word.text[: match.start("size")], match["size"]
            setting = HEAP if match["heap"] else name
            in_effect.pop(setting, None)
            joined = _JOINED_OPTIONS.fullmatch(value) or _SIZE_BEFORE_OPTION.match(value)
            if word.is_certain and joined:
                option = _Option(word._replace(text=name + joined[0]), setting, name, joined[0], 0)
                yield _size(option, runtime, "in an argument of its own, without further options")
            if is_detached_size(runtime, word.text, following.text):
                yield _with_size_attached(_Option(word, setting, name, following.text, 0), runtime)
                continue
            if not _LIKE_SIZE.fullmatch(value):
                continue
            size_bytes = runtime.parse_size(value)
            option = _Option(word, setting, name, value, size_bytes or 0)
            if size_bytes is None:
                # This stops the runtime, even if a later option would override it.
                yield _with_correction(option, runtime, runtime.syntax)
            else:
                in_effect[setting] = option
    yield from _sizes_in_effect(in_effect, runtime)


def _sizes_in_effect(options: Mapping[str, _Option], runtime: Runtime) -> Iterator[RuntimeSize]:
    for option in options.values():
        too_small = runtime.too_small.get(option.setting, range(0))
        if option.size_bytes in too_small:
            minimum = runtime.format_size(too_small.stop // MIB)
            requirement = f"at least {minimum}, and a plain number means bytes"
            yield _with_correction(option, runtime, requirement)
        elif option.setting == HEAP:
            yield _size(option, runtime)._replace(heap_bytes=option.size_bytes)
            # Two variables of a script can be meant for different programs.
            initial = options.get(INITIAL_HEAP)
            is_beside = initial and (
                initial.word.variable == option.word.variable
                or (initial.word.is_certain and option.word.is_certain)
            )
            if initial and is_beside and initial.size_bytes > option.size_bytes:
                yield _size(initial, runtime, f"at most that of {option.word.text}")


def _size(option: _Option, runtime: Runtime, requirement: str | None = None) -> RuntimeSize:
    text, variable, is_certain = option.word
    return RuntimeSize(runtime.name, text, variable, is_certain, requirement=requirement)


def _with_correction(option: _Option, runtime: Runtime, requirement: str) -> RuntimeSize:
    size = _size(option, runtime, requirement)
    mebibytes = _intended_mebibytes(option.value)
    if mebibytes is None:
        return size
    return size._replace(
        correction=option.name + runtime.format_size(mebibytes),
        heap_bytes=mebibytes * MIB if option.setting == HEAP else 0,
    )


def _with_size_attached(option: _Option, runtime: Runtime) -> RuntimeSize:
    """Correct an option whose `value` is the next word, and keep that value if it is valid."""
    requirement = f"in the same word as the option, and be {runtime.syntax}"
    if not _LIKE_SIZE.fullmatch(option.value):
        return _size(option, runtime, requirement)
    for value in (option.value, f"={option.value}"):
        size_bytes = runtime.parse_size(value)
        if size_bytes and size_bytes not in runtime.too_small.get(option.setting, ()):
            return _size(option, runtime, requirement)._replace(
                correction=option.name + value,
                heap_bytes=size_bytes if option.setting == HEAP else 0,
            )
    return _with_correction(option, runtime, requirement)


def _rejected_by_go(launches: Iterable[Launch]) -> Iterator[RuntimeSize]:
    """Yield each GOMEMLIMIT that Go rejects. A manifest does not show which programs use Go."""
    for launch in launches:
        value = launch.environment.get(GO_VARIABLE)
        if not value or _NOT_GO.fullmatch(launch.program):
            continue
        if _LIKE_SIZE.fullmatch(value) and parse_go_size(value) is None:
            mebibytes = _intended_mebibytes(value)
            yield RuntimeSize(
                "Go",
                f"{GO_VARIABLE}={value}",
                requirement="a whole number of bytes, or a whole number followed by KiB, MiB, GiB "
                "or TiB",
                correction=f"{GO_VARIABLE}={format_go_size(mebibytes)}" if mebibytes else None,
            )


def _go_limits(launches: Iterable[Launch], invocation: Invocation) -> Iterator[RuntimeSize]:
    for launch in launches:
        if not _NOT_GO.fullmatch(launch.program) and (limit := read_go_limit(launch, invocation)):
            value = launch.environment[GO_VARIABLE]
            option = f"{GO_VARIABLE}={value}" if _LIKE_SIZE.fullmatch(value) else GO_VARIABLE
            yield RuntimeSize("Go", option, go_limit=limit)


def _intended_mebibytes(value: str) -> int | None:
    """Return what a rejected size such as 1.5Gi evidently means, rounded down to whole MiB."""
    match = _EVIDENT_SIZE.fullmatch(value.strip(" =\n").lower())
    if match is None:
        return None
    number = float(match["number"])
    if match["unit"]:
        mebibytes = int(number * _UNIT_BYTES[match["unit"]] / MIB)
    elif int(number) in _PLAIN_MEBIBYTES:
        mebibytes = int(number)
    else:
        mebibytes = int(number / MIB)
    return mebibytes if mebibytes in _PLAUSIBLE_MEBIBYTES else None
