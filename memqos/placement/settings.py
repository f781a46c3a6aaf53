"""Decide whether a kubelet setting is changed in a file, a flag or the platform's own settings."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping

from attrs import evolve

from memqos.base.distributions import K0S_PRESETS, UPSTREAM, Distribution
from memqos.base.wording import join_words
from memqos.kubelet.config import FIELDS, KubeletConfig
from memqos.kubelet.sources.flags import flag_name
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.overrides import is_drop_in
from memqos.placement.site import Site
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Advice,
    Command,
    Edit,
    Step,
    edited_fields,
)
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.kubelet import DECODING_ERRORS, FLAG_INVALID, INSTALLER_CAUTION
from memqos.reporting.rules.memory_qos import RESET_LEFTOVERS


_RANCHER_FILE = re.compile(r"(?<![^/ ])50-rancher\.yaml$")
_RANCHER_PLACE = (
    "kubelet-arg of the cluster's configuration in Rancher, which rewrites 50-rancher.yaml"
)
_K0S_FILE = re.compile(r"run/k0s/kubelet/config\.yaml$|var/lib/k0s/kubelet-config\.yaml$")
_K0S_ROOT_DIR = "/var/lib/k0s/kubelet"
_K0S_PLACE = "the node's worker profile, from which k0s generates kubelet's file at each start"
_FLAGS = "kubelet's flags"
_RESERVATIONS = ("reservedMemory", "systemReserved", "kubeReserved", "evictionHard")
_UNDO_EDIT = "If a person or a script changed this on the node, undo that change."


def introduce_edit(place: str, *, file: str | None = None) -> str:
    """Return the line above an edit. Edits are YAML, which kubelet rejects in a JSON file."""
    syntax = ", converted to JSON" if file and file.endswith(".json") else ""
    return f"Set in {place}{syntax}:"


def _locate_edits(
    fields: Mapping[str, object], config: ConfigFragment | None, source: str
) -> list[tuple[Edit, str | None]]:
    """Return the edits that set KubeletConfiguration fields, each with its file if it is known.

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
        return [(edit, source if edit.as_flags else None) for edit in edits]
    config = config or ConfigFragment()
    by_file: dict[str, dict[str, object]] = {}
    for name, value in fields.items():
        for index, file in enumerate(_files_to_edit(name, value, config, source)):
            # Talos appends the lists of its patches, so only one file may keep a list.
            is_repeated = index > 0 and isinstance(value, list)
            by_file.setdefault(file, {})[name] = None if is_repeated else value
    placed: list[tuple[Edit, str | None]] = [
        (Edit(file, values), file) for file, values in by_file.items()
    ]
    if in_flags := {name: value for name, value in fields.items() if name in config.flags}:
        placed.append((Edit(_FLAGS, in_flags, as_flags=True), None))
    return placed


