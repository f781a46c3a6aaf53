"""The answer for a configuration that kubelet rejects whatever its reservation is."""

from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.kubelet.files import HEADER, make_node, static_config


@pytest.mark.parametrize("option", ["--pod-size=1Mi", "--kube-reserved=memory=100Mi"])
@pytest.mark.parametrize(
    "line",
    ["featureGates: {CPUManager: true}", "cpuManagerPolicy: Static\nreservedSystemCPUs: '0'"],
)
def test_error_fails_the_result_but_keeps_the_reservation(
    tmp_path: Path, option: str, line: str
) -> None:
    make_node(tmp_path / "node", [static_config(), HEADER + line])

    result = memqos("reserve-memory", tmp_path / "node", option, "-ojson")

    (finding,) = result.json["findings"]
    assert result.code == 1
    assert finding["setting"].startswith(line.partition(":")[0])
    assert result.json["numaNodes"][0]["reservedBytes"] > 0


@pytest.mark.parametrize("command", ["reserve-memory", "validate-checkpoint"])
@pytest.mark.parametrize("gate", ["TopologyManager", "KMSv2"])
def test_advice_for_a_removed_gate_is_to_remove_it(
    tmp_path: Path, command: str, gate: str
) -> None:
    make_node(tmp_path / "node", [static_config(), f"{HEADER}featureGates: {{{gate}: true}}"])

    result = memqos(command, tmp_path / "node")

    assert f'Remove "{gate}: true"' in result.out


@pytest.mark.parametrize(
    ("options", "codes"), [([], ["reservation-invalid"]), (["--kube-reserved=cpu=1"], [])]
)
def test_static_cpu_policy_needs_a_cpu_reservation(
    tmp_path: Path, options: list[str], codes: list[str]
) -> None:
    file = tmp_path / "kubelet.yaml"
    file.write_text(f"{HEADER}memoryManagerPolicy: Static\ncpuManagerPolicy: static\n")

    result = memqos(
        "reserve-memory", "--kubelet-config", file, "--numa-node=0", *options, "-ojson"
    )

    assert [item["code"] for item in result.json["findings"]] == codes


def test_fractional_total_is_refused_without_rounding_it(tmp_path: Path) -> None:
    make_node(tmp_path / "node", [static_config()])
    reservations = ("--kube-reserved=memory=1.1Gi", "--system-reserved=memory=100Mi")

    result = memqos("reserve-memory", tmp_path / "node", *reservations)

    assert result.code == 1
    assert "1390831206400m" in result.out  # 1.1Gi + 100Mi + the eviction threshold of 100Mi
