"""Find the versions of one chart in the ``index.yaml`` of a chart repository.

An index can send Helm to any other server for the chart itself. Helm therefore never downloads
with the real index. It gets a small one from `index_with`, which has only a link that was checked.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import list_at, lookup, text_at
from memqos.repository.downloads.results import DownloadError, DownloadProblem


#: The name of the only chart in the result of `index_with`.
ONLY_CHART = "chart"
# Parsed YAML takes about ten times its size in memory.
_MAX_PARSED_BYTES = 16 * 1024 * 1024
# Captures the indentation of the first chart in "entries:\n  redis:\n".
_FIRST_CHART = rb"(?m)^entries: *\r?\n( {1,8})[^\s#]"


def read_links(index: bytes, name: str) -> dict[str, str]:
    """Return the link to each version of a chart. Helm uses only the first of the ``urls``.

    Raises:
        DownloadError: The index is invalid, or too large.
    """
    links: dict[str, str] = {}
    for entry in _entries_of(index, name):
        if urls := list_at(entry, "urls"):
            links.setdefault(text_at(entry, "version"), str(urls[0]))
    return links


def index_with(links: Mapping[str, str]) -> str:
    """Return an index that has these versions and links."""
    entries = [
        {"name": ONLY_CHART, "version": version, "urls": [link]} for version, link in links.items()
    ]
    return json.dumps({"apiVersion": "v1", "entries": {ONLY_CHART: entries}})


def _entries_of(index: bytes, name: str) -> list[object]:
    """Parse only the lines of one chart if possible, because an index can have millions."""
    if first_chart := re.search(_FIRST_CHART, index):
        with suppress(InputError):  # The lines can have an alias for an anchor elsewhere.
            return list_at(_parse(_lines_of(name, index, first_chart)), name)
    try:
        return list_at(lookup(_parse(index), "entries"), name)
    except InputError:  # Its message could quote the response.
        raise DownloadError(
            DownloadProblem.OTHER, "memqos cannot parse the repository's index"
        ) from None


def _lines_of(name: str, index: bytes, first_chart: re.Match[bytes]) -> bytes:
    """Return the lines from the key of a chart to the next key that is not indented further."""
    indentation = first_chart[1]
    key = rb"""(?m)^%b["']?%b["']?:\s""" % (
        indentation,
        re.escape(name.encode("utf-8", "replace")),
    )
    start = re.compile(key).search(index, first_chart.start())
    if start is None:
        return b""
    end = re.compile(rb"(?m)^ {0,%d}[^\s#-]" % len(indentation)).search(index, start.end())
    return index[start.start() : end.start() if end else None]


def _parse(content: bytes) -> object:
    if len(content) > _MAX_PARSED_BYTES:
        message = f"the index has more than {_MAX_PARSED_BYTES >> 20} MiB to parse"
        raise DownloadError(DownloadProblem.TOO_LARGE, message)
    documents = parse_documents(content, "index", raw_keys=("version",), allow_repeated_keys=True)
    return documents[0].data if documents else None
