"""Complete the advice of a report for one node."""

from __future__ import annotations

from attrs import evolve

from memqos.base.distributions import TALOS
from memqos.base.wording import join_words
from memqos.placement import talos
from memqos.placement.edits import place_edits
from memqos.placement.reload import without_repeated_reminder
from memqos.placement.reservations import place_reservation
from memqos.placement.settings import place_alternative, place_mistake, place_setting, where_to_set
from memqos.placement.site import Site
from memqos.placement.syntax import comma_reminder
from memqos.placement.undo import place_undo
from memqos.reporting.advice import Advice, ReservationChange, Step, edited_fields, fix
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules.kubelet import GATE_INVALID


def place(report: Report, site: Site) -> Report:
    """Say where and how to make each change that a report advises.

    This is the last step of every check, because `edited_fields` cannot see a placed edit.
    """
    paths = (item.setting or "" for item in report.findings if item.rule is GATE_INVALID)
    gates = [path.partition(".")[2] for path in paths if "." in path]
    site = evolve(site, rejected_gates=join_words(gates))
    placed = report.with_advice(lambda finding: place_finding(finding, site))
    return without_repeated_reminder(placed)


def place_finding(finding: Finding, site: Site) -> Advice:
    """Return the advice that `place` gives one finding."""
    return place_advice(place_mistake(finding, site), site)


def place_advice(advice: Advice, site: Site) -> Advice:
    """Like `place`, for advice that belongs to no finding."""
    is_talos = site.distribution == TALOS
    if (alternative := advice.alternative) and alternative.settings:
        place_step = _place_alternative_edit if alternative.edit else place_alternative
        advice = evolve(advice, alternative=place_step(alternative, site))
    if is_talos:
        advice = talos.without_shell(advice.on_talos or advice, site.node)
    advice = place_undo(advice, site)
    if isinstance(advice.setting, ReservationChange):
        advice = place_reservation(advice, advice.setting, site)
    elif advice.setting:
        advice = place_setting(advice, advice.setting, site)
    if not edited_fields(advice):
        return advice
    advice = place_edits(advice, site)
    return talos.as_patches(advice) if is_talos else advice


def _place_alternative_edit(alternative: Step, site: Site) -> Step | None:
    """Place an edit as if it were the fix, and put the cautions of that into the one step."""
    if not site.distribution.can_change(alternative.settings[0]):
        return None
    placed = place_advice(fix(alternative.description, Step(edit=alternative.edit)), site)
    sentences = [placed.explanation, *placed.side_effects]
    if len(placed.steps) != 1:  # An alternative has no room for a procedure.
        return Step(" ".join([*sentences, where_to_set(alternative.settings[0], site)]).rstrip())
    (step,) = placed.steps
    if step.edit and not step.description:
        sentences.append(f"Set in {step.edit.target}{comma_reminder(step.edit)}:")
    return evolve(step, description=" ".join([*sentences, step.description]).rstrip())
