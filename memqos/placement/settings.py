"""Say in words where a kubelet setting is changed, for advice that has no edit.

A distribution such as Talos or OpenShift generates kubelet's files, so a change lasts only in the
distribution's own settings. A *place* names those, as a phrase that follows "in".
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.distributions import TALOS
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.kubelet.validation.rejections import placeholder_fields
from memqos.placement.platforms import RANCHER_PLACE, is_k0s, is_rancher_file
from memqos.placement.precedence import fields_to_set_as_flags
from memqos.placement.site import Site
from memqos.reporting.advice import Advice, Command, Step
from memqos.reporting.findings import Finding
from memqos.reporting.rules.kubelet import DECODING_ERRORS, FLAG_INVALID, K0S_RESTART
from memqos.reporting.rules.memory_qos import RESET_LEFTOVERS


def place_setting(advice: Advice, setting: str, site: Site) -> Advice:
    """Say where a setting is changed, between the explanation and `Advice.after_place`."""
    place = where_to_set(setting, site)
    explanation = _join_sentences(advice.explanation, place, advice.after_place)
    return evolve(advice, explanation=explanation, setting=None, after_place="")


def where_to_set(setting: str, site: Site) -> str:
    """Say in sentences where to change a field. The result is empty if nothing generates it."""
    distribution, flag = site.distribution, flag_name(setting)
    if distribution.generates_config and setting in fields_to_set_as_flags(site.config):
        place = distribution.place_of(setting, as_flag=True)
        return f"On {distribution.name}, change the --{flag} flag in {place}."
    if distribution.flags_file:  # k3s and RKE2 take a list of flags, in which a field is invalid.
        return f"On {distribution.name}, set {flag} in {distribution.place}." if flag else ""
    if is_k0s(site) and setting not in fields_to_set_as_flags(site.config):
        return f"On k0s, this change belongs in the node's worker profile. {K0S_RESTART}"

    place = distribution.place_of(setting)
    if place is None:
        text = f"{distribution.name} does not offer {setting} in {distribution.place}."
    elif place:
        text = f"On {distribution.name}, set {setting} in {place}."
    else:  # The operator edits kubelet's own file, which needs no directions.
        text = ""
    return f"{text} {distribution.hints.get(setting, '')}".rstrip()


def place_alternative(step: Step, site: Site) -> Step | None:
    """Complete an alternative that changes kubelet's Memory QoS settings for the whole node.

    The first of `Step.settings` is the one that the alternative depends on. Return None if the
    distribution does not offer it.
    """
    distribution = site.distribution
    if not distribution.can_change(step.settings[0]):
        return None
    places = dict.fromkeys(where_to_set(setting, site) for setting in step.settings)
    change = _join_sentences(step.description, *places)
    if distribution.rollout_resets_checkpoints:
        # No container survives such a rollout, so no cgroup is left with its old values.
        # A plain audit therefore replaces the step's command, which is for resetting those.
        check = Command(("memqos", "audit-cgroups"))
        return Step(f"{change} {distribution.rollout_caution} Afterward, check a node:", check)
    listing = RESET_LEFTOVERS.format(where="" if distribution == TALOS else " on the node")
    return Step(f"{change} {listing}", step.command)


def place_mistake(finding: Finding, site: Site) -> Advice:
    """Return a finding's advice, with the origin of a rejected setting that gets no edit.

    The advice corrects a file on the node, which does not last if that file is generated.
    """
    advice, distribution = finding.advice, site.distribution
    if finding.rule is FLAG_INVALID:
        if finding.location and is_rancher_file(finding.location.file):
            explanation = f"{advice.explanation} The flag comes from {RANCHER_PLACE}."
            return evolve(advice, explanation=explanation)
        if not distribution.accepts_flags:
            return advice  # The distribution's settings have no flags that the user could correct.
    if is_k0s(site) and placeholder_fields(finding) and Step(K0S_RESTART) not in advice.steps:
        place = where_to_set(next(iter(placeholder_fields(finding))), site)
        return evolve(advice, explanation=_join_sentences(advice.explanation, place))
    if finding.rule not in DECODING_ERRORS or not site.is_generated:
        return advice
    caution = (
        f"If {distribution.name} generated this mistake, it will return unless you correct "
        f"it in {distribution.place}."
    )
    return evolve(advice, side_effects=(*advice.side_effects, caution))


def _join_sentences(*sentences: str) -> str:
    return " ".join(text for text in sentences if text)
