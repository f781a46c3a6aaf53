"""A fix names the files, flags and directories that this node really uses."""

import shutil
from pathlib import Path

import pytest

from memqos.adapters.node.records import HIERARCHY_RECORD
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet import installations as nodes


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


@pytest.mark.parametrize(
    ("flag", "field", "file"),
    [
        ("--kube-reserved=memory=900Gi", "", "etc/default/kubelet"),
        ("--eviction-hard=memory.available<900Gi", "", "etc/default/kubelet"),
        ("--kube-reserved=memory=900Gi", "systemReserved: {memory: 3Gi}", "etc/default/kubelet"),
        (
            "--kube-reserved=memory=3Gi",
            "systemReserved: {memory: 900Gi}",
            "var/lib/kubelet/config.yaml",
        ),
    ],
)
@pytest.mark.parametrize("policy", ["None", "Static"])
def test_excess_points_to_the_largest_reservation(
    flag: str, field: str, file: str, policy: str, tmp_path: Path
) -> None:
    flags = [f"--memory-manager-policy={policy}", "--reserved-memory=0:memory=1Gi", flag]
    edit = nodes.Edit("excess", starts=False, flags=flags)
    root = nodes.write_node(tmp_path, nodes.kubeadm_deb, edit, is_running=False)
    config = root / nodes.CONFIG
    config.write_text(f"{config.read_text()}{field}\n")

    findings = memqos("validate-checkpoint", "--root", root, "-ojson").json["findings"]

    (excess,) = (item for item in findings if item["code"] == "reservation-exceeds-capacity")
    assert excess["location"]["file"] == str(root / file)


def test_cgroup_v1_gets_both_of_its_fixes(tmp_path: Path) -> None:
    root = copy_node("advised-flag-joins-options/right", tmp_path)
    (root / HIERARCHY_RECORD).write_text("1\n")

    result = memqos("validate-checkpoint", "--root", root, "--kubelet-version", "1.35")

    assert "failCgroupV1: false" in result.out
    assert "systemd.unified_cgroup_hierarchy=1" in result.out
