"""Tests for the findings about unfinished in-place resizes."""

import json
import re
from typing import Any

import pytest

from tests.support.memory_qos.plans import findings, pod, resources


CURRENT = resources("1Gi", "2Gi")
SIDECAR = {"name": "proxy", "resources": resources("64Mi")}
POD_LEVEL = {"resources": resources("3Gi", "4Gi")}


@pytest.mark.parametrize(
    ("spec", "other_fields"),
    [
        ({}, {}),
        ({"initContainers": [SIDECAR]}, {}),  # Without a restartPolicy, it has already exited.
        (
            {"initContainers": [{**SIDECAR, "restartPolicy": "Always"}]},
            {"initContainers": [SIDECAR]},
        ),
        (POD_LEVEL, POD_LEVEL),
    ],
)
def test_infeasible_resize_is_reverted_to_the_current_resources(
    spec: Any, other_fields: Any
) -> None:
    condition = {
        "type": "PodResizePending",
        "status": "True",
        "reason": "Infeasible",
        "message": "Node didn't have enough capacity",
    }
    status = {
        "conditions": [condition],
        "containerStatuses": [{"name": "c0", "resources": CURRENT}],
    }

    finding = findings({}, pod(resources("2Gi", "3Gi"), status=status, **spec))[
        "resize-infeasible"
    ]

    (command,) = finding.advice.commands
    assert json.loads(command.argv[-1])["spec"] == {
        "containers": [{"name": "c0", "resources": CURRENT}],
        **other_fields,
    }


def test_resize_of_a_pod_shows_only_the_sizes_that_change() -> None:
    status = {"resize": "Deferred", "resources": CURRENT}

    finding = findings({}, pod(CURRENT, status=status, **POD_LEVEL))["resize-pending"]

    assert re.findall(r"\d+Gi", finding.message) == ["1Gi", "3Gi", "2Gi", "4Gi"]
