"""plan-cgroups and validate-checkpoint give the same verdict on node pools and their overlays."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from memqos.kubelet.sources.flags.conversion import format_flag
from tests.support.commands.program import CommandResult, memqos
from tests.support.inputs.archives import extract_archive
from tests.support.kubelet.header import KUBELET_HEADER, KUBELET_TYPE
from tests.support.memory_manager.nodes import HEAD
from tests.support.memory_qos.plan_command import deployment, plan, stream
from tests.support.memory_qos.plans import resources


pytestmark = pytest.mark.usefixtures("in_tmp_path", "workstation")

type Settings = dict[str, Any]
COMMANDS = ("plan-cgroups", "validate-checkpoint")
NODE = Path(__file__).parents[3] / "examples" / "nodes" / "drifted"
OK, FAIL, UNKNOWN = 0, 1, 3
RESERVATIONS = {
    "systemReserved": {"memory": "512Mi"},
    "kubeReserved": {"memory": "256Mi"},
    "evictionHard": {"memory.available": "256Mi"},
}
#: The KubeletSystemReserved constants of Talos.
TALOS = {"cpu": "50m", "ephemeral-storage": "256Mi", "pid": "100"}
STATIC = {"memoryManagerPolicy": "Static", **RESERVATIONS}


def reserved(amount: str) -> Settings:
    """Return the setting that reserves `amount` on NUMA node 0."""
    return {"reservedMemory": [{"numaNode": 0, "limits": {"memory": amount}}]}


def arguments(settings: Settings) -> list[str]:
    """Spell settings as flags, without the dashes."""
    return [format_flag(name, value) for name, value in settings.items()]


def flag_map(settings: Settings) -> dict[str, str]:
    """Spell settings as a mapping of flags."""
    return dict(argument.split("=", 1) for argument in arguments(settings))


def registration(settings: Settings) -> Settings:
    """Return the part of a kubeadm object that has kubelet's flags."""
    return {"nodeRegistration": {"kubeletExtraArgs": flag_map(settings)}}


def talos(settings: Settings) -> Settings:
    """Return a Talos patch for a worker."""
    return {"machine": {"type": "worker", "kubelet": {"extraConfig": settings}}}


POOLS: dict[str, Callable[[Settings], object]] = {
    "nodeconfig": lambda s: {"kind": "NodeConfig", "spec": {"kubelet": {"config": s}}},
    "eksctl": lambda s: {"kind": "ClusterConfig", "nodeGroups": [{"kubeletExtraConfig": s}]},
    "karpenter-class": lambda s: {"kind": "EC2NodeClass", "spec": {"kubelet": s}},
    "karpenter-pool": lambda s: {
        "kind": "NodePool",
        "spec": {"template": {"spec": {"kubelet": s}}},
    },
    "k0s": lambda s: {"kind": "ClusterConfig", "spec": {"workerProfiles": [{"values": s}]}},
    "k3s": lambda s: {"kubelet-arg": arguments(s)},
    "openshift": lambda s: {"kind": "KubeletConfig", "spec": {"kubeletConfig": s}},
    "talos": lambda s: {"version": "v1alpha1", **talos(s)},
}
OVERLAYS: dict[str, Callable[[Settings], object]] = {
    "flags": lambda s: " ".join(f"--{argument}" for argument in arguments(s)),
    "10-drop-in.conf": lambda s: {**KUBELET_TYPE, **s},
    "k3s-drop-in": lambda s: {"kubelet-arg+": arguments(s)},
    "talos-patch": talos,
    "talos-patch-with-version": lambda s: {
        "version": "v1alpha1",
        "machine": {"kubelet": {"extraConfig": s}},
    },
    "init": lambda s: {"kind": "InitConfiguration", **registration(s)},
    "join": lambda s: {"kind": "JoinConfiguration", **registration(s)},
}
FORMATS = POOLS | OVERLAYS
#: The pools whose tool reserves memory and CPU by itself.
ADDING = ("nodeconfig", "eksctl", "karpenter-class", "karpenter-pool", "openshift")


def write(name: str, settings: Settings) -> str:
    """Write settings in a format, and return the name of the file."""
    content = FORMATS[name](settings)
    Path(name).write_text(content if isinstance(content, str) else json.dumps(content, indent=1))
    return name


def check(*files: str) -> list[CommandResult]:
    """Run both commands on the files."""
    options = [option for file in files for option in ("--kubelet-config", file)]
    return [memqos(command, *options, "-o", "json") for command in COMMANDS]


