"""One decision covers every setting that depends on a file which memqos has not seen."""

import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.kubelet.sources.flags.conversion import flag_name, format_flag
from memqos.kubelet.validation import validate_config
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_TYPE


pytestmark = pytest.mark.usefixtures("workstation")

type Fields = dict[str, Any]
OK, FAIL, UNKNOWN = 0, 1, 3
SOFT = {"evictionSoft": {"memory.available": "500Mi"}}
ENFORCED = {"enforceNodeAllocatable": ["pods", "kube-reserved"]}
CGROUP = {"kubeReservedCgroup": "/kube.slice"}
AMOUNT = {"kubeReserved": {"memory": "1Gi"}}
CPU_OPTIONS = {"cpuManagerPolicyOptions": {"full-pcpus-only": "true"}}
STATIC_CPU = {"cpuManagerPolicy": "static"}
CPU = {"systemReserved": {"cpu": "1"}}
NO_POLICY = {"memoryManagerPolicy": "None"}


def gate(name: str, *, on: bool = True) -> Fields:
    return {"featureGates": {name: on}}


#: Settings that kubelet 1.38 rejects, and those that cure them.
DEPENDENT: dict[str, tuple[Fields, Fields]] = {
    "grace-period": (SOFT, {"evictionSoftGracePeriod": {"memory.available": "2m"}}),
    "reserved-cgroup": ({**ENFORCED, **AMOUNT}, CGROUP),
    "enforced-amount": ({**ENFORCED, **CGROUP}, AMOUNT),
    "cpu-policy": ({**CPU_OPTIONS, **CPU}, STATIC_CPU),
    "reserved-cpu": (STATIC_CPU, CPU),
    "policy-gate": ({"memoryReservationPolicy": "Hard"}, gate("NodeMemoryReservationPolicy")),
    "swap-gate": (
        {"memorySwap": {"swapBehavior": "WorkloadControlledSwap"}},
        gate("WorkloadControlledSwap"),
    ),
    "topology-gate": (
        {
            "topologyManagerPolicy": "restricted",
            "topologyManagerPolicyOptions": {"numa-allocation-strategy": "none"},
        },
        gate("TopologyManagerPolicyAlphaOptions"),
    ),
    "qos-cgroups": ({"cgroupsPerQOS": False}, {"enforceNodeAllocatable": ["none"]}),
}
#: The verdict for each kind of source, and the settings that pass instead.
SOURCES = {
    "complete": (FAIL, ()),
    "pool": (FAIL, ("reserved-cgroup",)),  # k0s presets kubeReservedCgroup.
    "eks": (FAIL, ("enforced-amount", "reserved-cpu")),
    "drop-in.conf": (UNKNOWN, ("reserved-cpu",)),
    "flags": (UNKNOWN, ("reserved-cpu",)),
    "flags-with-missing-file": (UNKNOWN, ("reserved-cpu",)),
}


def write(path: Path, fields: Fields) -> Path:
    """Write the settings as the kind of source that the file is named after."""
    if path.name.startswith("flags"):
        words = [] if path.name == "flags" else ["kubelet", "--config=/missing.yaml"]
        path.write_text(
            " ".join([*words, *(f"--{format_flag(*item)}" for item in fields.items())])
        )
        return path
    documents = {
        "pool": {"kind": "ClusterConfig", "spec": {"workerProfiles": [{"values": fields}]}},
        "eks": {"kind": "NodeConfig", "spec": {"kubelet": {"config": fields}}},
    }
    path.write_text(json.dumps(documents.get(path.name, {**KUBELET_TYPE, **fields})))
    return path


def codes(*files: Path, version: str = "1.38") -> set[int]:
    """Return the exit codes of both commands."""
    options = [f"--kubelet-version={version}", *(f"--kubelet-config={file}" for file in files)]
    return {memqos(command, *options).code for command in ("plan-cgroups", "validate-checkpoint")}


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize(
    ("name", "source"),
    [
        (name, source)
        for name, (fields, _) in DEPENDENT.items()
        for source in SOURCES
        if not source.startswith("flags") or all(map(flag_name, fields))
    ],
)
def test_unset_cure_has_the_verdict_of_its_source(name: str, source: str, tmp_path: Path) -> None:
    fields, cure = DEPENDENT[name]
    verdict, skipped = SOURCES[source]
    best = UNKNOWN if source == "flags-with-missing-file" else OK

    assert codes(write(tmp_path / source, NO_POLICY | fields)) == {
        best if name in skipped else verdict
    }
    assert codes(write(tmp_path / source, NO_POLICY | fields | cure)) == {best}


@pytest.mark.parametrize(
    ("source", "fields"),
    [
        ("drop-in.conf", {**CPU_OPTIONS, "cpuManagerPolicy": "none"}),
        ("drop-in.conf", {**CPU_OPTIONS, "reservedSystemCPUs": "x"}),
        ("drop-in.conf", {**SOFT, "memoryThrottlingFactor": 90}),
        ("drop-in.conf", {"memoryReservationPolicy": "Hard", **gate("MemoryQoS", on=False)}),
        ("flags", {**SOFT, "evictionSoftGracePeriod": {"nodefs.available": "1m"}}),
    ],
)
def test_overlay_fails_if_no_file_can_cure_it(source: str, fields: Fields, tmp_path: Path) -> None:
    assert codes(write(tmp_path / source, fields)) == {FAIL}


