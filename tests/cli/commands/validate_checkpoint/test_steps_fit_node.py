"""A fix names the files, flags and directories that this node really uses."""

import shutil
from pathlib import Path

import pytest

from tests.support.cases import CASES
from tests.support.program import memqos


pytestmark = pytest.mark.usefixtures("as_root", "workstation")


def copy_node(name: str, directory: Path) -> Path:
    return shutil.copytree(CASES / "validate-checkpoint" / name, directory / "node")


def test_draft_that_reserves_more_cpus_is_installed_before_the_start(tmp_path: Path) -> None:
    root = copy_node("drafted-cpu-option-is-not-installed/node", tmp_path)
    config = (
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
        "cpuManagerPolicy: static\ncpuManagerPolicyOptions: {strict-cpu-reservation: 'true'}\n"
    )
    (root / "var/lib/kubelet/config.yaml").write_text(config + "kubeReserved: {cpu: 500m}")
    draft = tmp_path / "draft.yaml"

    def count_steps(cpu: str) -> int:
        draft.write_text(config + f"kubeReserved: {{cpu: {cpu}}}")
        result = memqos("validate-checkpoint", "--root", root, "--kubelet-config", draft, "-ojson")
        return len(result.json["findings"][0]["advice"]["steps"])

    assert count_steps("1500m") == count_steps("900m") + 1


@pytest.mark.parametrize("root_dir", ["/data/kubelet", "data/kubelet"], ids=["known", "relative"])
def test_reset_of_a_named_checkpoint_stays_in_its_directory(root_dir: str, tmp_path: Path) -> None:
    root = copy_node("reset-names-the-default-directory/node", tmp_path)
    flags = root / "etc/default/kubelet"
    flags.write_text(flags.read_text().replace("/data/kubelet", root_dir))

    result = memqos(
        "validate-checkpoint", root / "data/kubelet/memory_manager_state", "--root", root
    )

    assert "mv /data/kubelet/memory_manager_state" in result.out
