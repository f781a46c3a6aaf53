"""Tests for the schema command and the JSON Schemas."""

import json
from collections import Counter
from collections.abc import Iterable
from functools import reduce
from operator import getitem

import pytest
from jsonschema import Draft202012Validator

from memqos.adapters.package_data import schema_kinds, schema_text
from memqos.base.qos import QOSClass, ReservationPolicy
from memqos.core.iomem import ImageStatus
from memqos.core.victim import Eligibility
from memqos.memory_manager.checkpoint.loader import ChecksumStatus, Format
from memqos.memory_manager.policy.config import ToleranceSource
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_qos.audit.events import CgroupState
from memqos.memory_qos.updates import When
from memqos.reporting.rules import Severity
from memqos.reporting.rules.catalog import RULES
from tests.support.commands.program import memqos


def test_schema_without_an_argument_lists_the_kinds() -> None:
    result = memqos("schema")

    assert result.code == 0
    assert tuple(result.out.splitlines()) == schema_kinds()
    assert {"CheckpointValidation", "DriftTolerance"} <= set(schema_kinds())


@pytest.mark.parametrize("kind", schema_kinds())
def test_schema_is_valid_and_rejects_unknown_fields(kind: str) -> None:
    result = memqos("schema", kind)

    schema = json.loads(result.out)
    Draft202012Validator.check_schema(schema)
    assert result.out == schema_text(kind)
    assert schema["title"] == kind
    assert schema["properties"]["kind"] == {"const": kind}
    assert schema["properties"]["apiVersion"] == {"const": "memqos/v1"}
    assert schema["additionalProperties"] is False
    assert set(schema.get("then", schema)["required"]) <= set(schema["properties"])


AUDIT = ("CgroupAudit", "EventDeltas")


@pytest.mark.parametrize(
    ("kind", "path", "values"),
    [
        ("CheckpointValidation", "$defs.reason", Reason),
        ("CheckpointValidation", "$defs.verdict", Verdict),
        ("CheckpointValidation", "$defs.checkpoint.properties.format", [*Format, "none", None]),
        ("CheckpointValidation", "$defs.checkpoint.properties.checksum", [*ChecksumStatus, None]),
        ("CheckpointValidation", "properties.toleranceSource", [*ToleranceSource, None]),
        ("DriftTolerance", "properties.imageStatus", ImageStatus),
        ("CgroupPlan", "$defs.code", RULES),
        ("CgroupPlan", "$defs.severity", Severity),
        ("CgroupPlan", "$defs.change.properties.when", When),
        ("CgroupPlan", "$defs.cgroup.properties.qosClass", [*QOSClass, None]),
        ("CgroupPlan", "properties.memoryReservationPolicy", ReservationPolicy),
        *((kind, "$defs.severity", Severity) for kind in AUDIT),
        ("EventDeltas", "properties.cgroups.items.properties.state", CgroupState),
        ("VictimSelection", "$defs.candidate.properties.reason", Eligibility),
    ],
)
def test_schema_enum_matches_the_library(
    kind: str, path: str, values: Iterable[str | None]
) -> None:
    definition = reduce(getitem, path.split("."), json.loads(schema_text(kind)))

    assert Counter(definition["enum"]) == Counter(value and str(value) for value in values)


def test_unknown_kind_exits_2() -> None:
    result = memqos("schema", "../schemas/DriftTolerance")

    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)
