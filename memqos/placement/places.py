"""Choose the place in which a new value for a kubelet setting takes effect and lasts.

The fields are first divided among kubelet's files and flags, by precedence. If a *platform*
generates one of those, its edit then moves to the platform's own settings. Most platforms, such as
Talos and EKS, have a `Distribution` that lists these. Rancher and k0s are known by their paths.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.distributions import Distribution
from memqos.kubelet.sources.node.sources import COMMAND_LINE
from memqos.kubelet.validation.reload import is_unit_file
from memqos.placement.platforms import (
    K0S_PLACE,
    RANCHER_PLACE,
    hints_for,
    is_k0s,
    is_rancher_file,
    shows_k0s,
)
from memqos.placement.precedence import (
    KUBELET_FLAGS,
    LocatedEdit,
    fields_to_set_as_flags,
    file_and_flag_edits,
    flags_in,
    locate_edits,
)
from memqos.placement.site import ConfigFiles, Site
from memqos.reporting.advice import KUBELET_CONFIGURATION, Edit


class PlacedEdit(NamedTuple):
    """The values to set in one place. `Edit.target` names it, as a phrase that follows "in"."""

    edit: Edit
    file: str | None = None  # the path, if the operator edits a file that memqos read
    hints: Sequence[str] = ()  # the platform's remarks on these fields
    is_generic: bool = False  # Neither kubelet's files nor a platform are known.


def choose_places(fields: Mapping[str, object], site: Site) -> list[PlacedEdit]:
    """Place fields by the files that were read, or by the platform if those cannot be edited."""
    files = site.files
    placed = []
    if files and (not site.distribution.generates_config or _is_platform_input(files)):
        for located in _divide_among_files(fields, files, site):
            placed += _redirect_if_generated(located, files, site)
    return placed or places_without_files(fields, site)


def places_without_files(fields: Mapping[str, object], site: Site) -> list[PlacedEdit]:
    """Place fields by the platform alone, and name no file."""
    placed: list[PlacedEdit] = []
    for edit in file_and_flag_edits(fields, site.config):
        if site.distribution.generates_config:
            placed += _platform_places(edit, site.distribution)
        elif is_k0s(site) and not edit.as_flags:  # A worker profile of k0s has only fields.
            placed.append(PlacedEdit(evolve(edit, target=K0S_PLACE)))
        else:
            placed.append(PlacedEdit(_with_syntax(edit, site), is_generic=True))
    return placed


def divide_flags_among_files(placed: PlacedEdit, site: Site) -> list[PlacedEdit]:
    """Split an edit of kubelet's command line, so that each flag is changed where it is now."""
    edit = placed.edit
    if site.config is None or not _edits_command_line(edit, site):
        return [placed]
    by_file: dict[str | None, dict[str, object]] = {}
    for name, value in edit.fields.items():
        location = site.config.source.flag_locations.get(name)
        # Only a flag in a node's own file has a line. A passed file can be a pipe or a pasted
        # command, and editing those would not change kubelet.
        if location and (location.line or is_unit_file(location.file)):
            by_file.setdefault(location.file, {})[name] = value
        else:
            by_file.setdefault(None, {})[name] = value
    places = []
    for file, fields in by_file.items():
        part = evolve(edit, fields=fields)
        if file:
            places.append(PlacedEdit(evolve(part, target=flags_in(file)), file))
        else:
            places.append(placed._replace(edit=part))
    return places


def _edits_command_line(edit: Edit, site: Site) -> bool:
    # k3s and RKE2 generate kubelet's command line from their own list of flags.
    return edit.target in (KUBELET_FLAGS, COMMAND_LINE) and not site.distribution.flags_file


def describe_place(placed: PlacedEdit, site: Site) -> str:
    """Return the target of an edit, with the node's own path if memqos read a copy of the file."""
    target, file = placed.edit.target, placed.file
    copy_root = site.files.copy_root if site.files else None
    if file and copy_root and file.startswith(copy_root):
        return f"{target} (on the node, /{file.removeprefix(copy_root)})"
    return target


def _is_platform_input(files: ConfigFiles) -> bool:
    """Return whether the user passed a platform's own settings, such as a Talos patch."""
    if files.content is None or not files.is_given:
        return False
    return files.content.is_pool or bool(files.content.talos_sections)


def _divide_among_files(
    fields: Mapping[str, object], files: ConfigFiles, site: Site
) -> list[LocatedEdit]:
    sources = files.content
    if sources and files.is_given:
        # The node's flags also override a file that the user passed. Only their names matter here.
        sources = evolve(sources, flags=dict.fromkeys(fields_to_set_as_flags(site.config)))
    return locate_edits(fields, sources, files.main)


def _redirect_if_generated(
    located: LocatedEdit, files: ConfigFiles, site: Site
) -> list[PlacedEdit]:
    """Move an edit to the platform's settings if the platform would overwrite its file or flag."""
    edit, file = located
    if file and is_rancher_file(file):
        return [PlacedEdit(evolve(edit, target=RANCHER_PLACE))]
    edits_main_file_of_node = edit.target == files.main and not files.is_given
    if (file and shows_k0s(file)) or (is_k0s(site) and edits_main_file_of_node):
        return [PlacedEdit(evolve(edit, target=K0S_PLACE))]
    edits_command_line = edit.target == KUBELET_FLAGS
    if edits_command_line and site.distribution.accepts_flags:  # as in Talos' extraArgs
        return list(_platform_places(edit, site.distribution))
    return [PlacedEdit(_with_syntax(edit, site), file)]


def _with_syntax(edit: Edit, site: Site) -> Edit:
    """Mark an edit of a JSON file. If the edit names no file, all of them must be JSON."""
    by_file = site.config.source.is_json_by_file if site.config else {}
    names_no_file = edit.target in (KUBELET_CONFIGURATION, site.files and site.files.main)
    is_json = by_file.get(edit.target, names_no_file and bool(by_file) and all(by_file.values()))
    return evolve(edit, as_json=is_json and not edit.as_flags)


def _platform_places(edit: Edit, distribution: Distribution) -> Iterator[PlacedEdit]:
    """Divide an edit among the platform's places, leaving out the fields that it lacks."""
    by_place: dict[str, dict[str, object]] = {}
    for name, value in edit.fields.items():
        if place := distribution.place_of(name, as_flag=edit.as_flags):
            by_place.setdefault(place, {})[name] = value
    # With a `flags_key`, the place already mentions flags, as in "spec.kubelet.flags of ...".
    must_mention_flags = edit.as_flags and not distribution.flags_key
    for place, fields in by_place.items():
        target = flags_in(place) if must_mention_flags else place
        hints = hints_for(fields, distribution)
        yield PlacedEdit(evolve(edit, target=target, fields=fields), hints=hints)
