"""Tests for ``memqos reserve-memory`` on nodes with a checkpoint."""

import json
import tarfile
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.vectors import v3_text
from tests.support.memory_manager.nodes import copy_node


@pytest.mark.parametrize(
    ("size", "numa_nodes", "blockers"),
    [
        ("1Gi", [0], 0),
        ("15Gi", [1], 0),
        ("17Gi", [], 1),
        ("40Gi", [], 0),
        ("1Gi,hugepages-1Gi=1Gi", [], 0),
    ],
)
def test_pod_size_uses_the_checkpoint_and_changes_nothing(
    size: str, numa_nodes: list[int], blockers: int
) -> None:
    root = CASES / "reserve-memory/admission/node"
    result = memqos("reserve-memory", "--root", root, "--pod-size", size, "-o", "json")
    pod = result.json["pod"]
    assert result.code == (0 if numa_nodes else 1)
    assert (pod["numaNodes"], len(pod["blockedBy"])) == (numa_nodes, blockers)
    assert result.json["kubeletConfiguration"] == {}


@pytest.mark.parametrize(
    "fields", [{"featureGates": {"NoSuchGate": True}}, {"systemReserved": {"memory": "2Gi"}}]
)
def test_pod_size_uses_the_checkpoint_even_if_the_configuration_is_invalid(
    fields: dict[str, Any], tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, **fields)
    result = memqos("reserve-memory", "--root", root, "--pod-size", "17Gi", "-o", "json")
    assert (result.code, len(result.json["pod"]["blockedBy"]), result.json["advice"]) == (
        1,
        1,
        None,
    )
    assert "validate-checkpoint" in result.err


def test_valid_uneven_reservation_is_kept_without_a_drain() -> None:
    result = memqos(
        "reserve-memory", "--root", CASES / "reserve-memory/admission/node", "-o", "json"
    ).json
    assert [node["reservedBytes"] for node in result["numaNodes"]] == [1124 << 20, 0]
    assert result["advice"] is None


@pytest.fixture
def misconfigured(tmp_path: Path) -> Path:
    """Return a node that lacks reservedMemory, and has another error and a damaged CPU state."""
    with tarfile.open(next(CASES.glob("*/none-to-static-first-step/node.tar.gz"))) as tar:
        for member in filter(tarfile.TarInfo.isfile, tar):
            (tmp_path / member.name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / member.name).write_bytes(tar.extractfile(member).read())  # type: ignore[union-attr]
    config = tmp_path / "var/lib/kubelet/config.yaml"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"memoryThrottlingFactor": 90}))
    config.with_name("cpu_manager_state").write_text("")
    return tmp_path


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups", "reserve-memory"])
def test_commands_give_the_same_complete_steps(command: str, misconfigured: Path) -> None:
    document = memqos(command, "--root", misconfigured, "--kubelet-version=1.34", "-ojson").json
    steps = (document.get("advice") or document["findings"][0]["advice"])["steps"]

    assert [step["fields"] for step in steps if step["fields"]] == [
        {
            "memoryThrottlingFactor": 0.9,
            "reservedMemory": [{"numaNode": n, "limits": {"memory": "300Mi"}} for n in (0, 1)],
        }
    ]
    assert [step["argv"][1] for step in steps if "mv" in (step["argv"] or ())] == [
        "/var/lib/kubelet/memory_manager_state",
        "/var/lib/kubelet/cpu_manager_state",
    ]


def test_edit_names_a_file_that_kubelet_reads(misconfigured: Path) -> None:
    config, configz = misconfigured / "var/lib/kubelet/config.yaml", misconfigured / "configz"
    configz.write_text(f'{{"kubeletconfig": {config.read_text()}}}')
    command = ("reserve-memory", "--root", misconfigured, "-ojson")

    assert "(on the node, /var/lib/kubelet/config.yaml)" in memqos(*command).out
    assert str(configz) not in str(memqos(*command, "--kubelet-config", configz).json["advice"])


def test_reservation_that_openshift_adds_stays_unknown_in_a_snapshot(misconfigured: Path) -> None:
    (misconfigured / "var/lib/kubelet/config.yaml").unlink()
    (misconfigured / "etc/kubernetes").mkdir(parents=True)
    (misconfigured / "etc/kubernetes/kubelet.conf").write_text(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
        "authentication: {x509: {clientCAFile: /etc/kubernetes/kubelet-ca.crt}}\n"
    )
    memqos("snapshot", "--root", misconfigured, misconfigured / "node.tar")

    for root in (misconfigured, misconfigured / "node.tar"):
        result = memqos("reserve-memory", "--root", root, "-ojson")
        assert (result.code, result.json["notes"][0]["needs"]) == (3, "reservations")


@pytest.mark.parametrize("size", ["1Mi", "4Gi"])
@pytest.mark.parametrize("policy", ["restricted", "single-numa-node", "best-effort"])
def test_group_that_is_wider_than_the_policy_allows_blocks_any_size(
    policy: str, size: str, tmp_path: Path
) -> None:
    """The only hint is the group, and it is not preferred if one NUMA node would do."""
    root = copy_node("admission", tmp_path, topologyManagerPolicy=policy)
    checkpoint = root / "var/lib/kubelet/memory_manager_state"
    state = json.loads(json.loads(checkpoint.read_text())["data"])
    for node in state["machineState"].values():
        node.update(numberOfAssignments=1, cells=[0, 1])
    for pod in state["entries"].values():
        pod["main"][0]["numaAffinity"] = [0, 1]
    checkpoint.write_text(v3_text(state))

    result = memqos("reserve-memory", "--root", root, "--pod-size", size, "-o", "json").json

    if policy == "best-effort":
        assert result["pod"]["numaNodes"] == [0, 1]
    else:
        (finding,) = result["findings"]
        assert result["pod"]["rejection"] == "TopologyAffinityError"
        assert policy in finding["message"]
        assert "less memory" not in finding["advice"]["explanation"]


def test_reset_for_a_reservation_that_the_file_has_needs_no_edit(tmp_path: Path) -> None:
    root = copy_node(
        "admission",
        tmp_path,
        systemReserved={"memory": "2Gi"},
        kubeReserved={},
        evictionHard={"memory.available": "100Mi"},
        reservedMemory=[{"numaNode": 0, "limits": {"memory": "2148Mi"}}],
    )

    steps = memqos("reserve-memory", "--root", root, "-ojson").json["advice"]["steps"]

    assert not any(step["fields"] for step in steps)
    assert any((step["command"] or "").startswith("mv ") for step in steps)


@pytest.mark.parametrize("dump", [json.dumps, yaml.safe_dump])
def test_edit_has_the_syntax_of_the_file(dump, misconfigured: Path) -> None:
    config = misconfigured / "kubelet.json"
    settings = yaml.safe_load((misconfigured / "var/lib/kubelet/config.yaml").read_bytes())
    config.write_text(dump(settings))
    for node in (("--root", str(misconfigured)), ("--numa-node", "0")):
        text = memqos("reserve-memory", *node, "--kubelet-config", config).out

        assert "Set in" in text
        assert ('"reservedMemory":' in text) is (dump is json.dumps)
