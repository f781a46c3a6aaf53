"""Aim the edits of kubelet's settings at the place where they take effect and last.

A rule advises new values for "the KubeletConfiguration". On a real node, that means one of several
files or a flag. If a *platform* such as Talos, EKS, Rancher or k0s generates those, it means the
platform's own settings instead. An `Edit.target` names the place, as a phrase that follows "in".
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from attrs import evolve

from memqos.base.distributions import UPSTREAM, Distribution
from memqos.placement.platforms import (
    K0S_PLACE,
    RANCHER_PLACE,
    clear_k0s_presets,
    describe_unavailable,
    hints_for,
    is_rancher_file,
    place_of_removed_gates,
    shows_k0s,
    sized_reservation,
    with_kube_reserved_hint,
)
from memqos.placement.precedence import (
    KUBELET_FLAGS,
    LocatedEdit,
    fields_to_set_as_flags,
    file_and_flag_edits,
    locate_edits,
)
from memqos.placement.site import ConfigFiles, Site
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Advice,
    Edit,
    Step,
    edited_fields,
)
from memqos.reporting.rules.kubelet import INSTALLER_CAUTION


def place_edits(advice: Advice, site: Site) -> Advice:
    """Aim each edit of the KubeletConfiguration at the place where it takes effect and lasts.

    Returns:
        The advice, with the cautions of the platform's rollout. A field that the platform does not
        offer moves from its edit to the explanation.
    """
    fields = edited_fields(advice)
    site = with_kube_reserved_hint(site, fields)
    # No file can take a field that the platform lacks, or keeps in a separate object.
    special_fields = {*site.distribution.unavailable, *site.distribution.other_places}
    may_name_files = special_fields.isdisjoint(fields)

    steps: list[Step] = []
    for step in advice.steps:
        steps += _place_step(step, site, may_name_files=may_name_files)

    sentences = (advice.explanation, *describe_unavailable(fields, site.distribution))
    effects = (*advice.side_effects, *_cautions(fields, steps, site))
    return evolve(
        advice,
        explanation=" ".join(sentences),
        steps=tuple(steps),
        side_effects=tuple(dict.fromkeys(effects)),
    )


def _place_step(step: Step, site: Site, *, may_name_files: bool) -> Iterator[Step]:
    """Replace an edit of the KubeletConfiguration with one step for each place."""
    if step.edit is None or step.edit.target != KUBELET_CONFIGURATION:
        yield step
        return

    fields = _adapt_to_platform(step.edit.fields, site)
    if gate_list := place_of_removed_gates(fields, site):
        yield Step(f"Remove {site.rejected_gates or 'rejected gates'} from {gate_list}.")
        fields = {name: value for name, value in fields.items() if name != "featureGates"}

    if may_name_files and (steps := steps_in_files(fields, site)):
        yield from steps
    else:
        yield from steps_without_files(fields, site, template=step)


def _adapt_to_platform(fields: Mapping[str, object], site: Site) -> Mapping[str, object]:
    """Return the fields to set so that the platform's own defaults do not defeat the edit."""
    if _is_k0s(site):
        fields = clear_k0s_presets(fields)
    if fields.get("reservedMemory"):
        fields = {**sized_reservation(site), **fields}
    return fields


def _cautions(edited: Collection[str], steps: Sequence[Step], site: Site) -> Iterator[str]:
    """Yield what can overwrite the placed edits, and what their rollout will cause."""
    config, distribution = site.config, site.distribution
    places = {step.edit.target for step in steps if step.edit}
    is_edited_by_hand = distribution == UPSTREAM and K0S_PLACE not in places
    edits_main_file = config is not None and not config.source.main_file_fields.isdisjoint(edited)
    if is_edited_by_hand and edits_main_file:
        yield INSTALLER_CAUTION  # An installer such as kubeadm can rewrite that file.
    if RANCHER_PLACE in places:
        yield "Each node that gets the change from Rancher will need the same steps."
    if distribution.rollout_caution and any(map(distribution.can_change, edited)):
        yield distribution.rollout_caution


