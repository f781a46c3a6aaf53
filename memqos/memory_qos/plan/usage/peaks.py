"""Read the peak memory usage of containers from a saved response of Prometheus.

The query is in the entry ``peaks`` of ``reporting/rules/pages/skipped-checks.md``. Users store its
responses, so its labels must not change. The label ``memqos`` says what a series measures::

    {"metric": {"namespace": "shop", "pod": "db-0", "container": "app", "memqos": "rss"},
     "value": [1799500000, "104857600"]}

The other values of that label are ``working_set``, and ``hours`` for the length of the data.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from math import isnan
from textwrap import shorten
from typing import Any, Final, NamedTuple

from memqos.base.quantity import MAX_INT64
from memqos.base.wording import format_names
from memqos.errors import InputError
from memqos.formats.json_stream import JSONStream
from memqos.memory_qos.plan.usage.readings import Usage, usage_between
from memqos.memory_qos.usage_table import PeakPeriod


_METRICS: Final = {
    "rss": "container_memory_rss",
    "working_set": "container_memory_working_set_bytes",
}
_HOURS: Final = "hours"
_HOW_TO_SAVE: Final = "'memqos explain peaks' shows how to save the right one"
_MAX_TIME: Final = 10**11  # seconds, which is in the year 5138
_MAX_QUOTED_LENGTH: Final = 300


class Peaks(NamedTuple):
    """The highest usage of each container.

    Attributes:
        by_pod: The usage by the namespace and name of the pod, and then by container.
        period: The shortest period that they are from.
        start_time: When the first began, or a day before its end if that is earlier.
        cluster: The label ``cluster``, or an empty string.
    """

    by_pod: Mapping[tuple[str, str], Mapping[str, Usage]]
    period: PeakPeriod
    start_time: int
    cluster: str


def parse_peaks(response: str | Mapping[str, Any], source: str) -> Peaks:
    """Read the response to memqos' query, as JSON text or decoded.

    Raises:
        InputError: It is an error, is partial or empty, answers another query, or covers several
            clusters.
    """
    try:
        body = _decode(response) if isinstance(response, str) else response
        return _read_series(_complete_result(body))
    except InputError as error:
        raise error.locate(source=source) from None
    except AttributeError, KeyError, OverflowError, RecursionError, TypeError, ValueError:
        message = f"this is not Prometheus' response to the query for peaks; {_HOW_TO_SAVE}"
        raise InputError(message, source=source) from None


def merge_peaks(parts: Sequence[Peaks]) -> Peaks:
    """Return what one query would have given for several that were split, such as by namespace.

    Raises:
        InputError: They are from several clusters.
    """
    if len(parts) == 1:
        return parts[0]
    cluster = _only_cluster({part.cluster for part in parts}, "pass only the files of one")
    by_pod: dict[tuple[str, str], dict[str, Usage]] = defaultdict(dict)
    for part in parts:
        for pod, containers in part.by_pod.items():
            for name, usage in containers.items():
                other = by_pod[pod].get(name, usage)
                by_pod[pod][name] = usage_between(
                    max(usage.anon_bytes, other.anon_bytes),
                    max(usage.working_set_bytes, other.working_set_bytes),
                )
    shortest = min(
        (part.period for part in parts), key=lambda item: (item.hours or 0, item.end_time)
    )
    return Peaks(dict(by_pod), shortest, min(part.start_time for part in parts), cluster)


def _only_cluster(clusters: Collection[str], way_out: str) -> str:
    if len(clusters) > 1:
        names = format_names([repr(_quoted(name)) for name in clusters])
        raise InputError(f"the peaks are from several clusters ({names}); {way_out}")
    return next(iter(clusters), "")


def _decode(text: str) -> Any:
    text = text.removeprefix("\ufeff")
    values = JSONStream(text)  # This refuses a text that has too many values.
    if not values.peek():
        raise InputError("the input is empty; check that the command that wrote it succeeded")
    if values.peek() != "{":
        # A proxy answers with text such as "no org id", or with the page for its login.
        start = shorten(text[: 2 * _MAX_QUOTED_LENGTH], 60, placeholder=" ...")
        raise InputError(f"expected Prometheus' response in JSON, but got {start!r}")
    with suppress(ValueError, RecursionError):
        return json.loads(text)
    values.value()  # This takes twice as long, but says what is wrong and on which line.
    raise InputError("more text follows the response; pass one response", line=values.line)


def _complete_result(body: Any) -> Any:
    """Return the series of a response, unless the server says that some or all are missing."""
    # The API server and Grafana put their errors in "message".
    if error := body.get("error") or body.get("message"):
        raise InputError(f"the server answered with an error: {_quoted(error)}")
    # Thanos and Mimir report a missing store as a warning. Prometheus 2 puts advice there too.
    warnings = [text for text in body.get("warnings") or () if not text.startswith("PromQL info")]
    if warnings or body.get("isPartial"):
        cause = _quoted(warnings[0]) if warnings else "VictoriaMetrics set isPartial"
        raise InputError(f"the response is partial, so it can lack peaks: {cause}")
    if body["status"] != "success":
        raise InputError(f"the response has the status {_quoted(body['status'])!r}")
    if body["data"]["resultType"] != "vector":
        raise InputError(f"this is not the response to an instant query; {_HOW_TO_SAVE}")
    return body["data"]["result"]


def _quoted(text: object) -> str:
    return str(text)[:_MAX_QUOTED_LENGTH]


def _read_series(result: Iterable[Any]) -> Peaks:
    sizes: dict[str, dict[tuple[str, str, str], int]] = {name: {} for name in _METRICS}
    clusters = set()
    hours, time = None, 0.0
    for series in result:
        labels, (time, text) = series["metric"], series["value"]
        measure, value = labels["memqos"], float(text)
        if isnan(value):  # The series has no sample.
            continue
        if not 0 <= value <= MAX_INT64:
            raise InputError(f"a series has the value {value}, which cannot be a size")
        if measure == _HOURS:
            hours = int(value)
            continue
        clusters.add(labels.get("cluster", ""))
        key = labels.get("namespace"), labels.get("pod"), labels.get("container")
        if all(key):
            # A query with more labels has several series for a container.
            sizes[measure][key] = max(int(value), sizes[measure].get(key, 0))

    cluster = _only_cluster(
        clusters, 'add a matcher such as cluster="NAME" to each selector in the query'
    )
    for measure, metric in _METRICS.items():
        if not sizes[measure]:
            raise InputError(
                f"the response has no peak of {metric} with the labels namespace, pod and "
                "container; check that this Prometheus keeps that metric from kubelet's cAdvisor"
            )
    if not 0 <= time <= _MAX_TIME:
        raise ValueError
    by_pod = _by_pod(sizes["rss"], sizes["working_set"])
    start_time = int(time) - 3600 * max(hours or 0, 24)
    return Peaks(by_pod, PeakPeriod(hours, int(time)), start_time, cluster)


def _by_pod(
    rss: Mapping[tuple[str, str, str], int], working_sets: Mapping[tuple[str, str, str], int]
) -> dict[tuple[str, str], dict[str, Usage]]:
    by_pod: dict[tuple[str, str], dict[str, Usage]] = defaultdict(dict)
    for key, working_set in {**rss, **working_sets}.items():
        namespace, pod, container = key
        if not all(isinstance(name, str) for name in key):
            raise TypeError
        if working_set:  # kubelet reports zeros for a container without statistics.
            by_pod[namespace, pod][container] = usage_between(rss.get(key, 0), working_set)
    return dict(by_pod)
