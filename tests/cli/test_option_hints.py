"""Tests that warnings and per-node errors name the option that resolves them."""

from pathlib import Path

from tests.support.program import memqos


NODE = Path(__file__).parents[2] / "examples/kep-6232"


def test_checkpoint_compared_with_this_machine_suggests_root(tmp_path: Path) -> None:
    (tmp_path / "pods").mkdir()
    checkpoint = tmp_path / "memory_manager_state"
    checkpoint.write_text("{")
    answer = memqos("validate-checkpoint", checkpoint, "--memory-manager-policy", "None")
    assert "this machine. Pass the checkpoint's node with --root" in answer.err


def test_machine_info_without_iomem_suggests_iomem_on_stderr_only() -> None:
    machine = b'{"memory_capacity": 4096, "topology": [{"node_id": 0, "memory": 4096}]}'
    checkpoint = NODE / "var/lib/kubelet/memory_manager_state"
    answer = memqos(
        "validate-checkpoint", checkpoint, "--machine-info", "-", "-o", "json", stdin=machine
    )
    assert "/proc/iomem. Pass a copy with --iomem." in answer.err
    assert "--iomem" not in "".join(answer.json["warnings"])


def test_forecast_with_partial_configuration_suggests_kubelet_config(tmp_path: Path) -> None:
    flags = tmp_path / "flags"
    flags.write_text("--kube-reserved=memory=1Gi")
    answer = memqos("forecast-reboot", NODE, "--kubelet-config", flags)
    assert answer.code == 3
    assert "Pass --kubelet-config." in " ".join(answer.err.split())