def codes(*files: str) -> list[int]:
    """Return the exit codes of both commands."""
    return [result.code for result in check(*files)]


@pytest.mark.parametrize("name", FORMATS)
def test_matching_total_is_ok(name: str) -> None:
    assert codes(write(name, STATIC | reserved("1Gi"))) == [OK, OK]


@pytest.mark.parametrize("settings", [{}, reserved("3Gi")], ids=["missing", "wrong"])
@pytest.mark.parametrize("name", POOLS)
def test_pool_with_another_total_fails_with_the_total(name: str, settings: Settings) -> None:
    for result in check(write(name, STATIC | settings)):
        (finding,) = result.json["findings"]
        assert (result.code, finding["code"]) == (FAIL, "reserved-memory-invalid")
        assert '"1Gi"' in finding["message"]
        assert "no other file" in finding["message"]


@pytest.mark.parametrize("name", OVERLAYS)
def test_overlay_without_reserved_memory_is_unknown(name: str) -> None:
    assert codes(write(name, STATIC)) == [UNKNOWN, UNKNOWN]


@pytest.mark.parametrize("name", OVERLAYS)
def test_overlay_with_another_total_fails_only_if_flags_set_all_terms(name: str) -> None:
    expected = FAIL if name in ("flags", "k3s-drop-in", "init", "join") else UNKNOWN

    assert codes(write(name, STATIC | reserved("3Gi"))) == [expected, expected]


@pytest.mark.parametrize("name", ADDING)
def test_pool_without_the_amount_that_its_tool_adds_is_unknown(name: str) -> None:
    settings = {"memoryManagerPolicy": "Static", **reserved("100Mi")}

    assert codes(write(name, settings)) == [UNKNOWN, UNKNOWN]


@pytest.mark.parametrize("amount", ["1Gi", "3Gi"])
def test_pool_that_names_a_missing_file_is_not_ok_until_it_is_passed(amount: str) -> None:
    pool = {"kubelet-arg": ["config=/etc/main.conf", *arguments(STATIC | reserved(amount))]}
    Path("pool").write_text(json.dumps(pool))
    Path("main.conf").write_text(KUBELET_HEADER)

    # The flags set all terms of the total, so no file can correct a wrong one.
    assert codes("pool") == [UNKNOWN if amount == "1Gi" else FAIL] * 2
    assert codes("pool", "main.conf") == [OK if amount == "1Gi" else FAIL] * 2


@pytest.mark.parametrize("name", ["flags", "10-drop-in.conf", "init"])
@pytest.mark.parametrize("main", ["config.yaml", "kubelet.conf"])
def test_overlay_fails_together_with_the_main_file(name: str, main: str) -> None:
    Path(main).write_text(KUBELET_HEADER)

    assert codes(main, write(name, STATIC)) == [FAIL, FAIL]


@pytest.mark.parametrize("name", ["talos-patch", "10-drop-in.conf"])
def test_overlay_with_an_invalid_setting_fails_whatever_its_total(name: str) -> None:
    assert codes(write(name, STATIC | {"memoryThrottlingFactor": 90})) == [FAIL, FAIL]


@pytest.mark.parametrize("name", FORMATS)
def test_only_a_pool_without_a_policy_has_the_policy_none(name: str) -> None:
    assert codes(write(name, RESERVATIONS)) == [OK, OK if name in POOLS else UNKNOWN]


@pytest.mark.parametrize(
    ("settings", "code"),
    [({}, UNKNOWN), (reserved("1Gi"), UNKNOWN), ({"memoryManagerPolicy": "None"}, FAIL)],
    ids=["no-policy", "only-reserved-memory", "stated-policy"],
)
@pytest.mark.parametrize("name", sorted(POOLS.keys() - {"k3s"}))  # It needs a node of k3s.
def test_pool_fails_beside_a_static_checkpoint_only_if_it_states_another_policy(
    name: str, settings: Settings, code: int
) -> None:
    file = write(name, RESERVATIONS | settings)

    assert memqos("validate-checkpoint", "--root", NODE, "--kubelet-config", file).code == code


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("stated", [{}, {"failSwapOn": True}], ids=["unset", "stated"])
@pytest.mark.parametrize("name", FORMATS)
def test_swap_fails_only_a_pool_that_is_known_to_refuse_it(name: str, stated: Settings) -> None:
    file = write(name, RESERVATIONS | stated)
    fails = name == "nodeconfig" or (name in POOLS and bool(stated))

    result = memqos(
        "plan-cgroups", "--capacity=memory=32Gi,swap=8Gi", "--kubelet-config", file, "-o", "json"
    )

    found = [finding["code"] for finding in result.json["findings"]]
    assert (result.code, "swap-refused" in found) == (FAIL if fails else OK, fails)


