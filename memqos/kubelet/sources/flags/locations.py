"""Find the line that sets a flag, so that a finding can point to it.

Flags come from units, environment files and YAML lists, and `Flags` keeps no positions. This
module therefore searches the text. `texts` is always the content of each file by its name, in
order of increasing precedence, so the last match is the one in effect.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from memqos.kubelet.sources.flags.conversion import FLAGS, Flags
from memqos.reporting.findings import Location


#: Each use of these flags adds to the earlier ones. If two files have --reserved-memory, writing
#: the whole new value into one of them would repeat a NUMA node, on which kubelet exits.
_ADDITIVE_FLAGS = ("reserved-memory", "enforce-node-allocatable", "feature-gates")


class _Line(NamedTuple):
    file: str
    number: int
    text: str


def locate_flags(flags: Flags, texts: Mapping[str, str]) -> dict[str, Location]:
    """Return the line of each flag, by the KubeletConfiguration field that it sets.

    A flag is left out if the files lack it, give it another value, or each have a part of it.
    """
    locations = {}
    for name, spec in FLAGS.items():
        if not flags.get(name):
            continue
        if name in _ADDITIVE_FLAGS:
            files = {locate_flag(name, value, texts)[0] for value in flags[name]}
            if len(files) > 1:
                continue
        value = _searchable_part(flags[name][-1])
        file, number = locate_flag(name, value, texts)
        if number is None:
            continue
        line = texts[file].split("\n")[number - 1]
        if name in line.replace("_", "-") and _has_value_or_variable(line, value):
            locations[spec.field] = Location(file, number)
    return locations


def find_repeated_flags(flags: Flags, texts: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the files of each flag that is in several of them, by the field that it sets."""
    repeated = {}
    for name, spec in FLAGS.items():
        # A flag can also appear in a line that systemd overrides. It therefore counts only if
        # kubelet gets it more than once, and only in the lines that have one of those values.
        values = [_searchable_part(value) for value in flags.get(name, ())]
        if len(values) < 2:
            continue
        files = dict.fromkeys(
            line.file
            for line in _lines_with_flag(name, _lines_without_comments(texts))
            if any(_has_value_or_variable(line.text, value) for value in values)
        )
        if len(files) > 1:
            repeated[spec.field] = list(files)
    return repeated


def _searchable_part(value: str) -> str:
    # Go escapes "<" in JSON, such as Rancher's. Of memory.available<1Gi, search for 1Gi.
    return value.rpartition("<")[2]


def _has_value_or_variable(line: str, value: str) -> bool:
    return value in line or "$" in line


def locate_flag(name: str, text: str, texts: Mapping[str, str]) -> tuple[str, int | None]:
    """Return the file and the number of the line that has a flag and a text, such as its value.

    If no line has both, one with the text is preferred to one with the flag. Either can be empty.
    Without any match, return the first file, or "" if there is none, and no line.
    """
    lines = _lines_without_comments(texts)
    with_flag = _lines_with_flag(name, lines) if name else []
    with_text = [line for line in lines if text and text in line.text]
    with_both = [line for line in with_flag if text in line.text]
    if matches := with_both or with_text or with_flag:
        return matches[-1].file, matches[-1].number
    return next(iter(texts), ""), None


def _lines_with_flag(name: str, lines: list[_Line]) -> list[_Line]:
    # --max-pods or --max_pods, or max-pods= in a list such as kubelet-arg, which has no dashes
    spelling = "[-_]".join(map(re.escape, name.split("-")))
    flag = re.compile(rf"--{spelling}(?![\w-])|(?<![\w-]){spelling}=")
    return [line for line in lines if flag.search(line.text)]


def _lines_without_comments(texts: Mapping[str, str]) -> list[_Line]:
    return [
        _Line(file, number, line)
        for file, content in texts.items()
        for number, line in enumerate(content.split("\n"), start=1)
        if not line.lstrip().startswith(("#", ";"))
    ]
