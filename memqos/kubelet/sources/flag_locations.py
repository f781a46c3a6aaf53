"""Find the line that sets a flag."""

from __future__ import annotations

import re
from collections.abc import Mapping

from memqos.kubelet.sources.flags import FLAGS, Flags
from memqos.reporting.findings import Location


def locate_flags(flags: Flags, texts: Mapping[str, str]) -> dict[str, Location]:
    """Return the line of each flag by its field, unless the files have another value or none."""
    locations = {}
    for name in filter(flags.get, FLAGS):
        value = flags[name][-1].rpartition("<")[2]  # Go escapes "<" in JSON, such as Rancher's.
        file, line = locate_flag(name, value, texts)
        text = texts[file].split("\n")[line - 1] if line else ""
        if name in text.replace("_", "-") and (value in text or "$" in text):
            locations[FLAGS[name][0]] = Location(file, line)
    return locations


def locate_flag(name: str, text: str, texts: Mapping[str, str]) -> tuple[str, int | None]:
    """Return the last line with both a flag and the rejected text, or else with one of them."""
    lines = [
        (file, number, line)
        for file, content in texts.items()
        for number, line in enumerate(content.split("\n"), start=1)
        if not line.lstrip().startswith(("#", ";"))
    ]
    # A list such as kubelet-arg has no dashes.
    spelling = "[-_]".join(map(re.escape, name.split("-")))
    flag = re.compile(rf"--{spelling}(?![\w-])|(?<![\w-]){spelling}=")
    with_text = [item for item in lines if text and text in item[2]]
    with_flag = [item for item in lines if name and flag.search(item[2])]
    found = [item for item in with_flag if text in item[2]] or with_text or with_flag
    return found[-1][:2] if found else (next(iter(texts), ""), None)
