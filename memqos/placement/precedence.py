"""Find the file or flag from which kubelet takes a field."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from attrs import evolve

from memqos.kubelet.config import FIELDS, KubeletConfig
from memqos.kubelet.sources.flags import flag_name
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.overrides import is_drop_in
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Edit,
)


KUBELET_FLAGS = "kubelet's flags"
_RESERVATIONS = ("reservedMemory", "systemReserved", "kubeReserved", "evictionHard")


def locate_edits(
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
        placed.append((Edit(KUBELET_FLAGS, in_flags, as_flags=True), None))
    return placed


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


def file_and_flag_edits(fields: Mapping[str, object], config: KubeletConfig | None) -> list[Edit]:
    """Split fields between the KubeletConfiguration and the flags, without naming a file."""
    merged = config.source.merged_fields if config else ()
    return _split_file_and_flags(
        fields, fields_to_set_as_flags(config), KUBELET_CONFIGURATION, KUBELET_FLAGS, merged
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
