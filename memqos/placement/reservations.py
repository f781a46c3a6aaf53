"""Advise a change to a reservation or to the hard eviction threshold of a running kubelet."""

from __future__ import annotations

import json

from attrs import evolve

from memqos.base.distributions import TALOS
from memqos.formats.fields import lookup
from memqos.kubelet.config import KubeletConfig, may_be_static
from memqos.kubelet.sources.flags.conversion import flag_name, format_flag
from memqos.kubelet.talos_resources import PODS_LIMIT, WORKLOAD_KIND
from memqos.placement.platforms import current_reservation
from memqos.placement.settings import where_to_set
from memqos.placement.site import Site
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Advice,
    Command,
    Edit,
    ReservationChange,
    Step,
)
from memqos.reporting.rules.kubelet import STATIC_CAUTION


_TALOS_CAUTION = (
    'Talos reserves cpu: 50m, ephemeral-storage: 256Mi and pid: "100" only while systemReserved '
    "is empty. Adding the first entry will remove these defaults, so add them too."
)


def place_reservation(advice: Advice, change: ReservationChange, site: Site) -> Advice:
    """Complete advice with the place of the change, its steps and its cautions.

    Source: ``validateReservedMemory`` in the Memory Manager, which requires ``reservedMemory`` to
    equal the sum of ``systemReserved``, ``kubeReserved`` and ``evictionHard``.
    """
    setting, value, distribution = change.name, change.value, site.distribution
    if site.config and site.config.source.talos_resources.pods_limit and setting != "evictionHard":
        return _place_beside_pods_limit(advice, change)
    if setting == "systemReserved" and value is None and _uses_reserved_memory(site.config):
        return _place_in_workload_document(advice, change)
    place, steps = where_to_set(setting, site), list(advice.steps)
    effects = [*advice.side_effects, _effect(change)]
    text = advice.explanation
    if may_be_static(site.config) and value is None:
        start = text.rfind(". ", 0, text.rfind("Reserved")) + 1  # The sentence with the change.
        form = '"memory.available<SIZE"' if setting == "evictionHard" else "memory=SIZE"
        text = (
            f"{text[:start]} If the Memory Manager's policy is Static, change a reservation only "
            f"by following the steps that 'memqos reserve-memory --{flag_name(setting)} "
            f"{form}' prints for this node. {text[start:].lstrip()}"
        )
        effects.append(STATIC_CAUTION)
    elif may_be_static(site.config):  # An edit of this setting alone would stop kubelet.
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
        entries = {**current_reservation(site.config, setting), "memory": "SIZE"}
        example = f", as in '{setting}: {json.dumps(entries)}'" if len(entries) > 1 else ""
        place += f" Include the node's current values for the other resources{example}."
    own = current_reservation(site.config, setting)  # A pid entry can be one of Talos' defaults.
    if distribution == TALOS and setting == "systemReserved" and (not own or "pid" in own):
        effects.append(_TALOS_CAUTION)
    if distribution.rollout_caution:
        effects.append(distribution.rollout_caution)
    return evolve(
        advice,
        explanation=f"{text} {place}".strip(),
        steps=tuple(steps),
        side_effects=tuple(effects),
        setting=None,
    )


def _place_beside_pods_limit(advice: Advice, change: ReservationChange) -> Advice:
    """Redirect a change to the limit from which Talos derives the only reservation."""
    direction = "raise" if change.is_lower else "lower"
    place = (
        "Talos rejects memory in systemReserved and kubeReserved on this node, because it "
        f"reserves all memory beyond the limit for kubepods. Instead, {direction} {PODS_LIMIT} in "
        f"the {WORKLOAD_KIND}."
    )
    effects = [*advice.side_effects, _effect(change)]
    if not change.is_lower:
        effects.append(
            "If the pods use more than the new limit, the kernel will kill some of them."
        )
    explanation = f"{advice.explanation} {place}"
    return evolve(advice, explanation=explanation, side_effects=tuple(effects), setting=None)


def _uses_reserved_memory(config: KubeletConfig | None) -> bool:
    """Return whether Talos' ``reserved.memory`` is in effect, and can be changed by itself."""
    if config is None or may_be_static(config) or "systemReserved" in config.source.flag_fields:
        return False
    stated = lookup(config.source.talos_settings, "systemReserved", "memory")
    return bool(config.source.talos_resources.reserved_bytes) and not stated


def _place_in_workload_document(advice: Advice, change: ReservationChange) -> Advice:
    place = (
        "On this node, systemReserved gets its memory from reserved.memory in the "
        f"{WORKLOAD_KIND}, so change that field."
    )
    return evolve(
        advice,
        explanation=f"{advice.explanation} {place}",
        side_effects=(*advice.side_effects, _effect(change)),
        setting=None,
    )


def _effect(change: ReservationChange) -> str:
    if change.is_lower:
        return (
            "A smaller reservation will leave less memory for the system daemons, so keep it "
            "above their peak usage."
        )
    what = "The threshold" if change.name == "evictionHard" else "A larger reservation"
    return f"{what} will reduce allocatable memory, so kubelet may evict or reject running pods."
