"""Edit kubelet's files on a node while real bind mounts show them, as the DaemonSet's do."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.commands.program import PROGRAM
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_manager.nodes import write_files
from tests.support.tools.programs import tool


pytestmark = [pytest.mark.tools, pytest.mark.root]

UNIT = """\
[Service]
EnvironmentFile=-/etc/default/kubelet
ExecStart=/usr/bin/kubelet --config=/var/lib/kubelet/config.yaml $KUBELET_EXTRA_ARGS
"""
MOUNT = """\
mount --bind flags host/etc/default/kubelet
mount --bind drop-ins host/etc/systemd/system/kubelet.service.d
"""
DRIFT = "echo 'Node 0 MemTotal: 32650000 kB' >host/sys/devices/system/node/node0/meminfo"
BAD_FLAG = "s/max-pods=200/kube-reserved=memory=333Mi/"


def run_after(edit: str, arguments: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Mount a healthy node's files, run the script `edit`, and then run memqos."""
    if subprocess.run([tool("unshare"), "--mount", "true"], check=False).returncode:
        pytest.skip("cannot create a mount namespace")
    host = shutil.copytree(EXAMPLES / "before-reboot", directory / "host")
    write_files(host, {"etc/systemd/system/kubelet.service": UNIT, "etc/default/kubelet": ""})
    (host / "etc/systemd/system/kubelet.service.d").mkdir()
    (directory / "drop-ins").mkdir()
    (directory / "flags").write_text("KUBELET_EXTRA_ARGS=--max-pods=200\n")
    script = f"{MOUNT}{edit}\n{PROGRAM} {arguments} --root host --kubelet-version 1.37"
    return subprocess.run(
        [tool("unshare"), "--mount", "sh", "-ec", script],
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


@pytest.mark.parametrize(
    "edit",
    [
        f"sed -i {BAD_FLAG} flags",
        f"sed -i.bak {BAD_FLAG} flags",
        f"mv flags kubelet; sed -i.20270109 {BAD_FLAG} kubelet",
        f"mv flags kubelet; sed -i-e {BAD_FLAG} kubelet",
        f"ln flags copy; sed -i {BAD_FLAG} flags",
        f"sed {BAD_FLAG} flags >bad; cat bad >flags; sed -i /333Mi/d flags",
        "rm flags",
        "rmdir drop-ins; mkdir drop-ins",
    ],
)
def test_replaced_file_has_no_verdict_in_the_metrics(edit: str, tmp_path: Path) -> None:
    result = run_after(edit, "validate-checkpoint -o prometheus", tmp_path)

    assert result.returncode == 3, result
    assert 'reason="mounted-file-replaced"' in result.stdout
    assert "\nmemqos_kubelet_starts" not in result.stdout


@pytest.mark.parametrize("edit", ["true", "echo KUBELET_EXTRA_ARGS=--max-pods=90 >>kubelet.prod"])
def test_target_of_a_link_may_have_a_suffix(edit: str, tmp_path: Path) -> None:
    mount_link = """
        mv flags kubelet.prod; ln -s kubelet.prod link
        umount host/etc/default/kubelet; rm host/etc/default/kubelet
        touch host/etc/default/kubelet; mount --bind link host/etc/default/kubelet
    """

    assert run_after(mount_link + edit, "validate-checkpoint", tmp_path).returncode == 0


@pytest.mark.parametrize("options", ["", "--kubelet-config host/var/lib/kubelet/config.yaml"])
def test_screen_names_the_replaced_file_and_the_way_out(options: str, tmp_path: Path) -> None:
    result = run_after(f"sed -i {BAD_FLAG} flags", f"validate-checkpoint {options}", tmp_path)

    assert result.returncode == 3, result
    assert "/etc/default/kubelet" in result.stdout + result.stderr
    assert "Restart" in result.stdout + result.stderr


@pytest.mark.parametrize(
    ("edit", "code", "reason"),
    [
        ("echo KUBELET_EXTRA_ARGS=--max-pods=90 >>flags", 0, "equal"),
        (f"sed {BAD_FLAG} flags >bad; cat bad >flags", 1, "reserved-memory-mismatch"),
        ("touch drop-ins/a.conf; sed -i /a/d drop-ins/a.conf", 0, "equal"),
        (f"sed -i /a/d flags; {DRIFT}", 1, "total-differs"),
    ],
    ids=["in-place", "bad-in-place", "in-a-mounted-directory", "drift-despite-replacement"],
)
def test_what_the_pod_still_sees_has_a_verdict(
    edit: str, code: int, reason: str, tmp_path: Path
) -> None:
    result = run_after(edit, "validate-checkpoint -o json", tmp_path)

    assert (result.returncode, json.loads(result.stdout)["reason"]) == (code, reason)
