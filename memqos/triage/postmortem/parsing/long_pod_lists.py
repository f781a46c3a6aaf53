"""Drop the pods that cannot affect the analysis of kills, while a large list is read.

explain-oom takes the pods of a whole cluster in place of a log. Most are *quiet*: their status
records nothing. Such a pod matters only as a replica of a victim, or as the first on its node.
"""

from __future__ import annotations

import json
import re
import zlib
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Any

from memqos.formats.json_stream import JSONStream
from memqos.triage.postmortem.parsing import api_objects


# The text before the first item, as kubectl or the API server prints it.
_LIST_START = re.compile(
    r'\s*\{\s*(?:"apiVersion": ?"v1"|"kind": ?"PodList",[^[]{0,999}?),\s*"items": ?\['
)
# A shorter list is not worth the time, and is kept whole.
_MIN_LIST_LENGTH = 1 << 16


def without_quiet_pods(pieces: Iterable[str]) -> Iterator[str]:
    """Yield the pieces of an input. If it starts with a long list in JSON, reduce that list.

    Raises:
        InputError: The list is truncated or invalid.
    """
    pieces = iter(pieces)
    first_piece = next(pieces, "")
    start = _LIST_START.match(first_piece)
    if start and len(first_piece) >= _MIN_LIST_LENGTH:
        stream = JSONStream("", chain([first_piece[start.end() :]], pieces))
        items = _needed_items(item.data for item in stream.items())
        rest = "".join(chain([stream.take()], pieces))
        yield start[0] + ",".join(items) + rest
    else:
        yield from chain([first_piece], pieces)


def _needed_items(items: Iterable[Any]) -> list[str]:
    """Return the JSON of the items to keep, in their order."""
    kept: dict[int, str] = {}
    # A victim can follow its replicas, so these are put aside.
    quiet_by_workload: dict[str | None, dict[int, bytes]] = defaultdict(dict)
    workloads_of_victims: set[str] = set()
    seen_places: set[Hashable] = set()
    for index, item in enumerate(items):
        text = json.dumps(item, separators=(",", ":"))
        if not isinstance(item, dict):
            kept[index] = text
        elif not _is_quiet(item):
            kept[index] = text
            workloads_of_victims |= api_objects.workloads_of(api_objects.records_in([item]))
        elif (place := _place(item)) not in seen_places:
            kept[index] = text
            seen_places.add(place)
        else:
            compressed = zlib.compress(text.encode(), zlib.Z_BEST_SPEED)
            quiet_by_workload[api_objects.workload_of_pod(item)][index] = compressed
    for workload in workloads_of_victims:
        for index, compressed in quiet_by_workload[workload].items():
            kept[index] = zlib.decompress(compressed).decode()
    return [kept[index] for index in sorted(kept)]


def _is_quiet(item: Mapping[str, Any]) -> bool:
    is_pod = item.get("kind", "Pod") == "Pod" and isinstance(item.get("status"), dict)
    readers = (
        api_objects.records_in,
        api_objects.status_messages,
        api_objects.unread_evictions,
        api_objects.unread_kills,
        api_objects.unread_statuses,
    )
    return is_pod and not any(list(read([item])) for read in readers)


def _place(pod: Mapping[str, Any]) -> Hashable:
    """Return all that a quiet pod shows: its node, and whether it would record a kill."""
    return (
        frozenset(api_objects.nodes_of_pods([pod])),
        frozenset(api_objects.nodes_by_address([pod])),
        api_objects.has_pod_history([pod]),
    )
