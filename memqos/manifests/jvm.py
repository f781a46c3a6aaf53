"""Read how much of a container's memory limit the JVM's heap may use."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any


#: The fields of a container that can give the JVM an option.
OPTION_FIELDS = ("env", "command", "args")
# -XX:MaxRAMPercentage=89.9, but not -XX:MaxRAMPercentage=999999
_PERCENTAGE = re.compile(r"-XX:MaxRAMPercentage=([0-9]{1,3}(?:\.[0-9]*)?)(?![0-9])")
_FIXED_HEAP = ("-Xmx", "-XX:MaxHeapSize=")
# The JVM reads these variables before or after its command line. A start script puts any other
# variable, such as JAVA_OPTS, on that line.
_ORDER = {"JAVA_TOOL_OPTIONS": -2, "JDK_JAVA_OPTIONS": -1, "_JAVA_OPTIONS": 1}


def max_ram_percentage(container: Mapping[str, Any]) -> float | None:
    """Return the last ``-XX:MaxRAMPercentage``, or None without one or with a fixed heap size.

    Source: ``Arguments::parse_vm_init_args`` and ``set_heap_size`` in HotSpot.
    """
    options = []
    for field in OPTION_FIELDS:
        items = container.get(field)
        for item in items if isinstance(items, list) else ():
            name, text = (
                (item.get("name"), item.get("value")) if isinstance(item, dict) else ("", item)
            )
            if isinstance(text, str) and "-X" in text and isinstance(name, str):
                options.append((_ORDER.get(name, 0), text))
    percentage = None
    for _, text in sorted(options, key=lambda option: option[0]):
        if any(option in text for option in _FIXED_HEAP):
            return None
        if found := _PERCENTAGE.findall(text):
            percentage = float(found[-1])
    return percentage
