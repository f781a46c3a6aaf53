"""Compare the names that memqos accepts in LimitRanges and quotas with a real API server's."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.control_plane import ControlPlane
from tests.support.commands.program import memqos
from tests.support.memory_qos.policies import CORRECT, UNKNOWN_FIELDS, WITHOUT_EFFECT, WRONG_NAMES
from tests.support.repository.repositories import deployment


def exit_code(policy: dict[str, Any], directory: Path) -> int:
    (directory / "policy.json").write_text(json.dumps(policy))
    (directory / "web.yaml").write_text(deployment("512Mi, cpu: 1"))  # A quota requires both.
    return memqos("plan-cgroups", directory).code


@pytest.mark.parametrize("policy", [*CORRECT, *WITHOUT_EFFECT, *WRONG_NAMES, *UNKNOWN_FIELDS])
def test_policy_fails_if_strict_validation_rejects_it(
    policy: dict[str, Any], control_plane: ControlPlane, tmp_path: Path
) -> None:
    path = (
        f"/api/v1/namespaces/default/{policy['kind'].lower()}s?dryRun=All&fieldValidation=Strict"
    )

    status, response = control_plane.request("POST", path, policy)

    assert (exit_code(policy, tmp_path) == 1) == (status != 201), response


@pytest.mark.parametrize("policy", CORRECT)
def test_exported_policy_passes(
    policy: dict[str, Any], control_plane: ControlPlane, tmp_path: Path
) -> None:
    path = f"/api/v1/namespaces/default/{policy['kind'].lower()}s?dryRun=All"

    assert exit_code(control_plane.call("POST", path, policy), tmp_path) == 0
