"""`plan_cgroups` previews every kind of configuration that it accepts as the current one."""

from collections.abc import Callable
from typing import Any

import pytest
import yaml

from memqos import Status, parse_kubelet, plan_cgroups
from memqos.errors import InputError
from tests.support.commands.cases import CASES


CASE = CASES / "validate-checkpoint/talos-generated-reservation"
MACHINE = (CASE / "right.yaml").read_text()
PATCH = (CASE / "patch.yaml").read_text()


@pytest.mark.parametrize("as_current", [str, parse_kubelet])
@pytest.mark.parametrize("as_patch", [str, yaml.safe_load, parse_kubelet])
def test_talos_patch_is_merged_into_its_machine_configuration(
    as_current: Callable[[str], Any], as_patch: Callable[[str], Any]
) -> None:
    plan = plan_cgroups(as_current(MACHINE), proposed_config=as_patch(PATCH))

    (failure,) = plan.report.failures()
    assert "2148Mi" in failure.message  # The patch reserves 2Gi, and the threshold is 100Mi.


@pytest.mark.parametrize("convert", [str, yaml.safe_load])
def test_talos_patch_for_another_subject_changes_nothing(convert: Callable[[str], Any]) -> None:
    machine = "version: v1alpha1\nmachine: {type: worker}"

    plan = plan_cgroups(machine, proposed_config=convert("machine: {network: {hostname: a}}"))

    assert plan.report.status() is Status.OK
    assert plan.to_dict()["changes"] == []


def test_talos_patch_without_its_machine_configuration_is_refused() -> None:
    with pytest.raises(InputError, match="talosctl machineconfig patch"):
        plan_cgroups({"maxPods": 110}, proposed_config=PATCH)


def test_empty_configuration_restores_the_defaults() -> None:
    container = {"name": "app", "resources": {"requests": {"memory": "1Gi"}}}
    pod = {"kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": [container]}}
    tiered = {"memoryReservationPolicy": "TieredReservation"}

    plan = plan_cgroups(tiered, pods=pod, proposed_config={})

    assert "memory.low" in {change["file"] for change in plan.to_dict()["changes"]}


@pytest.mark.parametrize("arguments", [{"proposed_config": b""}, {"proposed_version": 1.38}])
def test_type_error_names_the_argument(arguments: dict[str, Any]) -> None:
    with pytest.raises(TypeError, match=next(iter(arguments))):
        plan_cgroups({}, **arguments)
