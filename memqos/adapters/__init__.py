"""The I/O layer: read files from a node and return plain data for the pure modules.

| Function | Reads |
| --- | --- |
| `read_validation_input` | the checkpoint, NUMA topology, kernel image and configuration |
| `read_boots` | the node's boot record |
| `read_cgroups` | a cgroup v2 tree, for `memqos.memory_qos` |
| `read_oom_tree` | a cgroup v2 tree, for `memqos.oom` |
| `read_recording` | a recording from `memqos watch-oom` |
| `read_kubelet_config` | a KubeletConfiguration with its drop-ins and flags |

`read_validation_input`, `read_boots`, `read_cgroups` and `read_oom_tree` take the root of a node:
``/``, a mounted host, or a snapshot.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.adapters.node.boot_history import read_boots
    from memqos.adapters.node.cgroups import read_cgroups
    from memqos.adapters.node.checkpoint_reader import read_validation_input
    from memqos.adapters.node.kubelet_config import read_kubelet_config
    from memqos.adapters.oom.reader import read_oom_tree, read_recording


__all__ = [
    "read_boots",
    "read_cgroups",
    "read_kubelet_config",
    "read_oom_tree",
    "read_recording",
    "read_validation_input",
]

if not TYPE_CHECKING:  # type checkers would otherwise accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "node.boot_history": "read_boots",
            "node.cgroups": "read_cgroups",
            "node.checkpoint_reader": "read_validation_input",
            "node.kubelet_config": "read_kubelet_config",
            "oom.reader": "read_oom_tree read_recording",
        },
    )
