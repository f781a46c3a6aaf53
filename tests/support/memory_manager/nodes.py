"""Copy an example node, change it, and validate its checkpoint."""

import re
import shutil
from pathlib import Path
from typing import Any

import yaml

from tests.support.commands.cases import CASES
from tests.support.commands.program import CommandResult, memqos


KUBELET = "var/lib/kubelet"
SWAPS_HEADER = "Filename Type Size Used Priority\n"
#: A node that has drift and the feature gate of KEP-6232, but records no kubelet version.
GATE_WITHOUT_VERSION = CASES / "validate-checkpoint/proposed-gate-with-unknown-version/node"


def write_files(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def copy_node(case: str, directory: Path, **fields: object) -> Path:
    root = shutil.copytree(next(CASES.glob(f"*/{case}/node")), directory / "node")
    configure(root, fields)
    write_files(root, {"proc/swaps": SWAPS_HEADER, "sys/fs/cgroup/cgroup.controllers": "memory"})
    return root


def add_unit(root: Path) -> None:
    """Show that kubelet has no flags besides those in its usual environment files."""
    lines = (
        "[Service]",
        f"EnvironmentFile=-/{KUBELET}/kubeadm-flags.env",
        "EnvironmentFile=-/etc/default/kubelet",
        f"ExecStart=/usr/bin/kubelet --config=/{KUBELET}/config.yaml $KUBELET_EXTRA_ARGS",
    )
    write_files(root, {"etc/systemd/system/kubelet.service": "\n".join(lines)})


def configure(root: Path, fields: dict[str, Any]) -> None:
    path = root / KUBELET / "config.yaml"
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | fields))


def resize(root: Path, *changes_mib: int) -> None:
    for node, change in enumerate(changes_mib):
        path = root / f"sys/devices/system/node/node{node}/meminfo"
        (total,) = re.findall(r"MemTotal:\s*(\d+)", path.read_text())
        path.write_text(f"Node {node} MemTotal: {int(total) + change * 1024} kB\n")


def validate(root: Path) -> CommandResult:
    return memqos("validate-checkpoint", "--root", root, "-o", "json")


STRICT = {"cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"}}


def follow(root: Path, advice: dict[str, Any]) -> None:
    """Apply the edits and the commands for the state files to a copy of a node."""
    for step in advice["steps"]:
        program, *arguments = step["argv"] or [""]
        if step["fields"]:
            configure(root, step["fields"])
        elif program == "mv":
            Path(f"{root}{arguments[0]}").rename(f"{root}{arguments[1]}")
        elif "rebaseline-checkpoint" in arguments:
            assert memqos(*arguments).code == 0


ACTIVE_SWAP = SWAPS_HEADER + "/swap.img file 1024 0 -2\n"


HEAD = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
STATIC = f"{HEAD}memoryManagerPolicy: Static\n"
FRACTION = (
    f"{STATIC}systemReserved: {{memory: 1436Mi}}\n"
    "reservedMemory: [{numaNode: 0, limits: {memory: 1.5Gi}}]\n"
)
