"""The I/O layer. Most functions take the root of a node: ``/``, a mounted host, or a snapshot.

- `diagnose_node` gives the result of ``memqos doctor``.
- `audit_node` gives the result of ``memqos audit-cgroups``.
- `validate_node` gives the result of ``memqos validate-checkpoint``.
- `rebaseline_node` gives the result of ``memqos rebaseline-checkpoint``.
- `select_node_victim` gives the result of ``memqos select-victim``.

`plan_repository` takes the paths of manifests, and gives the result of ``memqos plan-cgroups``.

`read_cgroups`, `read_numa_sizes` and `read_validation_input` only read a pure function's input.
"""

from typing import TYPE_CHECKING

from memqos.base._util import load_on_demand


if TYPE_CHECKING:
    from memqos.adapters.doctor import diagnose_node
    from memqos.adapters.fs.host import Host
    from memqos.adapters.node.audit import audit_node
    from memqos.adapters.node.cgroup.tree import read_cgroups
    from memqos.adapters.node.checkpoint.reader import read_validation_input
    from memqos.adapters.node.checkpoint.rebaseline import rebaseline_node
    from memqos.adapters.node.checkpoint.report import validate_node
    from memqos.adapters.node.memory import read_numa_sizes
    from memqos.adapters.oom.reader import select_node_victim
    from memqos.adapters.repository_plan import PlanOptions, RepositoryPlan, plan_repository


__all__ = [
    "Host",
    "PlanOptions",
    "RepositoryPlan",
    "audit_node",
    "diagnose_node",
    "plan_repository",
    "read_cgroups",
    "read_numa_sizes",
    "read_validation_input",
    "rebaseline_node",
    "select_node_victim",
    "validate_node",
]

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "doctor": "diagnose_node",
            "fs.host": "Host",
            "node.audit": "audit_node",
            "node.cgroup.tree": "read_cgroups",
            "node.checkpoint.reader": "read_validation_input",
            "node.checkpoint.report": "validate_node",
            "node.checkpoint.rebaseline": "rebaseline_node",
            "node.memory": "read_numa_sizes",
            "oom.reader": "select_node_victim",
            "repository_plan": "PlanOptions RepositoryPlan plan_repository",
        },
    )
