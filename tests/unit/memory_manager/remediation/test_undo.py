"""Tests for the rule that the undo, or the fix of kubelet's unit, comes before a drain."""

import json
import re
from typing import Any

import pytest
from attrs import evolve

from memqos import Advice, ValidationInput, validate_checkpoint
from memqos.base.distributions import BOTTLEROCKET, EKS, GKE, K3S, OPENSHIFT, TALOS, Distribution
from memqos.kubelet.config import with_source
from memqos.kubelet.faults import EditedFlag, NextStart
from memqos.memory_manager.remediation.reservation_plan import plan_reservation
from memqos.memory_manager.startup.inputs import with_coverage
from memqos.placement.site import ConfigFiles, Site
from memqos.placement.undo import place_undo
from memqos.reporting.advice import Undo, fix
from tests.support.inputs.vectors import v3_text
from tests.support.memory_manager.static_node import (
    GIB,
    MIB,
    machine,
    reserved_memory,
    static_node,
)


POLICY_NONE = {"memoryManagerPolicy": "None"}
RAISED = {"systemReserved": {"memory": "1948Mi"}}
OTHER_POOL = RAISED | {"reservedMemory": reserved_memory("2Gi")}
LOST = dict.fromkeys(("memoryManagerPolicy", "systemReserved", "reservedMemory"))
CPU_STATIC = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}
DRIFT = machine((8 * MIB, -8 * MIB))
POOL = "Write 512 to /sys/devices/system/node/node{}/hugepages/hugepages-2048kB/nr_hugepages"
POLICY = 'memoryManagerPolicy: "Static"'
RESERVED = 'reservedMemory: [{"numaNode": 0, "limits": {"memory": "1Gi"}}]'
SUM = "1Gi in total"
STRICT = {"cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"}}
UNIT_MISTAKES = [
    NextStart(missing_file="/etc/broken"),
    NextStart(rejected_file="/etc/broken"),
    NextStart(masking_file="/etc/broken"),
    NextStart(clearing_file="/etc/broken"),
    NextStart(malformed_file="/etc/broken"),
]


def cpu_state(policy: str, shared: str = "0-3") -> dict[str, Any]:
    """Return the inputs of a node with four CPUs. kubelet 1.34 accepts a missing checksum."""
    document = {"policyName": policy, "defaultCpuSet": shared if policy == "static" else ""}
    checkpoint = json.dumps(document).encode()
    return {"cpu_checkpoint": checkpoint, "online_cpus": frozenset(range(4))}


def on_node(inputs: ValidationInput, **source: Any) -> ValidationInput:
    """Make the configuration that of a node, with these attributes of its source."""
    config = with_source(inputs.resolved.config, shows_flags=True, **source)
    return with_coverage(evolve(inputs, config=config), is_node=True, own_config=config)


def first_advice(inputs: ValidationInput) -> Advice:
    return validate_checkpoint(inputs).report.findings[0].advice


def restored(advice: Advice) -> list[str]:
    """Return the lines to paste, the totals and the hugepage pools of an undo."""
    values: list[str] = []
    for step in advice.undo.steps if advice.undo else ():
        values += step.lines or re.findall(r"\w+ in total|Write \d+ to \S+", step.text)
    return values


def programs(advice: Advice) -> list[str]:
    """Return the first two words of each command, apart from the paths of mv."""
    return ["mv" if item.argv[0] == "mv" else " ".join(item.argv[:2]) for item in advice.commands]