def advised_fields(result: CommandResult) -> Settings:
    """Return the settings that the only finding advises."""
    (finding,) = result.json["findings"]
    edits = [step["fields"] for step in finding["advice"]["steps"] if step["fields"]]
    return {name: value for edit in edits for name, value in edit.items()}


@pytest.mark.parametrize("machine", [{}, {"type": "worker"}], ids=["any-type", "worker"])
@pytest.mark.parametrize("config", [{}, {"systemReserved": {}}], ids=["absent", "empty"])
def test_new_reservation_keeps_the_other_defaults_of_talos(
    machine: Settings, config: Settings
) -> None:
    kubelet = {"extraConfig": {"cpuManagerPolicy": "static", **config}}
    Path("patch").write_text(json.dumps({"machine": {**machine, "kubelet": kubelet}}))

    result = memqos(
        *("reserve-memory", "--kubelet-config", "patch", "--numa-node", "0"),
        *("--system-reserved", "memory=1Gi", "-o", "json"),
    )

    assert result.json["kubeletConfiguration"]["systemReserved"] == {**TALOS, "memory": "1Gi"}


@pytest.mark.parametrize(
    ("name", "settings", "expected"),
    [
        ("k0s", {}, {"memory": "924Mi"}),
        ("k0s", {"systemReserved": {"cpu": "1"}}, {"cpu": "1", "memory": "924Mi"}),
        ("k0s", {"evictionHard": {"memory.available": "512Mi"}}, {"memory": "512Mi"}),
        ("k3s", {}, {"memory": "1Gi"}),  # no eviction threshold
        ("talos", {"cpuManagerPolicy": "static"}, {**TALOS, "memory": "924Mi"}),
    ],
)
def test_reserved_memory_without_reservations_gets_matching_ones(
    name: str, settings: Settings, expected: Settings
) -> None:
    settings = {"memoryManagerPolicy": "Static", **reserved("1Gi"), **settings}
    file = write(name, settings)
    plan = memqos("reserve-memory", "--kubelet-config", file, "-o", "json")

    for fields in (*map(advised_fields, check(file)), plan.json["kubeletConfiguration"]):
        assert settings | fields == settings | {"systemReserved": expected}
    assert codes(write(name, settings | {"systemReserved": expected})) == [OK, OK]


@pytest.mark.parametrize(
    ("settings", "total"),
    [
        (reserved("50Mi"), "100Mi"),
        (reserved("1Gi") | {"kubeReserved": {"memory": "28Mi"}}, "128Mi"),
    ],
    ids=["below-threshold", "stated-reservation"],
)
def test_reserved_memory_is_replaced_otherwise(settings: Settings, total: str) -> None:
    for result in check(write("k0s", {"memoryManagerPolicy": "Static", **settings})):
        assert advised_fields(result) == reserved(total)


@pytest.mark.parametrize("name", FORMATS)
def test_static_cpu_policy_without_reserved_cpu_fails_a_pool_that_adds_none(name: str) -> None:
    settings = {"cpuManagerPolicy": "static", "memoryManagerPolicy": "None", **RESERVATIONS}
    fails = name in POOLS and name not in ADDING

    results = check(write(name, settings))

    assert [result.code for result in results] == [FAIL if fails else OK] * 2
    for result in results if fails else ():
        assert not advised_fields(result)  # Only the operator knows how many CPUs to reserve.
    reserved_cpus = {"reservedSystemCPUs": "0", "kubeReservedCgroup": ""}
    assert codes(write(name, settings | reserved_cpus)) == [OK, OK]


@pytest.mark.parametrize(
    ("name", "settings", "code"),
    [
        ("k0s", {"kubeReserved": {"cpu": "10m"}}, OK),
        ("k0s", {"reservedSystemCPUs": "0", "kubeReservedCgroup": ""}, OK),
        ("k0s", {"systemReserved": {"cpu": "0"}}, FAIL),
        ("talos", {}, OK),
    ],
)
def test_static_cpu_policy_accepts_any_amount_above_zero(
    name: str, settings: Settings, code: int
) -> None:
    assert codes(write(name, {"cpuManagerPolicy": "static", **settings})) == [code, code]


