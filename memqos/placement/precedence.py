"""Find the file or flag in which the edit of a field takes effect.

Drop-ins and Talos' patches override kubelet's main file, and flags override all files. An edit
must therefore go where the field has its value from. The exception is ``featureGates``, whose flag
kubelet merges with the files, so both need the edit.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from memqos.kubelet.config import FIELDS, RESERVATION_FIELDS, KubeletConfig
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.kubelet.sources.settings.fragment import ConfigFragment
from memqos.kubelet.sources.settings.overrides import is_drop_in
from memqos.reporting.advice import KUBELET_CONFIGURATION, Edit


#: The `Edit.target` of flags whose file is unknown, as `KUBELET_CONFIGURATION` is for fields.
KUBELET_FLAGS = "kubelet's flags"


class LocatedEdit(NamedTuple):
    """An edit, whose target is a phrase for the reader, and the path of its file if known."""

    edit: Edit
    file: str | None


def flags_in(place: str) -> str:
    """Return the `Edit.target` of the flags in a file or in a platform's settings."""
    return f"{KUBELET_FLAGS} in {place}"


def locate_edits(
    fields: Mapping[str, object], sources: ConfigFragment | None, main_file: str
) -> list[LocatedEdit]:
    """Distribute new values among the files that were read and the flags.

    Args:
        fields: The KubeletConfiguration fields to set. None removes a field.
        sources: What each file and flag sets now, or None if that is unknown.
        main_file: The default place for a field that nothing sets yet.
    """
    if sources is None:
        sources = ConfigFragment()
    elif sources.is_flags_only:
        return _locate_in_flags_file(fields, sources.flags_setting, main_file)

    by_file: dict[str, dict[str, object]] = {}
    for name, value in fields.items():
        for index, file in enumerate(_files_to_edit(name, value, sources, main_file)):
            # Talos appends the lists of its patches, so only one file may keep a list.
            would_repeat_list = index > 0 and isinstance(value, list)
            by_file.setdefault(file, {})[name] = None if would_repeat_list else value
    located = [LocatedEdit(Edit(file, values), file) for file, values in by_file.items()]
    if in_flags := {name: value for name, value in fields.items() if name in sources.flags}:
        located.append(LocatedEdit(Edit(KUBELET_FLAGS, in_flags, as_flags=True), file=None))
    return located


def _locate_in_flags_file(
    fields: Mapping[str, object], flags_setting: str | None, file: str
) -> list[LocatedEdit]:
    """Edit a file that has only flags, either bare or in a setting such as ``kubelet-arg``."""
    if flags_setting:  # The tool that reads this setting adds the dashes.
        target, prefix = f"{flags_setting} of {file}", ""
    else:
        target, prefix = file, "--"
    located = []
    if without_flag := {name: value for name, value in fields.items() if not flag_name(name)}:
        edit = Edit("kubelet's configuration file", without_flag, flag_prefix=prefix)
        located.append(LocatedEdit(edit, file=None))
    if with_flag := {name: value for name, value in fields.items() if flag_name(name)}:
        edit = Edit(target, with_flag, as_flags=True, flag_prefix=prefix)
        located.append(LocatedEdit(edit, file))
    return located


def _files_to_edit(name: str, value: object, sources: ConfigFragment, main_file: str) -> list[str]:
    """List the files that must be edited to change the field `name` to `value`."""
    files = [file for file, names in sources.fields_by_file.items() if name in names]
    if name in sources.merged_fields:
        return files or [main_file]
    if name in sources.flags:
        return []
    if not files:
        return [_file_for_new_field(name, sources) or main_file]
    if sources.is_talos and (value is None or isinstance(value, list)):
        return files  # A later patch neither replaces a list nor resets a field with null.
    if isinstance(value, Mapping):
        return files  # Maps are merged by key, so the last file cannot drop an earlier one's key.
    return [files[-1]]


def _file_for_new_field(name: str, sources: ConfigFragment) -> str | None:
    """Return the patch or drop-in that suits a field better than the main file, if any.

    Tools regenerate the main file. kubelet would not start if it lost a part of the reservation
    that way, so each part goes beside the Memory Manager's settings.
    """
    last_to_first = [
        file for file, names in reversed(list(sources.fields_by_file.items())) if names
    ]
    if name in RESERVATION_FIELDS:
        for related in ("reservedMemory", "memoryManagerPolicy"):
            for file in last_to_first:
                if related in sources.fields_by_file[file]:
                    return file
    if sources.is_talos and last_to_first:
        return last_to_first[0]  # The last patch that has settings for kubelet.
    return None


def main_file_fields(sources: ConfigFragment, main_file: str) -> frozenset[str]:
    """Return the fields that `locate_edits` aims at the main file, not at flags or drop-ins."""
    # kubelet reads its main file first, so that one is no drop-in even if it is named like one.
    first_merged_file = next(iter(sources.fields_by_file), main_file)
    # Try an edit of every field. The current values show which of them are maps or lists.
    every_field = {**dict.fromkeys(FIELDS), **sources.document()}
    names: set[str] = set()
    for edit, file in locate_edits(every_field, sources, main_file):
        if file and not edit.as_flags and not is_drop_in(file, [first_merged_file]):
            names.update(edit.fields)
    return frozenset(names)


def file_and_flag_edits(fields: Mapping[str, object], config: KubeletConfig | None) -> list[Edit]:
    """Split new values between the KubeletConfiguration and the flags.

    This replaces `locate_edits` if the files are unknown, or if a platform would overwrite them.
    """
    flag_fields = fields_to_set_as_flags(config)
    merged_fields = config.source.merged_fields if config else ()
    in_file, in_flags = {}, {}
    for name, value in fields.items():
        if name in flag_fields:
            in_flags[name] = value
        if name not in flag_fields or name in merged_fields:
            in_file[name] = value
    edits = [Edit(KUBELET_CONFIGURATION, in_file), Edit(KUBELET_FLAGS, in_flags, as_flags=True)]
    return [edit for edit in edits if edit.fields]


def fields_to_set_as_flags(config: KubeletConfig | None) -> frozenset[str]:
    """Return the fields that must be changed with kubelet's flags.

    These are the fields that a flag already sets. If there is no configuration file, the result
    has every field for which a flag exists.
    """
    if config is None:
        return frozenset()
    source = config.source
    if source.distribution.generates_config and not source.distribution.accepts_flags:
        return frozenset()  # The platform writes the flags, and lets the user set only fields.
    if source.is_flags_only:
        return frozenset(name for name in FIELDS if flag_name(name))
    return source.flag_fields
