"""The only place that reads or writes the machine.

What programs need, with the record that it gives; the rest is behind the commands.

| function | reads |
| --- | --- |
| `read_validation_input` | what a start of kubelet is decided on |
| `read_boots` | the record of a node's boots |
| `read_cgroups` | a cgroup v2 tree, for `memqos.memory_qos` |
| `read_oom_tree` | the same, for `memqos.oom` |
| `read_recording` | what `memqos watch-oom --record` wrote |
| `read_kubelet_config` | a KubeletConfiguration with its drop-ins and flags |

The first four take the root of a node: ``/``, a mounted host, or a snapshot.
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

if not TYPE_CHECKING:  # or every name would pass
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