@pytest.mark.parametrize(
    ("fields", "changes", "values", "is_promised"),
    [
        (POLICY_NONE, {}, [POLICY], True),
        (RAISED, {}, [SUM], True),
        (OTHER_POOL, {}, [RESERVED, SUM], True),
        (LOST, {}, [POLICY, RESERVED, SUM], True),
        ({}, {"machine": machine(pages=256)}, [POOL.format(0), POOL.format(1)], True),
        ({"reservedSystemCPUs": "0"}, cpu_state("static"), ['cpuManagerPolicy: "static"'], True),
        (CPU_STATIC | POLICY_NONE, cpu_state("none"), [POLICY, 'cpuManagerPolicy: "none"'], True),
        (POLICY_NONE, {"machine": DRIFT}, [POLICY], True),
        (POLICY_NONE, {"machine": machine((-GIB, 0))}, [POLICY], False),
        (POLICY_NONE, {"cpu_checkpoint": b"{"}, [POLICY], False),
        (RAISED | {"featureGates": {"Unheard": True}}, {}, [SUM], False),
    ],
)
def test_recorded_values_come_before_the_drain(
    fields: dict[str, Any], changes: dict[str, Any], values: list[str], *, is_promised: bool
) -> None:
    advice = first_advice(static_node(fields, **changes))

    assert advice.undo is not None
    assert restored(advice) == values
    assert ("without a drain" in advice.explanation) is is_promised
    assert ("rebaseline-checkpoint --write" in str(advice.undo)) is (DRIFT in changes.values())
    assert advice.explanation.startswith(f"{advice.undo} If you meant the change, ")
    assert programs(advice)[:2] == ["kubectl drain", "mv"]
    assert advice.to_dict()["command"] is None
    assert advice.to_dict()["condition"] == advice.condition is not None


def test_static_cpu_policy_without_its_reservation_gets_no_promise() -> None:
    advice = first_advice(static_node(**cpu_state("static")))

    assert restored(advice) == ['cpuManagerPolicy: "static"']
    assert "reservedSystemCPUs" in str(advice.undo)
    assert "without a drain" not in advice.explanation


@pytest.mark.parametrize(
    ("fields", "recorded_cpus", "setting"),
    [
        ({}, "1-3", "strict-cpu-reservation"),
        ({"reservedSystemCPUs": "2-3"}, "0-1", "strict-cpu-reservation"),
        (STRICT, "0-3", "strict-cpu-reservation"),
        (STRICT, "2-3", "reservedSystemCPUs"),
        (STRICT, "1-2", "reservedSystemCPUs"),
        (STRICT | {"reservedSystemCPUs": "", "kubeReserved": {"cpu": "2"}}, "1-3", "kubeReserved"),
    ],
)
def test_changed_cpu_reservation_is_named_without_a_value_or_a_promise(
    fields: dict[str, Any], recorded_cpus: str, setting: str
) -> None:
    advice = first_advice(static_node(CPU_STATIC | fields, **cpu_state("static", recorded_cpus)))

    assert setting in str(advice.undo)
    assert advice.condition
    assert restored(advice) == []
    assert "without a drain" not in advice.explanation


def test_cpus_of_a_pod_are_not_taken_for_reserved_once_their_gate_is_disabled() -> None:
    state = {
        "policyName": "static",
        "defaultCpuSet": "0,3",
        "podEntries": {"db": {"cpuSet": "1-2"}},
    }
    inputs = static_node(
        CPU_STATIC | {"featureGates": {"PodLevelResourceManagers": False}},
        cpu_checkpoint=v3_text(state).encode(),
        online_cpus=frozenset(range(4)),
    )

    finding = validate_checkpoint(inputs).report.findings[0]

    assert finding.code == "cpu-manager-state"
    assert finding.advice.undo is None


@pytest.mark.parametrize(
    ("distribution", "flags", "place", "line"),
    [
        (TALOS, [], "the machine configuration", POLICY),
        (TALOS, ["memoryManagerPolicy"], "extraArgs", 'memory-manager-policy: "Static"'),
        (BOTTLEROCKET, [], "settings.kubernetes", 'memory-manager-policy = "Static"'),
        (K3S, ["memoryManagerPolicy"], "kubelet-arg", "memory-manager-policy=Static"),
        (EKS, ["memoryManagerPolicy"], "kubelet's flags", "--memory-manager-policy=Static"),
        (GKE, ["memoryManagerPolicy"], "kubelet's flags", "--memory-manager-policy=Static"),
        (OPENSHIFT, [], "the KubeletConfiguration", POLICY),
    ],
)
def test_value_has_the_place_and_form_of_the_platform(
    distribution: Distribution, flags: list[str], place: str, line: str
) -> None:
    inputs = static_node(POLICY_NONE)

    advice = first_advice(on_node(inputs, distribution=distribution, flag_fields=frozenset(flags)))

    assert place in str(advice.undo)
    assert restored(advice) == [line]
    assert not advice.edits


