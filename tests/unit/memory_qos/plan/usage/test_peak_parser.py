"""Tests for reading Prometheus' response with the peaks of containers."""

import json
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.memory_qos.plan.usage.peaks import parse_peaks
from memqos.memory_qos.plan.usage.readings import Usage, parse_summary
from tests.support.memory_qos.peaks import MIB, TIME, peak, response, series


DB = peak("shop/db-0", 100, 120)
GOOD = response(DB)
LABELS = {"namespace": "shop", "pod": "db-0", "container": "app"}


@pytest.mark.parametrize(
    "body",
    [
        GOOD,
        json.dumps(GOOD),
        "\ufeff" + json.dumps(GOOD, indent=1),
        GOOD | {"isPartial": False, "stats": {"seriesFetched": "3"}},  # VictoriaMetrics
        GOOD | {"warnings": ["PromQL info: metric might not be a counter"], "infos": ["x"]},
        response(DB, peak("shop/db-0", 50, 60)),
        response(DB, [series("rss", "NaN", **LABELS), series("rss", 1, id="/kubepods")]),
        response(DB, peak("shop/starting-0", 0, 0)),
    ],
)
def test_forms_of_one_response_give_the_same_peaks(body: Any) -> None:
    peaks = parse_peaks(body, "peaks.json")

    assert peaks.by_pod == {("shop", "db-0"): {"app": Usage(120 * MIB, 100 * MIB, 20 * MIB)}}
    assert peaks.period == (168, TIME)


def test_anonymous_memory_is_at_most_the_working_set_in_a_peak_and_in_a_reading() -> None:
    sizes = {"usageBytes": 500 * MIB, "rssBytes": 450 * MIB, "workingSetBytes": 50 * MIB}
    summary = {"pods": [{"podRef": {"uid": "u"}, "memory": sizes}]}

    peaks = parse_peaks(response(peak("shop/db-0", 450, 50)), "peaks.json")

    assert peaks.by_pod["shop", "db-0"]["app"].anon_bytes == 50 * MIB
    assert parse_summary(summary).readings["u", None].anon_bytes == 50 * MIB


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ({"status": "error", "errorType": "timeout", "error": "query timed out"}, "timed out"),
        ({"kind": "Status", "status": "Failure", "message": "is forbidden"}, "forbidden"),
        (GOOD | {"status": "error"}, "status"),
        (GOOD | {"warnings": ["store 2 did not answer"]}, "store 2"),
        (GOOD | {"isPartial": True}, "isPartial"),
        (response(DB, [series("rss", 1, cluster="eu", **LABELS)]), "several clusters"),
        ({"status": "success", "data": {"resultType": "matrix", "result": []}}, "instant"),
        (response(), "container_memory_rss"),
        (response(DB[:1]), "container_memory_working_set_bytes"),
        (response([series("rss", 1, id="/a"), series("working_set", 1, id="/a")]), "labels"),
        (response(DB, [series("rss", "+Inf", **LABELS)]), "inf"),
        (response(DB, [series("rss", -1, **LABELS)]), "-1"),
        (response(DB, [series("cache", 1, **LABELS)]), "explain peaks"),
        (response([{"metric": LABELS, "value": [TIME, "1"]}]), "explain peaks"),
        ({"kind": "List", "items": []}, "explain peaks"),
        ("", "empty"),
        ("no org id\n", "no org id"),
        (json.dumps(GOOD)[:-30], "truncated"),
        (json.dumps(GOOD) * 2, "one response"),
    ],
)
def test_unusable_response_is_refused_with_its_cause(body: Any, cause: str) -> None:
    with pytest.raises(InputError, match=cause) as raised:
        parse_peaks(body, "peaks.json")

    assert raised.value.source == "peaks.json"