def steps_in_files(fields: Mapping[str, object], site: Site) -> list[Step]:
    """Place fields by the files that were read. Empty if those are unknown or generated."""
    files, distribution = site.files, site.distribution
    if files is None or (distribution.generates_config and not _is_platform_input(files)):
        return []
    sources = files.content
    if sources and files.is_given:
        # The node's flags also override a file that the user passed. Only their names matter here.
        sources = evolve(sources, flags=dict.fromkeys(fields_to_set_as_flags(site.config)))
    k0s_writes_main_file = _is_k0s(site) and not files.is_given

    steps = []
    for located in locate_edits(fields, sources, files.main):
        edit = located.edit
        if is_rancher_file(edit.target):
            steps.append(_redirected_step(edit, RANCHER_PLACE))
        elif shows_k0s(edit.target) or (k0s_writes_main_file and edit.target == files.main):
            steps.append(_redirected_step(edit, K0S_PLACE))
        elif edit.target == KUBELET_FLAGS and distribution.accepts_flags:  # as in Talos' extraArgs
            steps += _platform_steps(edit, distribution)
        else:
            steps.append(_file_step(located, files.copy_root))
    return steps


def steps_without_files(fields: Mapping[str, object], site: Site, *, template: Step) -> list[Step]:
    """Place fields by the platform alone. Without one, the steps keep the text of `template`."""
    steps: list[Step] = []
    for edit in file_and_flag_edits(fields, site.config):
        if site.distribution.generates_config:
            steps += _platform_steps(edit, site.distribution)
        elif _is_k0s(site) and not edit.as_flags:  # A worker profile has only fields.
            steps.append(_redirected_step(edit, K0S_PLACE))
        else:
            steps.append(evolve(template, edit=edit))
    return steps


def _is_platform_input(files: ConfigFiles) -> bool:
    """Return whether the user passed a platform's own settings, such as a Talos patch."""
    if files.content is None or not files.is_given:
        return False
    return files.content.is_pool or bool(files.content.talos_sections)


def _is_k0s(site: Site) -> bool:
    return site.config is not None and site.config.source.is_k0s


def _file_step(located: LocatedEdit, copy_root: str | None) -> Step:
    """Name the file to edit, with its path on the node if memqos read a copy in `copy_root`."""
    edit, file = located
    place = edit.target
    if file and copy_root and file.startswith(copy_root):
        place += f" (on the node, /{file.removeprefix(copy_root)})"
    return Step(introduce_edit(place, file=file), edit=edit)


def _redirected_step(edit: Edit, place: str) -> Step:
    return Step(introduce_edit(place), edit=evolve(edit, target=place))


def _platform_steps(edit: Edit, distribution: Distribution) -> Iterator[Step]:
    """Yield a step for each of the platform's places, leaving out the fields that it lacks."""
    by_place: dict[str, dict[str, object]] = {}
    for name, value in edit.fields.items():
        if place := distribution.place_of(name, as_flag=edit.as_flags):
            by_place.setdefault(place, {})[name] = value
    # A place that starts with the platform's key for flags already says that it takes flags.
    must_mention_flags = edit.as_flags and not distribution.flags_key
    for place, fields in by_place.items():
        target = f"{KUBELET_FLAGS} in {place}" if must_mention_flags else place
        hints = " ".join(hints_for(fields, distribution))
        description = f"Set these values in {target}. {hints}" if hints else introduce_edit(target)
        yield Step(description, edit=evolve(edit, target=target, fields=fields))


def introduce_edit(place: str, *, file: str | None = None) -> str:
    """Return the line above an edit. Edits are YAML, which kubelet rejects in a JSON file."""
    syntax = ", converted to JSON" if file and file.endswith(".json") else ""
    return f"Set in {place}{syntax}:"