@pytest.mark.parametrize(
    ("fields", "changes"),
    [
        ({}, {"machine": DRIFT}),
        ({}, {"machine": machine((-GIB, 0))}),
        ({}, {"checkpoint": b"{"}),
        (RAISED, {"checkpoint": None}),
        (CPU_STATIC, cpu_state("static", shared="0-7")),  # The machine has lost CPUs.
        (CPU_STATIC, cpu_state("static", shared="0-1")),  # It has gained CPUs.
        ({"reservedMemory": reserved_memory("2Gi")}, {}),  # The fix itself restores the value.
    ],
)
def test_no_condition_unless_a_differing_setting_replaces_a_checkpoint(
    fields: dict[str, Any], changes: dict[str, Any]
) -> None:
    advice = first_advice(static_node(fields, **changes))

    assert advice.condition is None
    assert "condition" not in advice.to_dict()


@pytest.mark.parametrize(("fields", "is_lost"), [(POLICY_NONE, False), (LOST, True)])
def test_cause_calls_a_policy_lost_only_if_nothing_sets_it(
    fields: dict[str, Any], *, is_lost: bool
) -> None:
    inputs = static_node(fields)
    inputs = evolve(inputs, config=inputs.resolved.config.with_fields(fields))

    (finding,) = validate_checkpoint(inputs).report.findings

    assert ("lost" in str(finding.evidence["diagnosis"])) is is_lost


def test_drift_does_not_hide_a_changed_hugepage_pool() -> None:
    nodes = (DRIFT.nodes[0], machine((0, -8 * MIB), pages=256).nodes[1])

    (finding,) = validate_checkpoint(
        static_node(machine=evolve(DRIFT, nodes=nodes))
    ).report.findings

    assert "hugepages" in str(finding.evidence["diagnosis"])
    assert POOL.format(1) in finding.advice.explanation


@pytest.mark.parametrize("values", [(), ("strict-cpu-reservation=false",)])
def test_running_flag_is_the_undo_of_a_setting_that_no_checkpoint_records(
    values: tuple[str, ...],
) -> None:
    edit = EditedFlag("cpu-manager-policy-options", values, "unit", None, is_deleted=not values)
    inputs = static_node(CPU_STATIC, **cpu_state("static", shared="1-3"))
    start = NextStart(checks_file_flags=True, edits=(edit,))

    advice = first_advice(on_node(inputs, next_start=start))

    assert "--cpu-manager-policy-options" in (advice.condition or "")
    assert "systemctl show-environment" in str(advice.undo)
    assert "--cpu-manager-policy-options" not in first_advice(on_node(inputs)).explanation


def test_rollout_of_a_platform_comes_after_the_undo_on_the_node() -> None:
    inputs = static_node({"reservedMemory": reserved_memory("2Gi")})

    advice = first_advice(on_node(inputs, distribution=OPENSHIFT))

    assert advice.undo is not None
    assert restored(advice) == [RESERVED]
    assert "on the node" in advice.undo.introduction
    assert advice.edits


@pytest.mark.parametrize(("release", "is_promised"), [((1, 12, 0), False), ((1, 13, 0), True)])
def test_drift_is_promised_a_repair_only_on_a_talos_that_can_reach_the_file(
    release: tuple[int, int, int], *, is_promised: bool
) -> None:
    inputs = on_node(static_node(RAISED, machine=DRIFT), distribution=TALOS, talos_version=release)

    advice = first_advice(inputs)

    assert SUM in advice.explanation
    assert ("without a drain" in advice.explanation) is is_promised


