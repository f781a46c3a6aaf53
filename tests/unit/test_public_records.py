"""Tests for the record types that callers can reach through the public API."""

import inspect
import re
from enum import Enum

from hack.public_api import exports
from memqos import plan_cgroups
from memqos.adapters import audit_node, validate_node
from memqos.reporting.advice import Advice
from tests.support.examples import EXAMPLES


def test_every_public_record_is_a_frozen_attrs_class() -> None:
    classes = filter(inspect.isclass, exports().values())
    records = [cls for cls in classes if not issubclass(cls, Enum | Exception)]
    not_frozen = {cls.__name__ for cls in records if cls.__setattr__ is not Advice.__setattr__}
    assert not_frozen == {"ClientObject", "Evidence", "Host"}  # a protocol, a dict and a reader


def test_repr_of_a_result_has_its_findings_but_not_its_inputs() -> None:
    container = {"name": "app", "resources": {"limits": {"cpu": "1", "memory": "1Gi"}}}
    pod = {"kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": [container]}}
    results = (
        plan_cgroups({"memoryReservationPolicy": "TieredReservation"}, pods=pod),
        audit_node(EXAMPLES / "worker-1/after.tar.gz"),
        validate_node(EXAMPLES / "worker-1/rebooted"),
    )

    for result in results:
        text, rule = repr(result), result.report.findings[0].rule
        assert rule.code in text
        assert rule.source not in text
        assert not re.search(r"\b(KubeletConfig|NodeFacts|Pod|ValidationInput)\(", text)
