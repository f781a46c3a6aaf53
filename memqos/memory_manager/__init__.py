"""kubelet's Memory Manager: will kubelet start with its checkpoint, and if not, what helps?

=====================  ======================================================================
`validate_start`       Does kubelet start with this checkpoint on this machine, and why not?
`advise`               What is the next step?
`rebaseline`           Which checkpoint would let it start?
`derive_tolerance`     How much drift does ``memory-drift-tolerance: auto`` allow?
`forecast_reboot`      Does kubelet still start after the next reboot?
`reserve_memory`       Which ``reservedMemory`` adds up, and what is left for pods?
`explain_log`          The same questions, with nothing but kubelet's log.
`node_result`          The decision on one node, for `report_drift`.
`report_drift`         How far do the nodes of a fleet drift, and which refuse to start?
=====================  ======================================================================

>>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
>>> machine = Machine((node,), capacity_bytes=8 << 30)
>>> start = Start(machine=machine, checkpoint=None, kernel_image=None, config=None)
>>> validate_start(start).message
'kubelet starts and writes a fresh machine state: there is none to compare'

What cannot be understood raises `memqos.errors.InputError`. Sizes are bytes.
`memqos.adapters.read_start` makes a `Start` of a node or of a saved snapshot.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.memory_manager.config import DriftAssumption
    from memqos.memory_manager.fleet.report import DriftReport, report_drift
    from memqos.memory_manager.fleet.results import NodeFailure, NodeResult, node_result, what_if
    from memqos.memory_manager.iomem import KernelImage, derive_tolerance
    from memqos.memory_manager.kubelet_log import LogAnswer, explain_log
    from memqos.memory_manager.machine import Hugepages, Machine, NUMANode, parse_machine_info
    from memqos.memory_manager.reasons import Verdict
    from memqos.memory_manager.reboot.forecast import (
        Forecast,
        Landing,
        Outcome,
        forecast_reboot,
        prepare_reboot,
    )
    from memqos.memory_manager.reboot.history import Boot
    from memqos.memory_manager.remediation.advice import Action, Advice, advise
    from memqos.memory_manager.remediation.rebaseline import Rebaselined, rebaseline
    from memqos.memory_manager.remediation.reserved_memory import Reservation, reserve_memory
    from memqos.memory_manager.result import StartDecision
    from memqos.memory_manager.validate import Start, validate_start


__all__ = [
    "Action",
    "Advice",
    "Boot",
    "DriftAssumption",
    "DriftReport",
    "Forecast",
    "Hugepages",
    "KernelImage",
    "Landing",
    "LogAnswer",
    "Machine",
    "NUMANode",
    "NodeFailure",
    "NodeResult",
    "Outcome",
    "Rebaselined",
    "Reservation",
    "Start",
    "StartDecision",
    "Verdict",
    "advise",
    "derive_tolerance",
    "explain_log",
    "forecast_reboot",
    "node_result",
    "parse_machine_info",
    "prepare_reboot",
    "rebaseline",
    "report_drift",
    "reserve_memory",
    "validate_start",
    "what_if",
]

if not TYPE_CHECKING:  # or every name would pass
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "config": "DriftAssumption",
            "fleet.report": "DriftReport report_drift",
            "fleet.results": "NodeFailure NodeResult node_result what_if",
            "iomem": "KernelImage derive_tolerance",
            "kubelet_log": "LogAnswer explain_log",
            "machine": "Hugepages Machine NUMANode parse_machine_info",
            "reasons": "Verdict",
            "reboot.forecast": "Forecast forecast_reboot Landing Outcome prepare_reboot",
            "reboot.history": "Boot",
            "remediation.advice": "Action Advice advise",
            "remediation.rebaseline": "Rebaselined rebaseline",
            "remediation.reserved_memory": "Reservation reserve_memory",
            "result": "StartDecision",
            "validate": "Start validate_start",
        },
    )
