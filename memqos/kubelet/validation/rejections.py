"""Findings about rejected settings, and the side effects of correcting them.

A *rejection* advises an edit if the intended value is evident, and otherwise an *instruction* in
words. It then has *placeholder* values, which are never advised, but let later checks run.
A *cure* is another setting, such as a feature gate, with which kubelet would accept the value.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence

from attrs import evolve, field, frozen

from memqos.base.wording import intended_name, join_words, sentence
from memqos.kubelet.config import RESERVATION_FIELDS, ConfigSource, KubeletConfig
from memqos.kubelet.sources.flags import flag_form, flag_name
from memqos.kubelet.validation.choices import new_values
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Edit,
    MissingInput,
    SkippedCheck,
    Step,
    edited_fields,
    fix,
)
from memqos.reporting.findings import Finding, Note, Report, Rule
from memqos.reporting.rules.kubelet import MANAGER_POLICY_INVALID


CPU_CHECKPOINT = "cpu_manager_state"
MEMORY_CHECKPOINT = "memory_manager_state"
#: Introduces kubelet's own error text.
REPORTS = "At startup, kubelet reports: "
#: The assumption behind an error that a setting outside the node pool's file could resolve.
POOL_ASSUMPTION = "this assumes that no other file configures kubelet"
#: The settings that reserve CPU.
RESERVED_CPU = ("reservedSystemCPUs", "systemReserved.cpu", "kubeReserved.cpu")
#: The fields that the Memory Manager's checks read, and that their edits change.
MEMORY_FIELDS = ("memoryManagerPolicy", "memoryManagerPolicyOptions", *RESERVATION_FIELDS)
UNPINNED = "The memory of Guaranteed pods will no longer be pinned to NUMA nodes."

#: Introduces an example in an instruction. A flag has another form than its field.
_FORM = ", in a form such as "
_ALLOCATABLE_CHANGES = "This will change the node's allocatable resources."
_EFFECT_OF_FIELD = {
    "systemReserved": _ALLOCATABLE_CHANGES,
    "kubeReserved": _ALLOCATABLE_CHANGES,
    "reservedSystemCPUs": _ALLOCATABLE_CHANGES,
    "evictionHard": "This will change the threshold at which kubelet evicts pods.",
}
_EFFECT_OF_NO_POLICY = {
    "memoryManagerPolicy": UNPINNED,
    "memoryReservationPolicy": "The memory that pods request will not be protected from reclaim.",
    "cpuManagerPolicy": "Guaranteed pods will no longer get exclusive CPUs.",
    "topologyManagerPolicy": "CPUs, memory and devices will no longer be aligned to NUMA nodes.",
}


@frozen(kw_only=True)
class _Rejection(Finding):
    """A rejected setting, with the arguments of `reject`."""

    fields: Mapping[str, object] = field(eq=False)
    unless: tuple[str, ...]


def reject(
    rule: Rule,
    message: str,
    fields: Mapping[str, object],
    explanation: str | None = None,
    side_effects: Iterable[str] = (),
    *,
    setting: str | None = None,
    unless: Iterable[str] = (),
    alternative: Step | None = None,
    instruction: str | None = None,
) -> Finding:
    """Build the finding for a setting that kubelet rejects.

    Args:
        rule: The kind of error.
        message: The problem, as a clause or as sentences. Introduce kubelet's text with `REPORTS`.
        fields: The KubeletConfiguration fields that correct it; None removes a field.
        explanation: An imperative sentence that describes the correction, or None for a default.
        side_effects: What else the correction changes, besides `describe_changes`.
        setting: The rejected field, if it is not the first of `fields`.
        unless: Each ``FIELD`` or ``FIELD.KEY`` that could cure the rejection; see
            `confirm_rejections`.
        alternative: Another correction, which keeps the rejected setting.
        instruction: A sentence with the entry and its accepted form, if the intended value is not
            evident. It replaces the edit, and `fields` are then only the `placeholder_fields`.
    """
    step = Step(edit=Edit(KUBELET_CONFIGURATION, fields))
    explanation = explanation or _describe_edit(fields)
    advice = fix(explanation, step, side_effects=(*describe_changes(fields), *side_effects))
    return _Rejection(
        rule=rule,
        message=sentence(message),
        advice=fix(instruction) if instruction else evolve(advice, alternative=alternative),
        fields=fields,
        setting=setting or next(iter(fields), None),
        unless=tuple(unless),
    )


def _describe_edit(fields: Mapping[str, object]) -> str:
    if fields and all(value is None for value in fields.values()):
        return f"Remove {join_words(list(fields))} from the kubelet configuration."
    return "Correct the kubelet configuration."


def reject_choice(
    setting: str,
    value: str,
    choices: Sequence[str],
    message: str,
    side_effects: Iterable[str] = (),
) -> Finding:
    """Reject an unknown policy or scope of a manager, with an edit only if it is misspelled."""
    intended = intended_name(value, choices)
    return reject(
        MANAGER_POLICY_INVALID,
        message,
        {setting: intended or choices[0]},
        side_effects=side_effects,
        instruction=None if intended else f"Set {setting} to {' or '.join(choices)}.",
    )


def describe_entries(setting: str, names: Iterable[str], form: str) -> str | None:
    """Return the instruction of `reject` for these entries of a map, or None if there are none."""
    quoted = [f'"{name}"' for name in names]
    return f"Rewrite {join_words(quoted)} in {setting}{_FORM}{form}." if quoted else None


def describe_changes(fields: Mapping[str, object]) -> tuple[str, ...]:
    """Return one sentence for each side effect of setting these KubeletConfiguration fields."""
    effects = [_EFFECT_OF_FIELD[name] for name in fields if name in _EFFECT_OF_FIELD]
    for name, effect in _EFFECT_OF_NO_POLICY.items():
        if fields.get(name) in ("None", "none"):
            effects.append(effect)
    if ("memoryThrottlingFactor", None) in fields.items():
        effects.append("Containers will not be throttled at memory.high.")
    return tuple(dict.fromkeys(effects))


def state_caution(config: KubeletConfig, handled: Container[str] = ()) -> tuple[str, ...]:
    """Return a caution about the checkpoints of the static policies, or nothing if there are none.

    `handled` names the files that were checked, or that the advice already resets.

    Source: observed with kubelet 1.34, which exits on each file in turn.
    """
    policies = {
        CPU_CHECKPOINT: config.cpu_manager_policy,
        MEMORY_CHECKPOINT: config.memory_manager_policy,
    }
    files = [
        name for name in policies if policies[name].lower() == "static" and name not in handled
    ]
    distribution = config.source.distribution
    if not files or distribution.rollout_resets_checkpoints:
        return ()
    clause = (
        "if a node has run with another policy or reservation, you will need to drain it and "
        f"reset {' and '.join(files)}. For the steps, {distribution.reset_guide}"
    )
    return (clause,)


def confirm_rejections(
    config: KubeletConfig, rejections: Iterable[Finding], minor_version: int | None = None
) -> Report:
    """Decide which rejections stand, although kubelet may have settings that were not seen.

    A rejection stands unless one of its cures is unset. It is then skipped if that setting is
    expected elsewhere, and unchecked if the configuration is partial or names a missing file.

    If a setting has one of the `new_values` of `minor_version`, its rejections and those of its
    options are left out. `validate_config` reports that value as unchecked.
    """
    source, needs = config.source, MissingInput.COMPLETE_KUBELET_CONFIG
    errors, skipped, uncertainties = [], [], []
    unknown_settings = tuple(new_values(config, minor_version))
    for error in (name_flags(rejection, source) for rejection in rejections):
        if (error.setting or "").startswith(unknown_settings):
            continue
        unless = error.unless if isinstance(error, _Rejection) else ()
        cures = list(filter(source.is_unset, unless))
        if any(_is_expected_elsewhere(cure, source) for cure in cures):
            skipped.append(SkippedCheck(error.code, needs))
        elif cures and (source.is_overlay or source.missing_files):
            condition = f"unless another file sets {' or '.join(cures)}"
            problem = error.message.removesuffix(".")
            uncertainties.append(Note(f"kubelet will not start {condition}. {problem}", needs))
        elif cures and source.is_pool:
            errors.append(evolve(error, message=f"{error.message} {sentence(POOL_ASSUMPTION)}"))
        else:
            errors.append(error)
    return Report(findings=errors, skipped=skipped, unchecked=uncertainties)


def _is_expected_elsewhere(path: str, source: ConfigSource) -> bool:
    """Return whether a provisioning tool or an unseen source probably sets this reservation."""
    if path.partition(".")[0] in source.added_reservations:
        return True
    is_incomplete = source.is_overlay or bool(source.missing_files) or source.may_hide_reserved_cpu
    return path in RESERVED_CPU and is_incomplete


def name_flags(error: Finding, source: ConfigSource) -> Finding:
    """Make an instruction name the flag, its file and its form, if a flag has the mistake."""
    names = [name for name in placeholder_fields(error) if name in source.flag_fields]
    flags = {name: flag for name in names if (flag := flag_name(name))}
    if not flags:
        return error
    # The example of `describe_entries`, such as "memory: 1Gi", is YAML, which no flag takes.
    without_example, _, _ = error.advice.explanation.partition(_FORM)
    text, message = sentence(without_example), error.message
    for name, flag in flags.items():
        text = text.replace(name, f"--{flag}")
        message = message.replace(f"{name} is invalid", f"--{flag} is invalid")
        if at := source.flag_locations.get(name):
            text += f" The flag is in {at.file}."
        text += f" Use a form such as {flag_form(flag)}."
    return evolve(error, message=message, advice=evolve(error.advice, explanation=text))


def with_corrections(config: KubeletConfig, errors: Iterable[Finding]) -> KubeletConfig:
    """Return the configuration after the edits that the errors advise."""
    fields = combine_edits(list(errors))
    return config.with_fields(fields) if fields else config


def combine_edits(errors: Sequence[Finding]) -> dict[str, object]:
    """Return the last advised value of each field, unless it has a mistake without an edit."""
    left_to_operator = {name for error in errors for name in placeholder_fields(error)}
    combined: dict[str, object] = {}
    for error in errors:
        edit = edited_fields(error.advice)
        if left_to_operator.isdisjoint(edit):
            combined.update(edit)
    return combined


def placeholder_fields(error: Finding) -> Mapping[str, object]:
    """Return fields that end a rejection without an edit. Never advise these guesses."""
    return error.fields if isinstance(error, _Rejection) and not error.advice.edits else {}


def has_placeholder_memory(errors: Iterable[Finding]) -> bool:
    """Return whether one of the `MEMORY_FIELDS` has a mistake without an edit."""
    return any(name in MEMORY_FIELDS for error in errors for name in placeholder_fields(error))


def needs_startup_fix(finding: Finding) -> bool:
    """Return whether a finding is a rejected setting, whose fix the startup checks can refine."""
    if not finding.prevents_startup:
        return False
    return bool(edited_fields(finding.advice) or placeholder_fields(finding))
