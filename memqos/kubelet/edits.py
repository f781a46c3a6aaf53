"""Decide where a kubelet setting must be changed to take effect."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.base.distributions import (
    TALOS,
    UPSTREAM,
    Distribution,
    first_recognized,
)
from memqos.base.wording import join_words
from memqos.kubelet.config import FIELDS, KubeletConfig
from memqos.kubelet.sources.flags import flag_name
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.overrides import is_drop_in
from memqos.reporting.advice import KUBELET_CONFIGURATION, Advice, Edit, Step
from memqos.reporting.findings import Finding, Report
from memqos.reporting.rules.kubelet import DECODING_ERRORS, FLAG_INVALID


#: Observed with ``kubeadm upgrade node`` 1.34.
INSTALLER_CAUTION = (
    "An installer can rewrite kubelet's main configuration file, so make the change in the "
    "installer too. For kubeadm, use the kubelet-config ConfigMap or patches."
)
_RANCHER_FILE = re.compile(r"(?<![^/ ])50-rancher\.yaml$")
_RANCHER_PLACE = (
    "kubelet-arg of the cluster's configuration in Rancher, which rewrites 50-rancher.yaml"
)
_FLAGS = "kubelet's flags"
_RESERVATIONS = ("reservedMemory", "systemReserved", "kubeReserved", "evictionHard")
_UNDO_EDIT = "If a person or a script changed this on the node, undo that change."

#: Returns the steps that set KubeletConfiguration fields in the files that an adapter has read.
#: The list is empty if none of those files is the place to edit.
FileSteps = Callable[[Mapping[str, object]], list[Step]]


class PlacedEdit(NamedTuple):
    """An edit, and the file that its target names. `file` is None if that file is unknown."""

    edit: Edit
    file: str | None


def introduce_edit(place: str, *, file: str | None) -> str:
    """Return the line above an edit. Edits are YAML, which kubelet rejects in a JSON file."""
    syntax = ", converted to JSON" if file and file.endswith(".json") else ""
    return f"Set in {place}{syntax}:"


def locate_edits(
    fields: Mapping[str, object], config: ConfigFragment | None, source: str
) -> list[PlacedEdit]:
    """Return the edits that set KubeletConfiguration fields.

    Each edit targets the file or flag from which kubelet takes the field's value.

    Args:
        fields: The KubeletConfiguration fields to set.
        config: The current configuration, or None if it is unknown.
        source: The name of the main file, which is the default place for a new field.
    """
    if config and config.is_flags_only:
        flag_fields = [name for name in fields if flag_name(name)]
        place = f"{config.flags_setting} of {source}" if config.flags_setting else source
        edits = _split_file_and_flags(fields, flag_fields, "kubelet's configuration file", place)
        if config.flags_setting:
            edits = [evolve(edit, flag_prefix="") for edit in edits]
        return [PlacedEdit(edit, source if edit.as_flags else None) for edit in edits]
    config = config or ConfigFragment()
    by_file: dict[str, dict[str, object]] = {}
    for name, value in fields.items():
        for index, file in enumerate(_files_to_edit(name, value, config, source)):
            # Talos appends the lists of its patches, so only one file may keep a list.
            is_repeated = index > 0 and isinstance(value, list)
            by_file.setdefault(file, {})[name] = None if is_repeated else value
    placed = [PlacedEdit(Edit(file, values), file) for file, values in by_file.items()]
    if in_flags := {name: value for name, value in fields.items() if name in config.flags}:
        placed.append(PlacedEdit(Edit(_FLAGS, in_flags, as_flags=True), None))
    return placed


def main_file_fields(config: ConfigFragment, source: str) -> frozenset[str]:
    """Return the fields that `locate_edits` aims at the main file, not at flags or drop-ins."""
    main_file = next(iter(config.fields_by_file), source)
    values = {**dict.fromkeys(FIELDS), **config.document()}
    return frozenset(
        name
        for edit, file in locate_edits(values, config, source)
        if file and not edit.as_flags and not is_drop_in(file, [main_file])
        for name in edit.fields
    )


def fields_to_set_as_flags(config: KubeletConfig | None) -> frozenset[str]:
    """Return the fields that must be changed with kubelet's flags.

    These are the fields that a flag already sets. If there is no configuration file, the result
    has every field for which a flag exists.
    """
    if config is None:
        return frozenset()
    source = config.source
    if source.distribution.generates_config and not source.distribution.accepts_flags:
        return frozenset()
    return frozenset(filter(flag_name, FIELDS)) if source.is_flags_only else source.flag_fields


def _files_to_edit(name: str, value: object, config: ConfigFragment, default: str) -> list[str]:
    """List the files that must be edited to change the field `name` to `value`."""
    files = [file for file, names in config.fields_by_file.items() if name in names]
    if name in config.flags:
        return (files or [default]) if name in config.merged_fields else []
    if not files:
        return [_file_for_new_field(name, config) or default]
    if config.is_talos and (value is None or isinstance(value, list)):
        return files  # A patch replaces no list, and cannot reset a field with null.
    # Maps are merged by key, so the last file alone cannot drop a key of an earlier one.
    return files if isinstance(value, Mapping) else files[-1:]


def _file_for_new_field(name: str, config: ConfigFragment) -> str | None:
    """Return the patch or drop-in that suits a field better than the main file, if any.

    Tools regenerate the main file, and kubelet does not start with only part of a reservation.
    """
    files = [file for file, names in reversed(list(config.fields_by_file.items())) if names]
    if name in _RESERVATIONS:
        for related in ("reservedMemory", "memoryManagerPolicy"):
            for file in files:
                if related in config.fields_by_file[file]:
                    return file
    return files[0] if files and config.is_talos else None


def place_fixes(
    report: Report, config: KubeletConfig | None, distribution: Distribution = UPSTREAM
) -> Report:
    """Apply `place_fix` to each finding. This is the last step of a check."""
    return report.with_advice(lambda finding: place_fix(finding, config, distribution))


def place_fix(
    finding: Finding,
    config: KubeletConfig | None,
    distribution: Distribution = UPSTREAM,
    file_steps: FileSteps | None = None,
) -> Advice:
    """Like `place_advice`, but also cover the fix for an undecodable file, which has no edit."""
    advice = finding.advice
    file = finding.location.file if finding.location else ""
    if finding.rule is FLAG_INVALID and _RANCHER_FILE.search(file):  # Its fix has no edit either.
        explanation = f"{advice.explanation} The flag comes from {_RANCHER_PLACE}."
        advice = evolve(advice, explanation=explanation)
    distribution = _distribution_of(config, distribution)
    if finding.rule not in DECODING_ERRORS or not _is_generated(config, distribution):
        return place_advice(advice, config, distribution, file_steps)
    caution = (
        f"If {distribution.name} generated this mistake, it will return unless you correct "
        f"it in {distribution.place}."
    )
    return evolve(advice, side_effects=(*advice.side_effects, caution))


def place_advice(
    advice: Advice,
    config: KubeletConfig | None,
    distribution: Distribution = UPSTREAM,
    file_steps: FileSteps | None = None,
) -> Advice:
    """Aim each edit of the KubeletConfiguration at the place where it takes effect and lasts.

    Call this once, after every rule has run, because `edited_fields` cannot see a placed edit.

    Args:
        advice: The advice as a rule wrote it.
        config: The current configuration, or None if it is unknown.
        distribution: The node's distribution, in case `config` does not show it.
        file_steps: Names the files to edit, if the caller knows them.

    Returns:
        The advice, with the cautions of the platform's rollout. A field that the platform does not
        offer moves from its edit to the explanation.
    """
    fields = edited_fields(advice)
    if not fields:
        return advice
    distribution = _distribution_of(config, distribution)
    if _is_generated(config, distribution):
        advice = _pin_reservation(advice, config, distribution.sized_reservation)
    if distribution.sized_reservation == "kubeReserved":
        is_set = "kubeReserved" in fields or config is None or bool(config.kube_reserved)
        distribution = _with_kube_reserved_hint(distribution, is_set=is_set)
    is_elsewhere = fields.keys() & {*distribution.other_places, *distribution.unavailable}
    steps: list[Step] = []
    for step in advice.steps:
        if step.edit is None or step.edit.target != KUBELET_CONFIGURATION:
            steps.append(step)
        elif file_steps and not is_elsewhere and (in_files := file_steps(step.edit.fields)):
            steps += _with_platform_flags(in_files, distribution)
        elif distribution.generates_config:
            for edit in _file_and_flag_edits(step.edit.fields, config):
                steps += _platform_steps(edit, distribution)
        else:
            edits = _file_and_flag_edits(step.edit.fields, config)
            steps += [evolve(step, edit=edit) for edit in edits]
    explanation = " ".join((advice.explanation, *_describe_unavailable(fields, distribution)))
    advice = evolve(advice, explanation=explanation, steps=tuple(steps))
    if distribution == UPSTREAM and config and fields.keys() & config.source.main_file_fields:
        advice = evolve(advice, side_effects=(*advice.side_effects, INSTALLER_CAUTION))
    advice = _place_in_rancher(advice)
    is_possible = any(map(distribution.can_change, fields))
    return with_rollout_caution(advice, distribution) if is_possible else advice


def _place_in_rancher(advice: Advice) -> Advice:
    """Aim an edit of the file that Rancher generates at the cluster's configuration instead."""
    steps = tuple(
        Step(f"Set in {_RANCHER_PLACE}:", edit=evolve(step.edit, target=_RANCHER_PLACE))
        if step.edit and _RANCHER_FILE.search(step.edit.target)
        else step
        for step in advice.steps
    )
    if steps == advice.steps:
        return advice
    caution = "Each node that gets the change from Rancher will need the same steps."
    return evolve(advice, steps=steps, side_effects=(*advice.side_effects, caution))


