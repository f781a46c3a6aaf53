"""The default OOM expressions and handler behavior of each Talos version.

Source: the Talos source code at each release tag.
"""

from __future__ import annotations

from collections.abc import Iterator

from memqos.base.versions import (
    TalosFeature,
    assumed_talos_version,
    parse_talos_version,
    talos_has,
    talos_warning,
)
from memqos.core.expression import OOMClass
from memqos.core.policy import TalosRules
from memqos.reporting.findings import Note


# The default trigger, by the version that introduced it. Each is written out in full, even if it
# repeats another, so that a change for one release cannot reach the others.
# Source: DefaultOOMTriggerExpression in pkg/machinery/constants/constants.go.
_TRIGGERS = {
    (1, 12, 0): """\
memory_full_avg10 > 12.0 && d_memory_full_avg10 > 0.0 &&
time_since_trigger > duration("500ms")""",
    (1, 12, 2): """\
(multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0) ||
(memory_full_avg10 > 75.0 && time_since_trigger > duration("10s"))""",
    (1, 12, 10): """\
(multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0 &&
time_since_trigger > duration("5s")) ||
(memory_full_avg10 > 75.0 && time_since_trigger > duration("10s"))""",
    (1, 13, 0): """\
(multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0) ||
(memory_full_avg10 > 75.0 && time_since_trigger > duration("10s"))""",
    (1, 13, 6): """\
(multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0 &&
time_since_trigger > duration("5s")) ||
(memory_full_avg10 > 75.0 && time_since_trigger > duration("10s"))""",
    (1, 14, 0): """\
multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0 &&
time_since_trigger > duration("5s")""",
}
#: The first releases with all fixes to the handler. The last fix protects the memory of the
#: podruntime cgroup (siderolabs/talos#13782). 1.13.0 to 1.13.6 are newer, but lack it.
FIXED_1_12, FIXED_1_13 = "1.12.11", "1.13.7"


def talos_rules(text: str) -> TalosRules:
    """Return the OOM handler behavior of a Talos version, such as ``v1.13.2``.

    A version without a patch number, such as ``1.13``, means the latest patch release.

    Raises:
        InputError: The text is not a version, or the version has no OOM handler.
    """
    version = parse_talos_version(text)
    sees_guaranteed = talos_has(version, TalosFeature.GUARANTEED_PODS)
    return TalosRules(
        version=text,
        default_trigger=_TRIGGERS[max(since for since in _TRIGGERS if since <= version)],
        has_qos_variables=talos_has(version, TalosFeature.QOS_VARIABLES),
        has_class_ordering=talos_has(version, TalosFeature.CLASS_ORDERING),
        spares_zero_scores=talos_has(version, TalosFeature.SKIPS_ZERO_SCORE),
        needs_both_expressions=not talos_has(version, TalosFeature.INDEPENDENT_EXPRESSIONS),
        ignored_classes=() if sees_guaranteed else (OOMClass.GUARANTEED,),
        ranks_own_workloads=talos_has(version, TalosFeature.KILLS_OWN_WORKLOADS),
        has_size_rates=talos_has(version, TalosFeature.SIZE_RATES),
        legacy_cel=not talos_has(version, TalosFeature.ORDERS_NAN),
        lax_loops=not talos_has(version, TalosFeature.STRICT_LOOPS),
        warning=talos_warning(version),
    )


def is_default_without_root_pressure(trigger: str) -> bool:
    """Return whether a trigger is a default of 1.14 or later, which watch only system services."""
    return any(trigger == text for since, text in _TRIGGERS.items() if since >= (1, 14, 0))


def version_notes(rules: TalosRules) -> Iterator[Note]:
    """Describe how a Talos version differs from the newest known one."""
    if rules.warning:
        yield Note(rules.warning)
    if rules.version and (assumed := assumed_talos_version(rules.version)):
        yield Note(
            f"memqos assumes Talos {assumed}, but earlier patch releases behave differently"
        )
    if not rules.has_class_ordering:
        yield Note(
            "this Talos version has no strictCgroupClassOrdering, so it ranks by score alone",
            is_detail=True,
        )
    if not rules.spares_zero_scores:
        when = " and strictCgroupClassOrdering is false" if rules.has_class_ordering else ""
        yield Note(
            f"this Talos version may kill a cgroup that scores 0 if none scores higher{when}",
            is_detail=True,
        )
    for oom_class in rules.ignored_classes:
        yield Note(
            f"this Talos version ignores {oom_class.label} pods, "
            "so it neither measures nor kills them",
            is_detail=True,
        )


def upgrade_target(rules: TalosRules) -> str:
    """Name the nearest release that has all fixes to the handler."""
    if rules.version and parse_talos_version(rules.version) < parse_talos_version(FIXED_1_12):
        return f"Talos {FIXED_1_12}"
    return f"Talos {FIXED_1_13} or later"
