"""Say in words where a kubelet setting is changed."""

from __future__ import annotations

import re

from attrs import evolve

from memqos.kubelet.sources.flags import flag_name
from memqos.placement.platforms import (
    RANCHER_FILE,
    RANCHER_PLACE,
)
from memqos.placement.precedence import (
    fields_to_set_as_flags,
)
from memqos.placement.site import Site
from memqos.reporting.advice import (
    Advice,
    Command,
    Step,
)
from memqos.reporting.findings import Finding
from memqos.reporting.rules.kubelet import DECODING_ERRORS, FLAG_INVALID
from memqos.reporting.rules.memory_qos import RESET_LEFTOVERS


def place_setting(advice: Advice, setting: str, site: Site) -> Advice:
    """Say where a setting is changed, after the sentence that names it or else at the end."""
    text = advice.explanation
    sentence = re.search(rf"{setting}.*?\.(?= )", text)
    end = sentence.end() if sentence else len(text)
    sentences = filter(None, (text[:end], where_to_set(setting, site), text[end:].lstrip()))
    return evolve(advice, explanation=" ".join(sentences), setting=None)


def where_to_set(setting: str, site: Site) -> str:
    """Say in sentences where to change a field. The result is empty if nothing generates it."""
    distribution, flag = site.distribution, flag_name(setting)
    if distribution.generates_config and setting in fields_to_set_as_flags(site.config):
        place = distribution.place_of(setting, as_flag=True)
        return f"On {distribution.name}, change the --{flag} flag in {place}."
    if distribution.flags_file:  # kubelet would reject the name of a field in that list.
        return f"On {distribution.name}, set {flag} in {distribution.place}." if flag else ""
    place = distribution.place_of(setting)
    if place is None:
        text = f"{distribution.name} does not offer {setting} in {distribution.place}."
    else:
        text = place and f"On {distribution.name}, set {setting} in {place}."
    return f"{text} {distribution.hints.get(setting, '')}".rstrip()


def place_alternative(step: Step, site: Site) -> Step | None:
    """Complete an alternative for the whole node. Return None if the platform lacks it."""
    distribution = site.distribution
    if not distribution.can_change(step.settings[0]):
        return None
    places = (where_to_set(setting, site) for setting in step.settings)
    start = " ".join(filter(None, (step.description, *places)))
    if distribution.rollout_resets_checkpoints:  # No container survives such a rollout.
        check = Command(("memqos", "audit-cgroups"))
        return Step(f"{start} {distribution.rollout_caution} Afterward, check a node:", check)
    return Step(f"{start} {RESET_LEFTOVERS}", step.command)


def place_mistake(finding: Finding, site: Site) -> Advice:
    """Return a finding's advice, with the platform that can have written an unreadable setting."""
    advice, distribution = finding.advice, site.distribution
    file = finding.location.file if finding.location else ""
    if finding.rule is FLAG_INVALID and RANCHER_FILE.search(file):
        explanation = f"{advice.explanation} The flag comes from {RANCHER_PLACE}."
        return evolve(advice, explanation=explanation)
    is_fixed_flag = finding.rule is FLAG_INVALID and not distribution.accepts_flags
    if finding.rule not in DECODING_ERRORS or not site.is_generated or is_fixed_flag:
        return advice
    caution = (
        f"If {distribution.name} generated this mistake, it will return unless you correct "
        f"it in {distribution.place}."
    )
    return evolve(advice, side_effects=(*advice.side_effects, caution))
