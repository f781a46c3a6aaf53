"""Try a new drop-in under a bind mount, as docs/kubelet-does-not-start.md describes."""

import subprocess
from pathlib import Path

import pytest

from tests.support.docs.snippets import run_shell, snippet
from tests.support.kubelet import installations as nodes
from tests.support.tools.programs import tool


pytestmark = [pytest.mark.tools, pytest.mark.root]


@pytest.mark.parametrize(
    ("layout", "directory", "drop_in"),
    [
        (nodes.eks, "etc/kubernetes/kubelet/config.json.d", nodes.config_text(nodes.FIELD.fields)),
        (
            nodes.kubeadm_deb,
            "usr/lib/systemd/system/kubelet.service.d",
            nodes.service("ExecStart=", " ".join([nodes.START, *nodes.RAISED.flags])),
        ),
    ],
    ids=["kubelet", "systemd"],
)
def test_fault_in_a_new_drop_in_is_found_without_changing_the_node(
    layout: nodes.Layout, directory: str, drop_in: str, tmp_path: Path
) -> None:
    if subprocess.run([tool("unshare"), "--mount", "true"], check=False).returncode:
        pytest.skip("cannot create a mount namespace")
    nodes.write_node(tmp_path / "node", layout, nodes.HEALTHY)
    check = snippet("docs/kubelet-does-not-start.md", "unshare").removeprefix("sudo ")
    check = check.replace("ORIGINAL", f"node/{directory}")
    check = check.replace("validate-checkpoint", "validate-checkpoint --root node")
    run_shell(f"cp -a node/{directory} COPY", tmp_path)
    (tmp_path / "COPY/90-new.conf").write_text(drop_in)

    assert "error[reserved-memory-invalid]" in run_shell(check, tmp_path, exit_code=1)
    assert run_shell("memqos validate-checkpoint --root node", tmp_path).startswith("OK:")
