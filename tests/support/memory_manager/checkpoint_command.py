"""Convert the vectors of validate.json to the input files of the checkpoint commands."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import yaml

from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE
from tests.support.inputs import vectors as of
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.inputs.vectors import Case, named


COMMAND = "validate-checkpoint"


def kubelet_config(case: Case) -> dict[str, Any]:
    """Convert a vector's settings to a KubeletConfiguration."""
    memory = of.node_reservation(case).get("memory", 0)
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "memoryManagerPolicy": case["policy_name"],
        "memoryManagerPolicyOptions": of.policy_options(case),
        "featureGates": of.gates(case),
        "reservedMemory": [
            {"numaNode": node, "limits": {name: str(value) for name, value in limits.items()}}
            for node, limits in of.reservations(case)
        ],
        "systemReserved": {"memory": str(memory)} if memory else {},
        "evictionHard": {"memory.available": "0%"},
    }


def settings(file: Path) -> list[str | Path]:
    """Return the options that pass a file, kubelet's flags, and a version that accepts both."""
    flags = file.with_name("flags.env")
    flags.write_text('KUBELET_EXTRA_ARGS="--v=2"\n')
    has_gate = DRIFT_TOLERANCE_GATE in file.read_text()
    version = ["--kubelet-version", NEXT_RELEASE] if has_gate else []
    return ["--kubelet-config", file, "--kubelet-config", flags, *version]


def machine_info(case: Case) -> dict[str, Any]:
    """Convert a vector's machine to cAdvisor's MachineInfo."""
    return {
        "topology": [
            {
                "node_id": node["id"],
                "memory": node["memory_bytes"],
                "hugepages": [
                    {"page_size": size["page_size_kib"], "num_pages": size["pages"]}
                    for size in node["hugepages"]
                ],
            }
            for node in case["machine"]["nodes"]
        ]
    }


class QuotingDumper(yaml.SafeDumper):
    """A YAML dumper that quotes all strings, because Kubernetes reads `1e4` as a number."""

    def represent_str(self, data: str) -> yaml.ScalarNode:
        """Represent a string in double quotes."""
        return self.represent_scalar("tag:yaml.org,2002:str", data, style='"')


def inputs(case: Case, directory: Path) -> list[str | Path]:
    """Write a vector's input files, and return the command line that reads them."""
    (directory / "machine.json").write_text(json.dumps(machine_info(case)))
    (directory / "kubelet.json").write_text(json.dumps(kubelet_config(case)))
    (directory / "kubelet.yaml").write_text(yaml.dump(kubelet_config(case), Dumper=QuotingDumper))
    text = of.file_text(case)
    state = directory / "memory_manager_state"
    if text is not None:
        state.write_bytes(text.encode())
    arguments: list[str | Path] = [
        state,
        *(["--first-start"] if text is None else []),
        "--root",
        directory,
        "--machine-info",
        directory / "machine.json",
    ]
    if case.get("iomem") is not None:
        (directory / "iomem").write_bytes(case["iomem"].encode())
        arguments += ["--iomem", directory / "iomem"]
    return [COMMAND, *arguments]


# Every kernel has /proc/iomem, so these vectors describe an incomplete copy.
MISSING_IOMEM = ("iomem/file-missing", "iomem/file-empty")
SEEN = [param for param in named("validate") if param.id not in MISSING_IOMEM]