def main_file_fields(config: ConfigFragment, source: str) -> frozenset[str]:
    """Return the fields that `_locate_edits` aims at the main file, not at flags or drop-ins."""
    main_file = next(iter(config.fields_by_file), source)
    values = {**dict.fromkeys(FIELDS), **config.document()}
    return frozenset(
        name
        for edit, file in _locate_edits(values, config, source)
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


def place_setting(advice: Advice, setting: str, site: Site) -> Advice:
    """Say where a setting is changed, after the sentence that names it or else at the end."""
    text = advice.explanation
    sentence = re.search(rf"{setting}.*?\.(?= )", text)
    end = sentence.end() if sentence else len(text)
    sentences = filter(None, (text[:end], where_to_set(setting, site), text[end:].lstrip()))
    return evolve(advice, explanation=" ".join(sentences), setting=None)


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
    if finding.rule is FLAG_INVALID and _RANCHER_FILE.search(file):
        explanation = f"{advice.explanation} The flag comes from {_RANCHER_PLACE}."
        return evolve(advice, explanation=explanation)
    is_fixed_flag = finding.rule is FLAG_INVALID and not distribution.accepts_flags
    if finding.rule not in DECODING_ERRORS or not site.is_generated or is_fixed_flag:
        return advice
    caution = (
        f"If {distribution.name} generated this mistake, it will return unless you correct "
        f"it in {distribution.place}."
    )
    return evolve(advice, side_effects=(*advice.side_effects, caution))


def place_edits(advice: Advice, site: Site) -> Advice:
    """Aim each edit of the KubeletConfiguration at the place where it takes effect and lasts.

    Returns:
        The advice, with the cautions of the platform's rollout. A field that the platform does not
        offer moves from its edit to the explanation.
    """
    fields, config, distribution = edited_fields(advice), site.config, site.distribution
    is_stated = config and "memory" in config.kube_reserved and not site.is_generated
    if distribution.sized_reservation == "kubeReserved" and not is_stated:
        is_set = "kubeReserved" in fields or config is None or bool(config.kube_reserved)
        distribution = _with_kube_reserved_hint(distribution, is_set=is_set)
    is_elsewhere = fields.keys() & {*distribution.other_places, *distribution.unavailable}
    steps: list[Step] = []
    for step in advice.steps:
        if step.edit is None or step.edit.target != KUBELET_CONFIGURATION:
            steps.append(step)
            continue
        values = step.edit.fields
        if config and config.source.is_k0s:
            values = _clear_k0s_presets(values)
        if values.get("reservedMemory"):
            values = {**_sized_reservation(site), **values}
        if place := _place_of_removed_gates(values, site):
            steps.append(Step(f"Remove {site.rejected_gates or 'rejected gates'} from {place}."))
            values = {name: value for name, value in values.items() if name != "featureGates"}
        if not is_elsewhere and (in_files := list(_file_steps(values, site, distribution))):
            steps += in_files
        elif distribution.generates_config:
            for edit in _file_and_flag_edits(values, config):
                steps += _platform_steps(edit, distribution)
        elif config and config.source.is_k0s:
            for edit in _file_and_flag_edits(values, config):
                steps.append(evolve(step, edit=edit) if edit.as_flags else _k0s_step(edit))
        else:
            steps += [evolve(step, edit=edit) for edit in _file_and_flag_edits(values, config)]
    effects = list(advice.side_effects)
    targets = {step.edit.target for step in steps if step.edit}
    is_in_main_file = config and fields.keys() & config.source.main_file_fields
    if distribution == UPSTREAM and is_in_main_file and _K0S_PLACE not in targets:
        effects.append(INSTALLER_CAUTION)
    if _RANCHER_PLACE in targets:
        effects.append("Each node that gets the change from Rancher will need the same steps.")
    if distribution.rollout_caution and any(map(distribution.can_change, fields)):
        effects.append(distribution.rollout_caution)
    return evolve(
        advice,
        explanation=" ".join((advice.explanation, *_describe_unavailable(fields, distribution))),
        steps=tuple(steps),
        side_effects=tuple(dict.fromkeys(effects)),
    )


def shows_k0s(main_file: str, root_dir: str | None = None) -> bool:
    """Return whether the path of kubelet's file, or its ``--root-dir``, is one that k0s uses."""
    return bool(_K0S_FILE.search(main_file)) or root_dir == _K0S_ROOT_DIR


def _k0s_step(edit: Edit) -> Step:
    return Step(introduce_edit(_K0S_PLACE), edit=evolve(edit, target=_K0S_PLACE))


def _clear_k0s_presets(fields: Mapping[str, object]) -> dict[str, object]:
    """Remove a preset with an empty string, because null in a worker profile keeps it."""
    return {
        name: "" if value is None and name in K0S_PRESETS else value
        for name, value in fields.items()
    }


def locate_field(name: str, value: object, site: Site) -> list[Edit]:
    """Return the edits that set only this field, with the file of a flag if it is known.

    The result is empty if the platform does not offer the field.
    """
    fields, distribution, files = {name: value}, site.distribution, site.files
    flag_location = site.config.source.flag_locations.get(name) if site.config else None
    if flag_location and files and files.content and files.content.is_flags_only:
        # Several files can add to the flags, and the one that has this flag overrides the others.
        site = evolve(site, files=evolve(files, main=flag_location.file))
    edits = [step.edit for step in _file_steps(fields, site, distribution) if step.edit]
    if not edits:
        edits = _file_and_flag_edits(fields, site.config)
        if distribution.generates_config:
            steps = (step for edit in edits for step in _platform_steps(edit, distribution))
            return [step.edit for step in steps if step.edit]
        if site.config and site.config.source.is_k0s:
            edits = [edit if edit.as_flags else evolve(edit, target=_K0S_PLACE) for edit in edits]
    return [
        _with_flag_file(edit, flag_location, distribution) if edit.target == _FLAGS else edit
        for edit in edits
    ]


def _with_flag_file(edit: Edit, location: Location | None, distribution: Distribution) -> Edit:
    """Aim an edit of kubelet's flags at the file that has them, if that is known."""
    if distribution.flags_file:
        target = f"kubelet-arg of {location.file}" if location else distribution.place
        return evolve(edit, target=target, flag_prefix="")
    return evolve(edit, target=f"{_FLAGS} in {location.file}") if location else edit


def _place_of_removed_gates(fields: Mapping[str, object], site: Site) -> str | None:
    """Return the platform's own list of gates if an edit only removes some. It takes no map."""
    gates, current = fields.get("featureGates"), (site.config or KubeletConfig()).feature_gates
    is_removal = isinstance(gates, Mapping) and gates.items() < current.items()
    return site.distribution.other_places.get("featureGates") if is_removal else None


def _sized_reservation(site: Site) -> dict[str, object]:
    """Return the reservation that the platform sizes, which ``reservedMemory`` must match."""
    name = site.distribution.sized_reservation
    value = current_reservation(site.config, name)
    return {name: dict(value)} if value and site.is_generated else {}


def _file_steps(
    fields: Mapping[str, object], site: Site, distribution: Distribution
) -> Iterator[Step]:
    """Yield the steps that edit the files that were read, if those are the place to edit."""
    files = site.files
    if files is None:
        return
    content, is_input = files.content, False
    if content and files.is_given:  # The node's flags apply to a supplied file too.
        content = evolve(content, flags=dict.fromkeys(fields_to_set_as_flags(site.config)))
        is_input = content.is_pool or bool(content.talos_sections)
    if distribution.generates_config and not is_input:
        return
    is_k0s_node = site.config and site.config.source.is_k0s and not files.is_given
    for edit, file in _locate_edits(fields, content, files.main):
        if _RANCHER_FILE.search(edit.target):
            yield Step(introduce_edit(_RANCHER_PLACE), edit=evolve(edit, target=_RANCHER_PLACE))
        elif shows_k0s(edit.target) or (is_k0s_node and edit.target == files.main):
            yield _k0s_step(edit)
        elif edit.target == _FLAGS and distribution.accepts_flags:
            yield from _platform_steps(edit, distribution)
        elif file and files.copy_root and file.startswith(files.copy_root):
            place = f"{edit.target} (on the node, /{file.removeprefix(files.copy_root)})"
            yield Step(introduce_edit(place, file=file), edit=edit)
        else:
            yield Step(introduce_edit(edit.target, file=file), edit=edit)


def _with_kube_reserved_hint(distribution: Distribution, *, is_set: bool) -> Distribution:
    """Add to the hint for ``reservedMemory`` that its total needs a fixed ``kubeReserved``."""
    action = "Set kubeReserved explicitly, even if it stays the same."
    if not is_set:
        action = "The total assumes no kubeReserved, so add any that the nodes get."
    hint = (
        f"{distribution.hints.get('reservedMemory', '')} {action} Its default depends on the "
        "instance type, and kubelet will not start on a node with another total."
    )
    return evolve(distribution, hints={**distribution.hints, "reservedMemory": hint.lstrip()})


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


def _platform_steps(edit: Edit, distribution: Distribution) -> Iterator[Step]:
    by_place: dict[str, dict[str, object]] = {}
    for name, value in edit.fields.items():
        if place := distribution.place_of(name, as_flag=edit.as_flags):
            by_place.setdefault(place, {})[name] = value
    for place, fields in by_place.items():
        target = f"{_FLAGS} in {place}" if edit.as_flags and not distribution.flags_key else place
        hints = " ".join(_hints(fields, distribution))
        description = f"Set these values in {target}. {hints}" if hints else introduce_edit(target)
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