@pytest.mark.parametrize(
    ("name", "cgroup", "advised"),
    [("k0s", None, ""), ("k0s", "/kube", ""), ("eksctl", "/kube", None)],
)
def test_only_k0s_needs_an_empty_string_to_clear_the_reserved_cgroup(
    name: str, cgroup: str | None, advised: str | None
) -> None:
    settings = {"reservedSystemCPUs": "0", "kubeReservedCgroup": cgroup}
    for fields in map(advised_fields, check(write(name, settings))):
        assert fields["kubeReservedCgroup"] == advised
        assert codes(write(name, settings | fields)) == [OK, OK]


@pytest.mark.parametrize("has_unit", [False, True])
def test_static_cpu_policy_is_checked_on_a_node_only_if_its_flags_are_visible(
    *, has_unit: bool
) -> None:
    config = Path("node/var/lib/kubelet/config.yaml")
    config.parent.mkdir(parents=True)
    config.write_text(HEAD + "cpuManagerPolicy: static\n")
    if has_unit:
        unit = Path("node/etc/systemd/system/kubelet.service")
        unit.parent.mkdir(parents=True)
        unit.write_text("[Service]\nExecStart=/kubelet --config=/var/lib/kubelet/config.yaml\n")

    result = memqos("validate-checkpoint", "--root", "node", "--first-start", "-o", "json")

    found = [finding["code"] for finding in result.json["findings"]]
    assert found == (["reservation-invalid"] if has_unit else [])


@pytest.mark.parametrize("name", ["10-drop-in.conf", "nodeconfig", "eksctl"])
def test_misspelled_field_is_a_warning_even_if_it_is_the_only_field(name: str) -> None:
    plan, _ = check(write(name, {"memoryThrotlingFactor": 0.8}))

    assert [finding["code"] for finding in plan.json["findings"]] == ["unknown-kubelet-field"]


@pytest.mark.parametrize(
    ("field", "typo", "correction"),
    [("cpuManagerPolicy", "Static", "static"), ("topologyManagerPolicy", "None", "none")],
)
@pytest.mark.parametrize("name", ["nodeconfig", "talos-patch", "flags"])
def test_invalid_policy_fails_beside_an_unknown_total_and_is_the_only_fix(
    name: str, field: str, typo: str, correction: str
) -> None:
    for result in check(write(name, {"memoryManagerPolicy": "Static", field: typo})):
        assert (result.code, advised_fields(result)) == (FAIL, {field: correction})


@pytest.mark.parametrize(("policy", "fails"), [(None, True), ("none", True), ("static", False)])
def test_plan_trusts_a_node_whose_cpu_state_has_the_static_policy(
    policy: str | None, *, fails: bool
) -> None:
    extract_archive(Path(__file__).parents[2] / "data/usage/node.tar.gz", "node")
    state = Path("node/var/lib/kubelet/cpu_manager_state")
    state.unlink(missing_ok=True)
    if policy:
        state.write_text(json.dumps({"policyName": policy, "defaultCpuSet": "0", "checksum": 0}))
    file = Path("command")
    file.write_text("kubelet --cpu-manager-policy=static")

    def is_refused(option: str) -> bool:
        result = memqos("plan-cgroups", "--root", "node", option, file, "-o", "json")
        return "reservation-invalid" in [finding["code"] for finding in result.json["findings"]]

    assert is_refused("--kubelet-config") == fails
    assert is_refused("--diff")


@pytest.mark.parametrize(("replicas", "code"), [(3, OK), (5, FAIL)])
def test_capacity_bounds_the_protected_total_of_a_pool_with_unknown_reservations(
    replicas: int, code: int, tmp_path: Path
) -> None:
    pool = tmp_path / "pool.json"
    pool.write_text(json.dumps(POOLS["nodeconfig"]({"maxPods": 58})))
    manifests = stream(deployment(replicas=replicas, **resources("4Gi", "8Gi")))
    options = "--capacity=16Gi --replicas --memory-reservation-policy=TieredReservation"

    result = plan(manifests, "--kubelet-config", pool, *options.split())

    codes = {item["code"] for item in result.json["findings"]}
    assert (result.code, "protection-exceeds-allocatable" in codes) == (code, code == FAIL)
    assert result.json["nodeAllocatableBytes"] is None