@pytest.mark.parametrize(("fields", "values"), [({}, []), (RAISED, [SUM])])
def test_options_of_a_reservation_are_meant(fields: dict[str, Any], values: list[str]) -> None:
    options = {"kubeReserved": {"memory": "1Gi"}}

    advice = plan_reservation(on_node(static_node(fields)), reservations=options).advice

    assert advice is not None
    assert restored(advice) == values
    assert "kubectl drain" in programs(advice)


@pytest.mark.parametrize("start", UNIT_MISTAKES)
@pytest.mark.parametrize(
    ("changes", "commands"),
    [
        ({"fields": LOST}, []),
        ({"fields": RAISED}, []),
        ({"checkpoint": b"{"}, []),
        ({"cpu_checkpoint": b"{"}, []),
        ({"machine": DRIFT}, ["memqos rebaseline-checkpoint"]),
        ({"machine": DRIFT, "cpu_checkpoint": b"{"}, ["memqos rebaseline-checkpoint"]),
    ],
)
def test_unit_that_cannot_start_is_fixed_first_and_only_a_drift_gets_steps(
    changes: dict[str, Any], commands: list[str], start: NextStart
) -> None:
    report = validate_checkpoint(on_node(static_node(**changes), next_start=start)).report

    others = [item for item in report.findings if item.code != "unit-invalid"]
    errors = [item for item in others if item.prevents_startup]
    assert errors
    for error in errors:
        assert "/etc/broken" in error.advice.explanation.partition(". ")[0]
        assert programs(error.advice) == commands
        assert not error.advice.edits
        assert error.advice.condition
        assert error.evidence["action"] != "reset"


def test_reservation_does_not_ask_for_a_drain_to_restore_a_lost_policy() -> None:
    notes = plan_reservation(on_node(static_node(LOST))).report.notes

    (message,) = (note.message for note in notes if "memoryManagerPolicy" in note.message)
    assert "validate-checkpoint" in message
    assert "drain" not in message


@pytest.mark.parametrize("start", UNIT_MISTAKES)
def test_reservation_waits_for_the_fix_of_the_unit(start: NextStart) -> None:
    advice = plan_reservation(on_node(static_node(RAISED), next_start=start)).advice

    assert advice is not None
    assert "/etc/broken" in advice.explanation
    assert not advice.steps


def test_undo_on_bottlerocket_has_its_hint_and_its_names() -> None:
    advice = first_advice(on_node(static_node(OTHER_POOL), distribution=BOTTLEROCKET))

    assert "enabled = false" in str(advice.undo)
    assert "system-reserved" in str(advice.undo)
    assert "systemReserved" not in str(advice.undo)


@pytest.mark.parametrize("file", ["/etc/config.json", "/etc/config.json.d/40-nodeadm.conf"])
def test_lines_for_a_json_file_are_members_of_an_object(file: str) -> None:
    fields = {"memoryManagerPolicy": "Static", "reservedMemory": reserved_memory("1Gi")}
    undo = Undo(introduction="Restore these settings", fields=fields, steps=(), follow_up="")
    config = with_source(static_node().resolved.config, is_json_by_file={file: True})
    site = Site(config, files=ConfigFiles(file, content=None))

    advice = place_undo(evolve(fix(str(undo)), undo=undo), site)

    pasted = "{" + "".join(restored(advice)) + '"maxPods": 9}'
    assert json.loads(pasted) == fields | {"maxPods": 9}


def test_malformed_cpu_list_is_corrected_before_any_undo_or_drain() -> None:
    fields = POLICY_NONE | CPU_STATIC | {"reservedSystemCPUs": "first"}

    advice = first_advice(static_node(fields, **cpu_state("static")))

    assert "reservedSystemCPUs" in advice.explanation
    assert (advice.undo, advice.steps) == (None, ())