def _with_kube_reserved_hint(distribution: Distribution, *, is_set: bool) -> Distribution:
    """Add to the hint for ``reservedMemory`` that its total needs a fixed ``kubeReserved``."""
    action = "Set kubeReserved explicitly, even if it stays the same."
    if not is_set:
        action = "The total assumes no kubeReserved, so check that the nodes get none."
    hint = (
        f"{distribution.hints.get('reservedMemory', '')} {action} Its default depends on the "
        "instance type, and kubelet will not start on a node with another total."
    )
    return evolve(distribution, hints={**distribution.hints, "reservedMemory": hint.lstrip()})


def _distribution_of(config: KubeletConfig | None, of_node: Distribution) -> Distribution:
    return first_recognized(config.source.distribution, of_node) if config else of_node


def _is_generated(config: KubeletConfig | None, distribution: Distribution) -> bool:
    """Return whether settings are a platform's output, and not its input, such as a NodeConfig."""
    source = (config or KubeletConfig()).source
    return distribution.generates_config and not source.is_pool and source.talos_settings is None


def _file_and_flag_edits(fields: Mapping[str, object], config: KubeletConfig | None) -> list[Edit]:
    merged = config.source.merged_fields if config else ()
    return _split_file_and_flags(
        fields, fields_to_set_as_flags(config), KUBELET_CONFIGURATION, _FLAGS, merged
    )


