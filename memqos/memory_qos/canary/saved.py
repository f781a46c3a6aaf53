"""Parse a measurement that was saved as an EventDeltas document."""

from __future__ import annotations

from collections.abc import Mapping

from memqos.base.quantity import MAX_INT64
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import parse_documents
from memqos.formats.timestamps import parse_timestamp
from memqos.memory_qos.audit.events import Window
from memqos.memory_qos.canary.measurement import ContainerSample, Measurement


_EXPECTED = "expected the JSON output of one memqos measure-events run (kind: EventDeltas)"
_MAX_EPOCH_SECONDS = 10**10


def parse_measurement(data: bytes, source: str = "") -> Measurement:
    """Parse a saved EventDeltas document.

    Args:
        data: The document, as JSON or YAML.
        source: The name of the file, for error messages.

    Returns:
        The measurement, which always has a window.

    Raises:
        InputError: The document has another kind, has no window times, or is malformed.
    """
    try:
        return _parse_documents([document.data for document in parse_documents(data, source)])
    except InputError as error:
        raise error.locate(source=source) from None


def _parse_documents(documents: list[object]) -> Measurement:
    if len(documents) != 1:
        raise InputError(f"the file has {len(documents)} documents; {_EXPECTED}")
    (document,) = documents
    if not isinstance(document, dict) or document.get("kind") != "EventDeltas":
        raise InputError(f"the file has the wrong kind of document; {_EXPECTED}")
    start, end = _time(document.get("startTime")), _time(document.get("endTime"))
    if start is None or end is None or end <= start:
        raise InputError(
            "the measurement has no valid start and end times (startTime, endTime); measure "
            "again, on the node or between two snapshots"
        )
    containers = fields.items(document.get("containers"), "containers")
    return Measurement(
        window=Window(start, end),
        node_stall_percent=_percent(document.get("nodeStallPercent"), "nodeStallPercent"),
        containers=tuple(
            _parse_sample(item, f"containers[{index}]") for index, item in enumerate(containers)
        ),
    )


def _parse_sample(value: object, path: str) -> ContainerSample:
    sample = fields.mapping(value, path)
    return ContainerSample(
        workload=fields.string(sample.get("workload"), f"{path}.workload"),
        container=fields.string(sample.get("container"), f"{path}.container"),
        request_bytes=_count(sample, "requestBytes", path),
        limit_bytes=_count(sample, "limitBytes", path),
        throttles=_count(sample, "throttles", path),
        limit_hits=_count(sample, "limitHits", path),
        oom_kills=_count(sample, "oomKills", path),
        stall_percent=_percent(sample.get("stallPercent"), f"{path}.stallPercent"),
        usage_bytes=_count(sample, "usageBytes", path),
        partial=fields.boolean(sample.get("partial"), f"{path}.partial"),
    )


def _time(value: object) -> float | None:
    seconds = parse_timestamp(value) if isinstance(value, str) else None
    return seconds if seconds is not None and 0 <= seconds < _MAX_EPOCH_SECONDS else None


def _count(sample: Mapping[str, object], key: str, path: str) -> int | None:
    value = sample.get(key)
    return None if value is None else fields.integer(value, f"{path}.{key}", low=0, high=MAX_INT64)


def _percent(value: object, path: str) -> float | None:
    if value is None:
        return None
    percent = fields.number(value, path)
    if not 0 <= percent <= 100:
        raise InputError("expected a percentage from 0 to 100", path=path)
    return percent
