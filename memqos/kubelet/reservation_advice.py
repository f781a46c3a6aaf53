"""Advise a change to a reservation or to the hard eviction threshold of a running kubelet."""

from __future__ import annotations

import json
from collections.abc import Mapping

from attrs import evolve, frozen

from memqos.base.distributions import TALOS, UPSTREAM, Distribution, first_recognized
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.edits import current_reservation, fields_to_set_as_flags
from memqos.kubelet.sources.flags import flag_name, format_flag
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Command, Edit, Step
from memqos.reporting.rules.kubelet import STATIC_CAUTION


_TALOS_CAUTION = (
    'Talos reserves cpu: 50m, ephemeral-storage: 256Mi and pid: "100" only while systemReserved '
    "is empty. Adding the first entry will remove these defaults, so add them too."
)


@frozen
class KubeletSetup:
    """What decides how a node's reservations can be changed.

    Attributes:
        distribution: The node's distribution.
        may_be_static: False only if the Memory Manager's policy is known not to be Static.
        config: The current configuration, or None if it is unknown.
    """

    distribution: Distribution = UPSTREAM
    may_be_static: bool = True
    config: KubeletConfig | None = None

    def where_to_set(self, setting: str) -> str:
        """Like `Distribution.where_to_set`, but name the flag if that is what to change."""
        distribution = self.distribution
        if distribution.generates_config and setting in fields_to_set_as_flags(self.config):
            place = distribution.place_of(setting, as_flag=True)
            return f"On {distribution.name}, change the --{flag_name(setting)} flag in {place}."
        if distribution.flags_file:  # kubelet would reject the name of a field in that list.
            flag = flag_name(setting)
            return distribution.where_to_set(flag) if flag else ""
        return distribution.where_to_set(setting)


def setup_of(config: KubeletConfig | None, distribution: Distribution = UPSTREAM) -> KubeletSetup:
    """Combine a configuration, which is None if unknown, with what else shows the distribution."""
    if config is None:
        return KubeletSetup(distribution)
    source = config.source
    return KubeletSetup(
        first_recognized(source.distribution, distribution),
        may_be_static=source.is_partial or config.memory_manager_policy == "Static",
        config=config,
    )


def change_reservation(
    advice: Advice,
    setting: str,
    setup: KubeletSetup,
    *,
    value: Mapping[str, str] | None = None,
    is_lower: bool = False,
) -> Advice:
    """Complete advice with the place of the change and its cautions.

    Source: ``validateReservedMemory`` in the Memory Manager, which requires ``reservedMemory`` to
    equal the sum of these three settings.

    Args:
        advice: What to change, and why.
        setting: ``systemReserved``, ``kubeReserved`` or ``evictionHard``.
        setup: What is known about the node.
        value: The whole new value of the setting, if it is known.
        is_lower: Whether the change gives memory back to the pods.
    """
    distribution = setup.distribution
    place, steps = setup.where_to_set(setting), list(advice.steps)
    effects = [*advice.side_effects, _effect(setting, is_lower=is_lower)]
    if setup.may_be_static and value is None:
        effects.append(
            f"{STATIC_CAUTION} Instead of changing only the reservation, follow the steps that "
            f"'memqos reserve-memory --{flag_name(setting)} memory=SIZE' prints for this node."
        )
    elif setup.may_be_static:  # An edit of this setting alone would stop kubelet.
        is_talos = distribution == TALOS
        where = (
            "with the machine configuration" if is_talos else "on the node or with its snapshot"
        )
        argv = ("memqos", "reserve-memory", f"--{format_flag(setting, value)}")
        files = ("--kubelet-config", "FILE") if is_talos else ()
        command = Command((*argv, *files), needs_root=not is_talos)
        steps.append(Step(f"Run this {where}, and follow its steps:", command))
        effects.append(STATIC_CAUTION)
    elif value is not None:
        place = ""  # The edit names it.
        steps.append(Step(edit=Edit(KUBELET_CONFIGURATION, {setting: value})))
        if not distribution.generates_config:
            steps.append(Step("Restart the service that runs kubelet."))
    elif setting == distribution.sized_reservation:
        # On OpenShift, an entry that is left out gets a fixed default instead of its sized value.
        entries = {**current_reservation(setup.config, setting), "memory": "SIZE"}
        example = f", as in '{setting}: {json.dumps(entries)}'" if len(entries) > 1 else ""
        place += f" Include the node's current values for the other resources{example}."
    if distribution == TALOS and setting == "systemReserved":
        effects.append(_TALOS_CAUTION)
    if distribution.rollout_caution:
        effects.append(distribution.rollout_caution)
    return evolve(
        advice,
        explanation=f"{advice.explanation} {place}".rstrip(),
        steps=tuple(steps),
        side_effects=tuple(effects),
        setting=setting,
    )


def _effect(setting: str, *, is_lower: bool) -> str:
    if is_lower:
        return (
            "A smaller reservation will leave less memory for the system daemons, so keep it "
            "above their peak usage."
        )
    change = "The threshold" if setting == "evictionHard" else "A larger reservation"
    return f"{change} will reduce allocatable memory, so kubelet may evict or reject running pods."
