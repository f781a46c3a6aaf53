"""Compare a command's result with that of its counterpart in library_calls.py."""

import io
import json
import re
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest.mock import patch

from memqos.errors import MemqosError
from tests.support import library_calls
from tests.support.program import CommandResult, memqos


#: These print reference text, collect data or run as daemons.
WITHOUT_VERDICT = {
    "completion",
    "explain",
    "help",
    "record-boot",
    "schema",
    "serve-metrics",
    "snapshot",
    "version",
    "watch-oom",
}
DISPLAY_OPTIONS = {"o", "v", "metrics", "plot"}


def call_library(arguments: list[str], stdin: bytes) -> library_calls.Expected:
    """Call the counterpart of a command, with its options as keyword arguments."""
    paths = []
    options: dict[str, str | bool] = {}
    name = None
    for word in arguments[1:]:
        if word.startswith("-") and word != "-":
            option, has_value, value = word.replace("--filename", "-f").partition("=")
            key = option.lstrip("-").replace("-", "_")
            assert key not in options, f"{option} is repeated"
            options[key] = value if has_value else True
            name = None if has_value else key
        elif name is None:
            paths.append(word)
        else:
            options[name] = word
            name = None
    options = {name: value for name, value in options.items() if name not in DISPLAY_OPTIONS}
    with patch("sys.stdin", io.TextIOWrapper(io.BytesIO(stdin))):
        return library_calls.COMMANDS[arguments[0]](*paths, **options)


def assert_contains(actual: Any, expected: Any, path: str = "$") -> None:
    """Compare JSON values, ignoring extra keys. Expected keys may be in snake case."""
    if isinstance(expected, dict):
        for name, value in expected.items():
            key = name if name in actual else re.sub(r"_(.)", lambda match: match[1].upper(), name)
            assert_contains(actual[key], value, f"{path}.{key}")
    elif isinstance(expected, list | tuple):
        assert len(actual) == len(expected), path
        for index, value in enumerate(expected):
            assert_contains(actual[index], value, f"{path}[{index}]")
    else:
        assert actual == expected, path


def compare(arguments: list[str], stdin: bytes = b"") -> CommandResult:
    """Assert that the library agrees with a command, and return the command's result."""
    if arguments[0] in WITHOUT_VERDICT or "--list" in arguments:
        return memqos(*arguments)
    problem = ""
    try:
        passed, fields = call_library(arguments, stdin)
    except MemqosError as error:
        problem = str(error).partition(";")[0]  # the fix can name an option
        passed, fields = None, {}
    result = memqos(*arguments, "-o", "json", stdin=stdin)
    assert "".join(problem.split()) in "".join(result.err.split())
    assert result.code == {True: 0, False: 1, None: 3}[passed], (arguments, result.err)
    assert_contains(json.loads(result.out or "{}"), fields)
    return result


def run_and_compare(*arguments: str | Path, stdin: bytes = b"") -> CommandResult:
    """Run a command like `memqos`, after checking that the library agrees with it."""
    words = list(map(str, arguments))
    if words[0] not in WITHOUT_VERDICT:
        dry_run = [word for word in words if word != "--write"]
        result = compare(dry_run, stdin)
        if dry_run == words and ("-o", "json") in pairwise(words):
            return result
    return memqos(*words, stdin=stdin)
