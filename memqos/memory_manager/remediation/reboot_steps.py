"""Write the steps that keep the next reboot from stopping kubelet.

A reboot can change the size of a NUMA node a little, which is called *drift*, and kubelet then
rejects its checkpoint. A kubelet with KEP-6232 can be told to tolerate that. Any other needs
memqos-rebaseline.service, which updates the checkpoint before kubelet starts.
"""

from __future__ import annotations

from collections.abc import Iterator

from memqos.base.distributions import BootService
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE, OPTIONS_FIELD
from memqos.memory_manager.remediation.node_access import (
    REBASELINE_SUBCOMMAND,
    TOLERANCE_OPTION,
    NodeAccess,
)
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, AdviceType, Command, Edit, Step


_SET_TOLERANCE = (
    "Before the next reboot, set kubelet's own drift tolerance as follows. It will take effect "
    "when kubelet next starts."
)


def reboot_advice(node: NodeAccess) -> Advice:
    """Return how to keep the drift of a reboot from stopping kubelet."""
    if node.kubelet_tolerance:
        return Advice(AdviceType.FIX, _SET_TOLERANCE, (_set_tolerance(node.kubelet_tolerance),))
    if node.distribution.boot_service is BootService.UNSUPPORTED:
        summary = (
            f"{node.distribution.name} cannot update the checkpoint at boot. Check that kubelet "
            "has started before you reboot the next node."
        )
        return Advice(AdviceType.WORKAROUND, summary)
    summary = "Prevent this failure before the next reboot."
    return Advice(AdviceType.FIX, summary, (_install_unit(node),))


def prevention_steps(remedy: Remedy, node: NodeAccess) -> Iterator[Step]:
    """Yield the steps that follow the repair of a drift, if the node could fail that way again."""
    if remedy.action is not Action.REBASELINE or node.distribution.deletes_checkpoints_at_boot:
        return
    if node.kubelet_tolerance:
        yield Step(_SET_TOLERANCE)
        yield _set_tolerance(node.kubelet_tolerance)
    elif node.needs_service and node.distribution.boot_service is not BootService.UNSUPPORTED:
        yield _install_unit(node)


def _set_tolerance(value: str) -> Step:
    edit = Edit(KUBELET_CONFIGURATION, {OPTIONS_FIELD: {DRIFT_TOLERANCE: value}})
    return Step("Set this field.", edit=edit)


def _install_unit(node: NodeAccess) -> Step:
    tolerance = (TOLERANCE_OPTION, node.repair_tolerance) if node.repair_tolerance else ()
    command = Command((*node.program, REBASELINE_SUBCOMMAND, *tolerance, "--print-unit"))
    limit = f" {service_limit(node.repair_tolerance)}" if node.repair_tolerance else ""
    if node.distribution.boot_service is BootService.PROVISIONED:
        return Step(
            "To update the checkpoint at every boot, have the node's provisioning install and "
            "enable memqos-rebaseline.service before kubelet starts, because /etc does not "
            f"survive a reboot on this {node.distribution.name} node. '{command}' prints the unit."
            f"{limit}"
        )
    text = (
        "To update the checkpoint at every boot, install a systemd service. The service will take "
        f"effect at the next boot.{limit}"
    )
    if node.distribution.rollout_resets_checkpoints:
        text += (
            " A node that replaces this one will not have the service, so also install memqos "
            "and the service wherever you set up new nodes, such as in their user data."
        )
    unit = "memqos-rebaseline.service"
    script = (
        # A failed command leaves an empty file, which systemd would take for a masked unit.
        f"{command} > {unit} &&",
        f"install -m 644 {unit} /etc/systemd/system &&",
        # With runc 1.1.5, a reload of systemd resets memory.oom.group in every running container.
        f"systemctl enable --no-reload {unit}",
    )
    # The step has no `command`, so that a scripted repair does not install a service.
    return Step(f"{text} As root on the node, run: {' '.join(script)}", script=script)


def service_limit(tolerance: str) -> str:
    """Say what memqos-rebaseline.service needs on a node that has no automatic tolerance."""
    return (
        f"/proc/iomem does not list the kernel, so the service needs {TOLERANCE_OPTION} "
        f"{tolerance}, and repairs no more than that."
    )
