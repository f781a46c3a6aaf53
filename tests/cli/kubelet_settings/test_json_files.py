"""The lines to paste have the syntax of kubelet's file, which its name does not show."""

import json
import re
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet.files import HEADER


# reservedMemory lacks the default eviction threshold.
CONFIG = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "memoryManagerPolicy": "Static",
    "kubeReserved": {"memory": "1Gi"},
}
RESERVED = '"reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}],'


@pytest.mark.parametrize(
    ("command", "names"),
    [
        (["validate-checkpoint"], ["config.json"]),
        (["validate-checkpoint"], ["config.yaml"]),
        (["validate-checkpoint"], ["main.yaml", "40-nodeadm.conf"]),
        (["plan-cgroups", str(EXAMPLES / "ci"), "--capacity=64Gi"], ["config.json"]),
    ],
)
def test_line_that_is_pasted_into_a_json_file_corrects_it(
    tmp_path: Path, command: list[str], names: list[str]
) -> None:
    (tmp_path / "main.yaml").write_text(HEADER)
    file = tmp_path / names[-1]
    file.write_text("{" + RESERVED + json.dumps(CONFIG).removeprefix("{"))
    arguments = [*command, *(f"--kubelet-config={tmp_path / name}" for name in names)]

    (line,) = re.findall(r'(?m)^ +"?reservedMemory"?: .*', memqos(*arguments).out)
    file.write_text(file.read_text().replace(RESERVED, line))

    assert memqos("validate-checkpoint", *arguments[len(command) :]).code == 0
