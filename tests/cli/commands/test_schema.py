"""memqos schema, and the schemas themselves."""

import json
from collections import Counter
from collections.abc import Iterable
from functools import reduce
from operator import getitem

import pytest
from jsonschema import Draft202012Validator

from memqos.adapters.package_data import schema_kinds, schema_text
from memqos.kubelet.validation.features import Policy
from memqos.manifests.pod import QOSClass
from memqos.memory_manager.checkpoint.loader import ChecksumStatus, Format
from memqos.memory_manager.config import ToleranceSource
from memqos.memory_manager.iomem import ImageStatus
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_qos import PLAN_CODES, CgroupState, FindingCode, Severity, When
from memqos.oom.victim import Eligibility, Preference
from tests.support.program import memqos


def test_kinds() -> None:
    """Without a kind the kinds are listed, one a line."""
    answer = memqos("schema")

    assert answer.code == 0
    assert tuple(answer.out.splitlines()) == schema_kinds()
    assert {"CheckpointValidation", "DriftTolerance"} <= set(schema_kinds())


@pytest.mark.parametrize("kind", schema_kinds())
def test_schema(kind: str) -> None:
    """Each schema is valid, closed, and names its kind and version."""
    answer = memqos("schema", kind)

    schema = json.loads(answer.out)
    Draft202012Validator.check_schema(schema)
    assert answer.out == schema_text(kind)
    assert schema["title"] == kind
    assert schema["properties"]["kind"] == {"const": kind}
    assert schema["properties"]["apiVersion"] == {"const": "memqos/v1"}
    assert schema["additionalProperties"] is False
    assert set(schema["required"]) <= set(schema["properties"])


AUDIT = ("CgroupAudit", "EventDeltas")


@pytest.mark.parametrize(
    ("kind", "place", "words"),
    [
        ("CheckpointValidation", "$defs.reason", Reason),
        ("CheckpointValidation", "$defs.verdict", Verdict),
        ("CheckpointValidation", "$defs.checkpoint.properties.format", [*Format, "none", None]),
        ("CheckpointValidation", "$defs.checkpoint.properties.checksum", [*ChecksumStatus, None]),
        ("CheckpointValidation", "properties.toleranceSource", [*ToleranceSource, None]),
        ("DriftReport", "$defs.reason", Reason),
        ("DriftReport", "$defs.verdict", Verdict),
        ("DriftTolerance", "properties.status", ImageStatus),
        ("CgroupPlan", "$defs.warning.properties.code", PLAN_CODES),
        ("CgroupPlan", "$defs.severity", Severity),
        ("CgroupPlan", "$defs.change.properties.when", When),
        ("CgroupPlan", "$defs.cgroup.properties.qosClass", [*QOSClass, None]),
        ("CgroupPlan", "properties.memoryReservationPolicy", Policy),
        *((kind, "$defs.severity", Severity) for kind in AUDIT),
        ("EventDeltas", "properties.cgroups.items.properties.state", CgroupState),
        ("VictimSelection", "$defs.candidate.properties.reason", Eligibility),
        (
            "VictimSelection",
            "$defs.candidate.properties.preference",
            [p.label for p in Preference],
        ),
    ],
)
def test_enums(kind: str, place: str, words: Iterable[str | None]) -> None:
    """The words in the schema are exactly those of the library."""
    found = reduce(getitem, place.split("."), json.loads(schema_text(kind)))

    assert Counter(found["enum"]) == Counter(word and str(word) for word in words)


@pytest.mark.parametrize("kind", AUDIT)
def test_codes_of_an_audit(kind: str) -> None:
    """Each is one of the library."""
    assert set(json.loads(schema_text(kind))["$defs"]["code"]["enum"]) <= set(FindingCode)


def test_unknown_kind() -> None:
    """A kind that is not there is wrong usage."""
    answer = memqos("schema", "../schemas/DriftTolerance")

    assert (answer.code, answer.out, answer.err.count("\n")) == (2, "", 1)
