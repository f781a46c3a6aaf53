"""Guest script: build a Memory Manager checkpoint from /sys and run memqos on it.

Usage:
    memory_manager.py record    write and return the checkpoint of this boot
    memory_manager.py drift     run the commands on that checkpoint after a reboot
    memory_manager.py snapshot  validate the checkpoint of this boot, and take a snapshot
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from memqos.memory_manager.state import Block, ContainerAssignments
from tests.guest.scripts.kubelet import CHECKPOINT, CONFIG, DATABASE, KUBELET, MIB, checkpoint


ENTRIES: ContainerAssignments = {
    **DATABASE,
    "5b0c2f0e-0d0f-4f3f-9d1c-6f6b3c1f0a02": {"cache": (Block((1,), "memory", 128 * MIB),)},
}


def memqos(*arguments: str) -> dict[str, Any]:
    """Run memqos as a user does."""
    command = ["memqos", *arguments, "-o", "json"]
    process = subprocess.run(command, check=False, capture_output=True, text=True)
    if not process.stdout:
        raise SystemExit(process.stderr)
    return {
        "code": process.returncode,
        "document": json.loads(process.stdout),
        "stderr": process.stderr,
    }


def facts() -> dict[str, Any]:
    """Read NUMA memory and the kernel image location without using memqos.

    The image's NUMA node is empty if the image spans two nodes.
    """
    nodes = Path("/sys/devices/system/node")
    totals = {
        directory.name[4:]: int((directory / "meminfo").read_text().split()[3]) * 1024
        for directory in sorted(nodes.glob("node[0-9]*"))
    }
    iomem = Path("/proc/iomem").read_text()
    ((start, _),) = re.findall(r"([0-9a-f]+)-([0-9a-f]+) : Kernel code", iomem)
    ((_, end),) = re.findall(r"([0-9a-f]+)-([0-9a-f]+) : Kernel bss", iomem)
    block = int(Path("/sys/devices/system/memory/block_size_bytes").read_text(), 16)
    image_nodes = {
        directory.parent.name[4:]
        for address in (start, end)
        for directory in nodes.glob(f"node[0-9]*/memory{int(address, 16) // block}")
    }
    image_node = image_nodes.pop() if len(image_nodes) == 1 else ""
    return {"totals": totals, "image": {"node": image_node, "start": start, "end": end}}


def write_while_kubelet_runs() -> dict[str, Any]:
    """Try to write the checkpoint while a kubelet process runs."""
    program = shutil.copy("/usr/bin/sleep", "/run/kubelet")
    with subprocess.Popen([program, "600"]) as process:
        answer = memqos("rebaseline-checkpoint", "--drift-tolerance", "auto", "--write")
        process.kill()
    return {**answer, "pid": process.pid, "checkpoint": CHECKPOINT.read_text()}


def main(command: str) -> None:
    """Write the results as JSON to the file `answer`."""
    saved = Path("/job/in/checkpoint")
    answer = facts()
    (KUBELET / "config.yaml").write_text(CONFIG)
    CHECKPOINT.write_text(saved.read_text() if saved.exists() else checkpoint(ENTRIES))
    if command == "record":
        answer["checkpoint"] = CHECKPOINT.read_text()
        answer["exact"] = memqos("validate-checkpoint")
    elif command == "snapshot":
        answer["inside"] = memqos("validate-checkpoint", "--drift-tolerance", "auto")
        answer["snapshot"] = memqos("snapshot", "snapshot.tar")
    elif answer["image"]["node"] not in ("", Path("/job/in/node").read_text()):
        answer["exact"] = memqos("validate-checkpoint")
        answer["tolerant"] = memqos("validate-checkpoint", "--drift-tolerance", "auto")
        answer["shown"] = memqos("rebaseline-checkpoint", "--drift-tolerance", "auto")
        answer["refused"] = write_while_kubelet_runs()
        answer["rebaselined"] = memqos(
            "rebaseline-checkpoint", "--drift-tolerance", "auto", "--write"
        )
        answer["checkpoint"] = CHECKPOINT.read_text()
        answer["after"] = memqos("validate-checkpoint", "--drift-tolerance", "off")
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main(sys.argv[1])
