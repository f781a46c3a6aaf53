"""Parse the sizes in ``/proc/meminfo`` and ``/proc/PID/smaps``."""

from __future__ import annotations

import re

from memqos.base._util import parse_int


#: The page size that is assumed if the node's is unknown.
DEFAULT_PAGE_SIZE = 4096


def meminfo_bytes(text: str, name: str) -> int | None:
    """Return a ``/proc/meminfo`` value such as MemAvailable in bytes, or None if absent."""
    # `MemAvailable:    1024 kB`
    match = re.search(rf"^{re.escape(name)}:\s+([0-9]{{1,15}}) kB$", text, re.MULTILINE)
    return None if match is None else parse_int(match[1]) * 1024
