"""Aim the edits of advice at the place where they last."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from attrs import evolve

from memqos.base.distributions import UPSTREAM, Distribution
from memqos.placement.platforms import (
    K0S_PLACE,
    RANCHER_FILE,
    RANCHER_PLACE,
    clear_k0s_presets,
    describe_unavailable,
    hints_for,
    place_of_removed_gates,
    shows_k0s,
    sized_reservation,
    with_kube_reserved_hint,
)
from memqos.placement.precedence import (
    KUBELET_FLAGS,
    fields_to_set_as_flags,
    file_and_flag_edits,
    locate_edits,
)
from memqos.placement.site import Site
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Advice,
    Edit,
    Step,
    edited_fields,
)
from memqos.reporting.findings import Location
from memqos.reporting.rules.kubelet import INSTALLER_CAUTION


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
        distribution = with_kube_reserved_hint(distribution, is_set=is_set)
    is_elsewhere = fields.keys() & {*distribution.other_places, *distribution.unavailable}
    steps: list[Step] = []
    for step in advice.steps:
        if step.edit is None or step.edit.target != KUBELET_CONFIGURATION:
            steps.append(step)
            continue
        values = step.edit.fields
        if config and config.source.is_k0s:
            values = clear_k0s_presets(values)
        if values.get("reservedMemory"):
            values = {**sized_reservation(site), **values}
        if place := place_of_removed_gates(values, site):
            steps.append(Step(f"Remove {site.rejected_gates or 'rejected gates'} from {place}."))
            values = {name: value for name, value in values.items() if name != "featureGates"}
        if not is_elsewhere and (in_files := list(_file_steps(values, site, distribution))):
            steps += in_files
        elif distribution.generates_config:
            for edit in file_and_flag_edits(values, config):
                steps += _platform_steps(edit, distribution)
        elif config and config.source.is_k0s:
            for edit in file_and_flag_edits(values, config):
                steps.append(evolve(step, edit=edit) if edit.as_flags else _k0s_step(edit))
        else:
            steps += [evolve(step, edit=edit) for edit in file_and_flag_edits(values, config)]
    effects = list(advice.side_effects)
    targets = {step.edit.target for step in steps if step.edit}
    is_in_main_file = config and fields.keys() & config.source.main_file_fields
    if distribution == UPSTREAM and is_in_main_file and K0S_PLACE not in targets:
        effects.append(INSTALLER_CAUTION)
    if RANCHER_PLACE in targets:
        effects.append("Each node that gets the change from Rancher will need the same steps.")
    if distribution.rollout_caution and any(map(distribution.can_change, fields)):
        effects.append(distribution.rollout_caution)
    return evolve(
        advice,
        explanation=" ".join((advice.explanation, *describe_unavailable(fields, distribution))),
        steps=tuple(steps),
        side_effects=tuple(dict.fromkeys(effects)),
    )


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
        edits = file_and_flag_edits(fields, site.config)
        if distribution.generates_config:
            steps = (step for edit in edits for step in _platform_steps(edit, distribution))
            return [step.edit for step in steps if step.edit]
        if site.config and site.config.source.is_k0s:
            edits = [edit if edit.as_flags else evolve(edit, target=K0S_PLACE) for edit in edits]
    return [
        _with_flag_file(edit, flag_location, distribution)
        if edit.target == KUBELET_FLAGS
        else edit
        for edit in edits
    ]


def _with_flag_file(edit: Edit, location: Location | None, distribution: Distribution) -> Edit:
    """Aim an edit of kubelet's flags at the file that has them, if that is known."""
    if distribution.flags_file:
        target = f"kubelet-arg of {location.file}" if location else distribution.place
        return evolve(edit, target=target, flag_prefix="")
    return evolve(edit, target=f"{KUBELET_FLAGS} in {location.file}") if location else edit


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
    for edit, file in locate_edits(fields, content, files.main):
        if RANCHER_FILE.search(edit.target):
            yield Step(introduce_edit(RANCHER_PLACE), edit=evolve(edit, target=RANCHER_PLACE))
        elif shows_k0s(edit.target) or (is_k0s_node and edit.target == files.main):
            yield _k0s_step(edit)
        elif edit.target == KUBELET_FLAGS and distribution.accepts_flags:
            yield from _platform_steps(edit, distribution)
        elif file and files.copy_root and file.startswith(files.copy_root):
            place = f"{edit.target} (on the node, /{file.removeprefix(files.copy_root)})"
            yield Step(introduce_edit(place, file=file), edit=edit)
        else:
            yield Step(introduce_edit(edit.target, file=file), edit=edit)


def _k0s_step(edit: Edit) -> Step:
    return Step(introduce_edit(K0S_PLACE), edit=evolve(edit, target=K0S_PLACE))


def _platform_steps(edit: Edit, distribution: Distribution) -> Iterator[Step]:
    by_place: dict[str, dict[str, object]] = {}
    for name, value in edit.fields.items():
        if place := distribution.place_of(name, as_flag=edit.as_flags):
            by_place.setdefault(place, {})[name] = value
    for place, fields in by_place.items():
        target = (
            f"{KUBELET_FLAGS} in {place}"
            if edit.as_flags and not distribution.flags_key
            else place
        )
        hints = " ".join(hints_for(fields, distribution))
        description = f"Set these values in {target}. {hints}" if hints else introduce_edit(target)
        yield Step(description, edit=evolve(edit, target=target, fields=fields))


def introduce_edit(place: str, *, file: str | None = None) -> str:
    """Return the line above an edit. Edits are YAML, which kubelet rejects in a JSON file."""
    syntax = ", converted to JSON" if file and file.endswith(".json") else ""
    return f"Set in {place}{syntax}:"