def current_reservation(config: KubeletConfig | None, setting: str) -> Mapping[str, str]:
    """Return the entries of ``systemReserved`` or ``kubeReserved``. Other settings have none."""
    config = config or KubeletConfig()
    values = {"systemReserved": config.system_reserved, "kubeReserved": config.kube_reserved}
    return values.get(setting, {})


def _pin_reservation(advice: Advice, config: KubeletConfig | None, setting: str) -> Advice:
    """Add a reservation's current value to an edit of ``reservedMemory``, which must match it."""
    value = current_reservation(config, setting)
    if not value or any(setting in edit.fields for edit in advice.edits):
        return advice
    steps = (
        evolve(step, edit=evolve(step.edit, fields={setting: dict(value), **step.edit.fields}))
        if step.edit and step.edit.fields.get("reservedMemory")
        else step
        for step in advice.steps
    )
    return evolve(advice, steps=tuple(steps))


def with_rollout_caution(advice: Advice, distribution: Distribution) -> Advice:
    """Add what the platform will do when a setting changes."""
    if distribution == TALOS:
        advice = evolve(advice, steps=tuple(map(_without_null, advice.steps)))
    patch_cautions = _talos_patch_cautions(advice) if distribution == TALOS else ()
    effects = filter(None, (*patch_cautions, *advice.side_effects, distribution.rollout_caution))
    return evolve(advice, side_effects=tuple(dict.fromkeys(effects)))


