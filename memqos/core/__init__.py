"""The rules of the three designs, as five pure functions. Start reading here.

Each function takes plain data and returns a decision. Sizes are integers in bytes.

`parse_iomem`, in ``iomem.py``
    How much memory can a reboot move between NUMA nodes? The kernel loads at a random address, so
    the answer follows from the size of its image in ``/proc/iomem``. Source: KEP-6232.

`compare_drift`, in ``drift.py``
    Is the memory of each NUMA node still close enough to the size in kubelet's checkpoint?
    Source: KEP-6232.

`container_memory`, in ``calculator.py``
    Which memory.min, memory.low, memory.high and memory.max does kubelet give a container?
    Source: KEP-2570, and ``generateLinuxContainerResources`` in kubelet.

`evaluate_trigger`, in ``trigger.py``
    Is the memory pressure high enough for the Talos OOM handler to act?
    Source: ``EvaluateTrigger`` in the Talos OOM controller.

`select_victim`, in ``victim.py``
    Which cgroup does Talos kill when it acts?
    Source: ``RankCgroups`` and ``SelectVictim`` in the Talos OOM controller.

The last two take an optional `OOMPolicy`, which holds the CEL expressions. The modules whose names
start with an underscore are helpers. The core knows nothing about files, manifests or findings.
The packages above it read those inputs, call these rules and explain the results.
"""

from typing import TYPE_CHECKING

from memqos.base._util import load_on_demand


if TYPE_CHECKING:
    from memqos.core.calculator import ContainerMemory, container_memory
    from memqos.core.drift import DriftResult, compare_drift
    from memqos.core.expression import CompiledExpression, OOMClass
    from memqos.core.iomem import ImageStatus, KernelImage, Segment, parse_iomem
    from memqos.core.policy import OOMPolicy, TalosRules
    from memqos.core.trigger import ClauseValue, TriggerResult, evaluate_trigger
    from memqos.core.victim import (
        Candidate,
        Eligibility,
        ScoredCandidate,
        Selection,
        select_victim,
    )


__all__ = [
    "Candidate",
    "ClauseValue",
    "CompiledExpression",
    "ContainerMemory",
    "DriftResult",
    "Eligibility",
    "ImageStatus",
    "KernelImage",
    "OOMClass",
    "OOMPolicy",
    "ScoredCandidate",
    "Segment",
    "Selection",
    "TalosRules",
    "TriggerResult",
    "compare_drift",
    "container_memory",
    "evaluate_trigger",
    "parse_iomem",
    "select_victim",
]

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "expression": "CompiledExpression OOMClass",
            "policy": "OOMPolicy TalosRules",
            "calculator": "ContainerMemory container_memory",
            "drift": "DriftResult compare_drift",
            "iomem": "ImageStatus KernelImage Segment parse_iomem",
            "trigger": "ClauseValue TriggerResult evaluate_trigger",
            "victim": "Candidate Eligibility ScoredCandidate Selection select_victim",
        },
    )
