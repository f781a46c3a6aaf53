"""Validate a checkpoint with data that your program collects itself.

For each NUMA node, list every hugepage size in /sys/devices/system/node/nodeN/hugepages. Include
the sizes that have zero pages, because kubelet records those too.

The other fields of `ValidationInput` are optional. An outdated `cpu_manager_state` also keeps
kubelet from starting. To check that file, pass `cpu_checkpoint` and `online_cpus`.
"""

from pathlib import Path

from memqos import Hugepages, Machine, NUMANode, ValidationInput, parse_iomem, validate_checkpoint


root = Path("examples/worker-1/rebooted")
checkpoint = (root / "var/lib/kubelet/memory_manager_state").read_text()
iomem = (root / "proc/iomem").read_text()
config = (root / "var/lib/kubelet/config.yaml").read_text()

pools = (Hugepages(page_size_kib=2048, pages=0), Hugepages(page_size_kib=1048576, pages=0))
nodes = (
    NUMANode(0, memory_bytes=1997196 * 1024, hugepages=pools),  # MemTotal in nodeN/meminfo
    NUMANode(1, memory_bytes=2025468 * 1024, hugepages=pools),
)
inputs = ValidationInput(
    machine=Machine(nodes, capacity_bytes=4022664 * 1024),  # MemTotal in /proc/meminfo
    checkpoint=checkpoint.encode(),
    kernel_image=parse_iomem(iomem),
    config=config,
    kubelet_version="1.34",
)
validation = validate_checkpoint(inputs)
assert not validation.starts
assert validation.result.reason == "total-differs"
assert validation.report.findings[0].evidence["action"] == "rebaseline"