def _talos_patch_cautions(advice: Advice) -> Iterator[str]:
    """Say which edits have another effect as a patch; see `merge_talos_patch`."""
    for edit in advice.edits:
        if edit.as_flags or edit.target == KUBELET_CONFIGURATION:  # It may still become a flag.
            continue
        for name, value in edit.fields.items():
            if isinstance(value, list):
                yield (
                    f"A Talos patch will append to an existing {name} list, so do not send this "
                    "edit with 'talosctl patch'. Use 'talosctl edit machineconfig', or merge the "
                    "edited files again and use 'talosctl apply-config'."
                )


def _without_null(step: Step) -> Step:
    """Make a step say to delete a field, because a Talos patch that sets it to null fails."""
    if step.edit is None or None not in step.edit.fields.values():
        return step
    description = step.description.replace("Set in", "Edit", 1)
    return evolve(step, description=description, edit=evolve(step.edit, accepts_null=False))


def _with_platform_flags(steps: list[Step], distribution: Distribution) -> Iterator[Step]:
    """Aim an edit of kubelet's flags at the setting from which a platform generates them."""
    for step in steps:
        if distribution.accepts_flags and step.edit and step.edit.target == _FLAGS:
            yield from _platform_steps(step.edit, distribution)
        else:
            yield step


def _platform_steps(edit: Edit, distribution: Distribution) -> Iterator[Step]:
    by_place: dict[str, dict[str, object]] = {}
    for name, value in edit.fields.items():
        if place := distribution.place_of(name, as_flag=edit.as_flags):
            by_place.setdefault(place, {})[name] = value
    for place, fields in by_place.items():
        target = f"{_FLAGS} in {place}" if edit.as_flags and not distribution.flags_key else place
        hints = " ".join(_hints(fields, distribution))
        description = f"Set these values in {target}. {hints}" if hints else f"Set in {target}:"
        yield Step(description, edit=evolve(edit, target=target, fields=fields))


def _describe_unavailable(fields: Mapping[str, object], distribution: Distribution) -> list[str]:
    names = [name for name in fields if name in distribution.unavailable]
    if not names:
        return []
    values = join_words([f"'{name}: {json.dumps(fields[name])}'" for name in names])
    refusal = (
        f"The change needs {values}, but {distribution.name} does not offer "
        f"{' or '.join(names)} in {distribution.place}."
    )
    return [refusal, *(_hints(names, distribution) or [_UNDO_EDIT])]


def _hints(names: Collection[str], distribution: Distribution) -> list[str]:
    return list(dict.fromkeys(hint for name, hint in distribution.hints.items() if name in names))


def _split_file_and_flags(
    fields: Mapping[str, object],
    flag_fields: Collection[str],
    file_target: str,
    flag_target: str,
    in_both: Collection[str] = (),
) -> list[Edit]:
    in_flags = {name: value for name, value in fields.items() if name in flag_fields}
    in_file = {
        name: value for name, value in fields.items() if name not in flag_fields or name in in_both
    }
    edits = [Edit(file_target, in_file), Edit(flag_target, in_flags, as_flags=True)]
    return [edit for edit in edits if edit.fields]


def edited_fields(advice: Advice) -> dict[str, object]:
    """Return the KubeletConfiguration fields that the advice changes, with their new values."""
    edits = (edit for edit in advice.edits if edit.target == KUBELET_CONFIGURATION)
    return {name: value for edit in edits for name, value in edit.fields.items()}
