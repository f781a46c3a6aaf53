"""Describe how the JVM reads its options, and how much of a memory limit its heap may use.

Source: ``Arguments::parse_vm_init_args`` and ``set_heap_size`` in HotSpot, and the java launcher.
"""

from __future__ import annotations

import re

from memqos.base._util import parse_int
from memqos.base.quantity import MIB
from memqos.manifests.runtimes.launches import Invocation
from memqos.manifests.runtimes.options import HEAP, Runtime


# -XX:MaxRAMPercentage=89.9, but not -XX:MaxRAMPercentage=999999
_PERCENTAGE = re.compile(r"-XX:MaxRAMPercentage=([0-9]{1,3}(?:\.[0-9]*)?)(?![0-9])")
_FIXED_HEAP = ("-Xmx", "-XX:MaxHeapSize=")
_FIXED_MEMORY = "-XX:MaxRAM="  # A percentage is then a share of this size, and not of the limit.
_DEFAULT_PERCENTAGE = 25.0
# Matches "JAVA_OPTS", "ES_JAVA_OPTS", "JAVA_TOOL_OPTIONS" and "JVM_ARGS", but not "JAVA_HOME".
_OPTIONS_VARIABLE = re.compile(r"(?:JAVA|JVM)_(?:TOOL_)?(?:OPT|ARGS)")
# Matches "/usr/bin/java" and "exec java -jar app.jar", but not "--language=java".
_LAUNCHER = re.compile(r"(?:^|/|(?:exec|&&|;) )java(?:$|\s)", re.MULTILINE)
#: The option for the size with which the heap starts.
INITIAL_HEAP = "-Xms"
# Matches "512m" and "2G".
_SIZE = re.compile(r"([0-9]{1,20})([kmgtKMGT]?)")
_UNITS = ("", "k", "m", "g", "t")


def _parse_size(text: str) -> int | None:
    match = _SIZE.fullmatch(text)
    if match is None:
        return None
    size = parse_int(match[1]) << 10 * _UNITS.index(match[2].lower())
    return size if size < 2**64 else None


def _format_size(mebibytes: int) -> str:
    return f"{mebibytes}m" if mebibytes % 1024 else f"{mebibytes // 1024}g"


JVM = Runtime(
    name="the JVM",
    programs=("java",),
    early_variables=("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"),
    late_variables=("_JAVA_OPTIONS",),
    options_with_value=(
        *("-cp", "-classpath", "--class-path", "-p", "--module-path", "--upgrade-module-path"),
        *("--add-exports", "--add-modules", "--add-opens", "--add-reads", "--patch-module"),
    ),
    size_option=re.compile(
        rf"(?:(?P<heap>{'|'.join(_FIXED_HEAP)})|{INITIAL_HEAP}|-Xmn|-Xss"
        r"|-XX:(?:InitialHeap|MaxDirectMemory|MaxMetaspace)Size=)(?P<size>.*)"
    ),
    parse_size=_parse_size,
    format_size=_format_size,
    syntax="a whole number of bytes, or a whole number followed by k, m or g",
    too_small={HEAP: range(2 * MIB), INITIAL_HEAP: range(1, MIB)},
)


def max_ram_percentage(invocation: Invocation) -> float | None:
    """Return the last ``-XX:MaxRAMPercentage``, or else its default if there are signs of a JVM.

    Return None without a JVM, or with a fixed heap size. This only chooses the advice for a kill,
    so an option counts wherever the container has it.
    """
    variables = dict(invocation.variables)
    early = [variables.pop(name, "") for name in JVM.early_variables]
    late = [variables.pop(name, "") for name in JVM.late_variables]
    text = " ".join((*early, *variables.values(), *invocation.words, *late))
    if any(option in text for option in (*_FIXED_HEAP, _FIXED_MEMORY)):
        return None
    if percentages := _PERCENTAGE.findall(text):
        return float(percentages[-1])
    has_variable = any(_OPTIONS_VARIABLE.search(name) for name, _ in invocation.variables)
    is_jvm = has_variable or "-XX:" in text or any(map(_LAUNCHER.search, invocation.words))
    return _DEFAULT_PERCENTAGE if is_jvm else None
