"""kubelet's Memory Manager: will kubelet start with its checkpoint, and if not, what helps?

=====================  ======================================================================
`validate_start`       Does kubelet start with this checkpoint on this machine, and why not?
`advise`               What is the next step?
`rebaseline`           Which checkpoint would let it start?
`derive_tolerance`     How much drift does ``memory-drift-tolerance: auto`` allow?
`forecast_reboot`      Does kubelet still start after the next reboot?
`reserve_memory`       Which ``reservedMemory`` adds up, and what is left for pods?
`admit_container`      Does kubelet admit a Guaranteed pod, and if not, what blocks it?
`explain_log`          The same questions, with nothing but kubelet's log.
`node_result`          The decision on one node, for `report_drift`.
`report_drift`         How far do the nodes of a fleet drift, and which refuse to start?
=====================  ======================================================================

>>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
>>> machine = Machine((node,), capacity_bytes=8 << 30)
>>> start = Start(machine=machine, checkpoint=None, kernel_image=None, config=None)
>>> validate_start(start).message
'the startup checks pass: kubelet writes a fresh machine state, as there is none to compare'

What cannot be understood raises `memqos.errors.InputError`. Sizes are bytes.
`memqos.adapters.read_start` makes a `Start` of a node or of a saved snapshot.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.memory_manager.admission import Admission, admit_container, parse_requests
    from memqos.memory_manager.allocation import Allocation, Holding, summarize_allocation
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
    from memqos.memory_manager.remediation.advice import Action, Remedy, advise, advise_failure
    from memqos.memory_manager.remediation.rebaseline import Rebaselined, rebaseline
    from memqos.memory_manager.remediation.reserved_memory import (
        Reservation,
        keep_reservation,
        reserve_memory,
    )
    from memqos.memory_manager.remediation.steps import NodeAccess, main_command, plan_steps
    from memqos.memory_manager.result import StartDecision
    from memqos.memory_manager.validate import Start, validate_start


__all__ = [
    "Action",
    "Admission",
    "Allocation",
    "Boot",
    "DriftAssumption",
    "DriftReport",
    "Forecast",
    "Holding",
    "Hugepages",
    "KernelImage",
    "Landing",
    "LogAnswer",
    "Machine",
    "NUMANode",
    "NodeAccess",
    "NodeFailure",
    "NodeResult",
    "Outcome",
    "Rebaselined",
    "Remedy",
    "Reservation",
    "Start",
    "StartDecision",
    "Verdict",
    "admit_container",
    "advise",
    "advise_failure",
    "derive_tolerance",
    "explain_log",
    "forecast_reboot",
    "keep_reservation",
    "main_command",
    "node_result",
    "parse_machine_info",
    "parse_requests",
    "plan_steps",
    "prepare_reboot",
    "rebaseline",
    "report_drift",
    "reserve_memory",
    "summarize_allocation",
    "validate_start",
    "what_if",
]

if not TYPE_CHECKING:  # or every name would pass
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "config": "DriftAssumption",
            "admission": "parse_requests Admission admit_container",
            "allocation": "Allocation Holding summarize_allocation",
            "remediation.steps": "NodeAccess main_command plan_steps",
            "fleet.report": "DriftReport report_drift",
            "fleet.results": "NodeFailure NodeResult node_result what_if",
            "iomem": "KernelImage derive_tolerance",
            "kubelet_log": "LogAnswer explain_log",
            "machine": "Hugepages Machine NUMANode parse_machine_info",
            "reasons": "Verdict",
            "reboot.forecast": "Forecast forecast_reboot Landing Outcome prepare_reboot",
            "reboot.history": "Boot",
            "remediation.advice": "advise_failure Action Remedy advise",
            "remediation.rebaseline": "Rebaselined rebaseline",
            "remediation.reserved_memory": "keep_reservation Reservation reserve_memory",
            "result": "StartDecision",
            "validate": "Start validate_start",
        },
    )