@pytest.mark.parametrize(
    ("version", "fields", "code"),
    [
        ("1.36", {"memoryReservationPolicy": "TieredReservation"}, UNKNOWN),
        ("1.37", gate("PodLevelResources", on=False), UNKNOWN),  # others depend on it by default
        ("1.99", {"memoryManagerPolicyOptions": {"memory-drift-tolerance": "auto"}}, UNKNOWN),
        (
            "1.99",
            {"memoryManagerPolicyOptions": {"memory-drift-tolerance": "auto"}, **NO_POLICY},
            FAIL,
        ),
    ],
)
def test_drop_in_that_depends_on_a_gate(
    version: str, fields: Fields, code: int, tmp_path: Path
) -> None:
    assert codes(write(tmp_path / "complete", fields), version=version) == {FAIL}
    assert codes(write(tmp_path / "drop-in.conf", fields), version=version) == {code}


def test_with_fields_updates_which_fields_are_stated() -> None:
    overlay = parse_kubelet("--cgroups-per-qos=false")
    stated = overlay.with_fields({"enforceNodeAllocatable": ["pods"]})
    reset = stated.with_fields({"enforceNodeAllocatable": None})

    statuses = [validate_config(config, 37).status() for config in (overlay, stated, reset)]
    assert statuses == ["UNKNOWN", "FAIL", "UNKNOWN"]


STATIC_MEMORY = {
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1124Mi"}}],
    **AMOUNT,
}
#: Groups of settings that are valid in any combination.
VALID = [
    STATIC_MEMORY,
    {"memoryThrottlingFactor": 0.8},
    *(fields | cure for name, (fields, cure) in DEPENDENT.items() if name != "qos-cgroups"),
]


@settings(max_examples=40, deadline=None, suppress_health_check=list(HealthCheck))
@given(groups=st.lists(st.sampled_from(VALID), min_size=1), data=st.data())
def test_drop_in_of_a_valid_configuration_never_fails(
    groups: list[Fields], data: st.DataObject, tmp_path: Path
) -> None:
    parts: tuple[Fields, Fields] = ({}, {})
    for group in groups:
        for name, value in group.items():
            part = parts[data.draw(st.booleans())]
            part[name] = part.get(name, {}) | value if isinstance(value, dict) else value
    main, drop_in = map(
        write, (tmp_path / "complete", tmp_path / "drop-in.conf"), parts, strict=True
    )

    assert codes(main, drop_in) == {OK}
    assert codes(drop_in) <= {OK, UNKNOWN}


@pytest.mark.parametrize(("amount", "code"), [("1Gi", OK), ("2Gi", FAIL)])
@pytest.mark.parametrize("output", [(), ("-o", "json")])
def test_static_policies_off_the_node_name_both_state_files(
    amount: str, code: int, output: tuple[str, ...], tmp_path: Path
) -> None:
    fields = {**STATIC_MEMORY, **STATIC_CPU, **CPU, "kubeReserved": {"memory": amount}}
    file = write(tmp_path / "complete", fields)

    for command, expected in (("validate-checkpoint", code), ("reserve-memory", OK)):
        result = memqos(command, "--kubelet-config", file, *output)
        text = result.out + result.err
        assert result.code == expected
        assert all(word in text for word in ("drain", "cpu_manager_state", "memory_manager_state"))
        assert "No action" not in text


@pytest.mark.parametrize(
    ("source", "limit", "code"),
    [
        ("complete", None, FAIL),
        ("drop-in.conf", None, UNKNOWN),
        ("drop-in.conf", "8", FAIL),
        ("drop-in.conf", "9", OK),
    ],
)
def test_another_file_can_allow_nine_numa_nodes(
    source: str, limit: str | None, code: int, tmp_path: Path
) -> None:
    fields = {
        "memoryManagerPolicy": "Static",
        "reservedMemory": [{"numaNode": node, "limits": {"memory": "100Mi"}} for node in range(9)],
        "kubeReserved": {"memory": "800Mi"},
        "topologyManagerPolicy": "restricted",
        "topologyManagerPolicyOptions": {"max-allowable-numa-nodes": limit} if limit else {},
    }

    assert codes(write(tmp_path / source, fields)) == {code}


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
@pytest.mark.parametrize("policy", ["static", "none"])
def test_reset_off_the_node_includes_the_state_of_a_static_cpu_policy(
    command: str, policy: str, tmp_path: Path
) -> None:
    config = write(tmp_path / "complete", {**STATIC_MEMORY, **CPU, "cpuManagerPolicy": policy})
    checkpoint = tmp_path / "memory_manager_state"
    checkpoint.write_text('{"policyName":"None","machineState":{},"checksum":4236770233}')

    steps = memqos(command, "--kubelet-config", config, checkpoint, "-o", "json").out

    assert "memory_manager_state.old" in steps
    assert ("cpu_manager_state.old" in steps) is (policy == "static")


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
def test_named_directory_is_needed_without_a_node_and_can_be_empty(tmp_path, command) -> None:
    (tmp_path / "config.yaml").write_text(json.dumps(KUBELET_TYPE))
    (tmp_path / "flags.env").write_text("KUBELET_EXTRA_ARGS=--config-dir=/etc/kubelet.d\n")
    (tmp_path / "empty").mkdir()

    def exit_code(*names: str) -> int:
        return memqos(command, *(f"--kubelet-config={tmp_path / name}" for name in names)).code

    assert exit_code("config.yaml", "flags.env") == exit_code("empty") == 3
    assert exit_code("config.yaml", "flags.env", "empty") == 0
    assert memqos("plan-cgroups", "--kubelet-config", tmp_path / "flags.env").code == 0
