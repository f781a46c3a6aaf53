"""Tests for the CPU Manager's reserved CPUs and options."""

import pytest

from memqos.base.versions import NEWEST_KUBELET
from memqos.kubelet.validation.cpu_manager import (
    cpu_manager_errors,
    cpu_option_errors,
    has_cpu_option,
    infer_reserved_cpu,
    reserved_cpu_count,
)
from tests.support.kubelet.rejections import config_of, corrections


@pytest.mark.parametrize(
    ("cpus", "corrected"), [("2-5", "2-3"), ("8", ""), ("1, 3", "1,3"), ("0..1", ""), ("all", "")]
)
def test_correction_keeps_the_online_cpus_and_invents_none(cpus: str, corrected: str) -> None:
    errors = cpu_manager_errors(config_of({"reservedSystemCPUs": cpus}), frozenset(range(4)))

    assert corrections(errors) == [{"reservedSystemCPUs": corrected} if corrected else {}]


@pytest.mark.parametrize(
    ("recorded_policy", "cpus", "is_inferred"),
    [("static", "", True), ("static", "0", False), ("none", "", False)],
)
def test_static_checkpoint_implies_a_reservation_if_none_is_visible(
    recorded_policy: str, cpus: str, is_inferred: bool
) -> None:
    config = config_of({"cpuManagerPolicy": "static", "reservedSystemCPUs": cpus})

    source = infer_reserved_cpu(config, recorded_policy).source

    assert source.may_hide_reserved_cpu is is_inferred


@pytest.mark.parametrize(("text", "is_on"), [("True", True), ("1", True), ("false", False)])
def test_option_is_parsed_as_a_go_boolean(text: str, is_on: bool) -> None:
    config = config_of({"cpuManagerPolicyOptions": {"full-pcpus-only": text}})

    assert has_cpu_option(config, "full-pcpus-only") is is_on


@pytest.mark.parametrize(("amount", "count"), [("100m", 1), ("500m", 1), ("501m", 2)])
def test_sum_of_the_reservations_is_rounded_up_to_whole_cpus(amount: str, count: int) -> None:
    config = config_of({"systemReserved": {"cpu": "500m"}, "kubeReserved": {"cpu": amount}})

    assert reserved_cpu_count(config) == count


@pytest.mark.parametrize(
    ("amount", "cpus", "fits"), [("3", "", True), ("3001m", "", False), ("500", "0", True)]
)
def test_reservations_must_fit_the_cpus_unless_a_list_overrides_them(
    amount: str, cpus: str, fits: bool
) -> None:
    config = config_of(
        {
            "systemReserved": {"cpu": "1"},
            "kubeReserved": {"cpu": amount},
            "reservedSystemCPUs": cpus,
        }
    )

    codes = [error.code for error in cpu_manager_errors(config, frozenset(range(4)))]

    assert codes == ([] if fits else ["reservation-exceeds-capacity"])


@pytest.mark.parametrize(
    ("name", "minor_version", "expected"),
    [
        ("full-pcpu-only", 34, [{"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}]),
        ("distribute-cpus-across", 34, [{}]),
        ("distribute-cpus-across", 99, []),
        ("strict-cpu-reservation", 31, [{}]),
        ("scale-delay-time", 34, [{}]),
    ],
)
def test_unknown_option_gets_an_edit_only_if_it_is_misspelled(
    name: str, minor_version: int, expected: list[object]
) -> None:
    config = config_of({"cpuManagerPolicy": "static", "cpuManagerPolicyOptions": {name: "true"}})

    assert corrections(cpu_option_errors(config, minor_version)) == expected


ALPHA, BETA = "CPUManagerPolicyAlphaOptions", "CPUManagerPolicyBetaOptions"


@pytest.mark.parametrize(
    ("name", "minor_version", "gates", "needed"),
    [
        ("align-by-socket", 38, {}, ALPHA),
        ("align-by-socket", 38, {ALPHA: True}, None),
        ("align-by-socket", 34, {"AllAlpha": True}, None),
        ("align-by-socket", NEWEST_KUBELET + 1, {}, None),
        ("distribute-cpus-across-cores", 31, {}, ALPHA),
        ("distribute-cpus-across-numa", 32, {}, ALPHA),
        ("distribute-cpus-across-numa", 33, {}, None),
        ("distribute-cpus-across-numa", 38, {BETA: False}, BETA),
        ("full-pcpus-only", 32, {BETA: False}, BETA),
        ("full-pcpus-only", 33, {BETA: False}, None),
        ("full-pcpus-only", 32, {"CPUManagerPolicyOptions": False}, "CPUManagerPolicyOptions"),
        ("prefer-align-cpus-by-uncorecache", 33, {}, ALPHA),
        ("prefer-align-cpus-by-uncorecache", 35, {BETA: False}, BETA),
        ("prefer-align-cpus-by-uncorecache", 36, {BETA: False}, None),
        ("strict-cpu-reservation", 32, {}, ALPHA),
        ("strict-cpu-reservation", 34, {BETA: False}, BETA),
        ("strict-cpu-reservation", 35, {BETA: False}, None),
    ],
)
def test_option_needs_the_gate_of_its_stage_even_if_it_is_false(
    name: str, minor_version: int, gates: dict[str, bool], needed: str | None
) -> None:
    fields = {"cpuManagerPolicyOptions": {name: "false"}, "featureGates": gates}
    config = config_of({"cpuManagerPolicy": "static", **fields})

    edits = corrections(cpu_option_errors(config, minor_version))

    assert edits == ([{"featureGates": {needed: True}}] if needed else [])


@pytest.mark.parametrize(
    ("text", "is_valid"), [("T", True), ("0", True), ("tRUE", False), ("", False)]
)
def test_value_of_an_option_must_be_a_go_boolean(text: str, is_valid: bool) -> None:
    options = {"full-pcpus-only": text}
    config = config_of({"cpuManagerPolicy": "static", "cpuManagerPolicyOptions": options})

    assert corrections(cpu_option_errors(config, 34)) == ([] if is_valid else [{}])
