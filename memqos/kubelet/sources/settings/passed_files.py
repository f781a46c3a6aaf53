"""Decide what each file that the user passes stands for, and merge these files.

kubelet's configuration has three parts: a main file, a directory of drop-ins, and flags. Nothing
says which of them a passed file is, so its content and its name decide. This module needs no
node. `memqos.kubelet.sources.node.preview` places the files among those of one.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from functools import reduce
from typing import Any, Final, NamedTuple

from attrs import evolve

from memqos.errors import InputError
from memqos.kubelet.sources.flags.arguments import FileRole, ReferencedFile
from memqos.kubelet.sources.flags.conversion import add_flag_value, flag_name
from memqos.kubelet.sources.settings.fragment import (
    CONFIGZ_COMMAND,
    ConfigFragment,
    find_unread,
    includes_flags,
)
from memqos.kubelet.sources.settings.merging import apply_overlay
from memqos.kubelet.sources.settings.overrides import is_drop_in


#: configz needs a running kubelet, so a hint offers it only as a second choice.
OR_CONFIGZ: Final = f"If kubelet runs, you can also pass the edited output of {CONFIGZ_COMMAND}"


class Part(Enum):
    """The part of kubelet's configuration that a passed file stands for."""

    MAIN_FILE = auto()  # This includes configz, most node pools, and Talos' patches.
    DROP_IN = auto()  # It was passed by itself.
    IN_DIRECTORY = auto()  # It is a drop-in in a passed directory.
    FLAGS = auto()  # It has one file's share of the command line.
    COMMAND_LINE = auto()


class PassedFile(NamedTuple):
    """One of the user's files."""

    path: str
    name: str  # its path below a passed directory, or else its base name
    part: Part
    data: bytes
    fragment: ConfigFragment

    @property
    def has_flags(self) -> bool:
        """Whether it shows flags, even if none. kubeadm's file can have them beside the fields."""
        return self.fragment.is_flags_only or includes_flags(self.fragment)


def identify_part(
    path: str, fragment: ConfigFragment, main_files: Collection[str], *, is_in_directory: bool
) -> Part:
    """Return what a file stands for. `main_files` are paths that are known to be no drop-ins."""
    if fragment.is_flags_only:
        # The command line of EKS' bootstrap.sh lacks the settings that this script adds.
        is_complete = fragment.is_whole_command and not fragment.added_reservations
        return Part.COMMAND_LINE if is_complete else Part.FLAGS
    if is_in_directory:
        return Part.IN_DIRECTORY
    return Part.DROP_IN if is_drop_in(path, main_files) else Part.MAIN_FILE


def select_files(files: Sequence[PassedFile], *parts: Part) -> list[PassedFile]:
    """Return the files that stand for any of `parts`, in the order in which they were passed."""
    return [file for file in files if file.part in parts]


def has_command_line(files: Sequence[PassedFile]) -> bool:
    """Return whether one of the files is kubelet's whole command line."""
    return any(file.part is Part.COMMAND_LINE for file in files)


def merge_files(files: Sequence[PassedFile]) -> ConfigFragment:
    """Merge one or more files in order.

    Raises:
        InputError: Two files of flags disagree, the effect of a Talos patch is unknown, or a main
            file is passed beside a worker profile of k0s.
    """
    # What k0s generated at its last start would undo an edit or a removal in the profile.
    others = [file for file in select_files(files, Part.MAIN_FILE) if not file.fragment.is_k0s]
    if others and any(file.fragment.is_k0s for file in files):
        problem = (
            f"k0s generates kubelet's file from the worker profile, not from {others[0].path}"
        )
        raise InputError(f"{problem}. Instead, pass only the profile")
    fragments = [file.fragment for file in files]
    merged = reduce(apply_overlay, fragments)
    return evolve(
        merged,
        flags={**merged.flags, **_add_up_flags(files)},
        # One input can refer to another, as a command line does with --config.
        referenced_files=_unread_references(merged.referenced_files, files),
        # A setting that memqos could not read in one file is known if another file states it.
        unread=find_unread(merged.unread, *fragments),
        fields_by_file=dict(item for part in fragments for item in part.fields_by_file.items()),
        shows_flags=any(map(includes_flags, [merged, *fragments])),
    )


def _add_up_flags(files: Sequence[PassedFile]) -> dict[str, Any]:
    """Return the flags as kubelet would get them from all files on one command line."""
    totals: dict[str, Any] = {}
    earlier_files: list[PassedFile] = []
    for file in files:
        # A platform's own settings replace a flag of its earlier files, instead of repeating it.
        if file.fragment.is_pool or file.fragment.is_talos:
            totals, earlier_files = {}, []
        for earlier in earlier_files:
            _require_same_entries(earlier, file)
        earlier_files.append(file)
        for field, value in file.fragment.flags.items():
            # A whole command line already has the items of a file that is passed beside it.
            if isinstance(value, list) and has_command_line(earlier_files):
                totals[field] = value
            else:
                totals[field] = add_flag_value(totals.get(field), value)
    return totals


def _require_same_entries(first: PassedFile, second: PassedFile) -> None:
    """Raise InputError if two files give one entry of a map different values.

    kubelet's unit decides which of them wins, and the order of the passed files need not match it.
    """
    in_first = flag_entries(first.fragment.flags)
    for (field, key), value in flag_entries(second.fragment.flags).items():
        if key and in_first.get((field, key), value) != value:
            is_rancher = second.fragment.flags_setting == "kubelet-arg"
            raise InputError(
                f"{first.path} and {second.path} set different values for {key} in "
                f"--{flag_name(field)}. {ask_for_command_line(is_rancher)}"
            )


def flag_entries(flags: Mapping[str, Any]) -> dict[tuple[str, str], object]:
    """Return each value by its field and its key in a map. Any other flag has an empty key.

    >>> flag_entries({"kubeReserved": {"cpu": "1"}, "failSwapOn": False})
    {('kubeReserved', 'cpu'): '1', ('failSwapOn', ''): False}
    """
    entries: dict[tuple[str, str], object] = {}
    for field, value in flags.items():
        is_map = value and isinstance(value, dict)
        for key, item in value.items() if is_map else [("", value)]:
            entries[field, key] = item
    return entries


def ask_for_command_line(is_rancher: bool) -> str:
    """Return the hint to pass all flags at once. k3s and RKE2 take them in ``--kubelet-arg``."""
    if is_rancher:
        return (
            "Instead, pass all of kubelet's arguments as one command, such as 'k3s server "
            f"--kubelet-arg=max-pods=200', and the files that they name. {OR_CONFIGZ}"
        )
    return "Instead, pass kubelet's whole command line and the files that it names"


def _unread_references(
    references: Sequence[ReferencedFile], files: Sequence[PassedFile]
) -> tuple[ReferencedFile, ...]:
    """Return the files that flags or a unit name, unless something was passed in their place."""
    names = {posixpath.basename(file.path) for file in files}
    return tuple(
        reference._replace(may_be_passed=posixpath.basename(reference.path) in names)
        for reference in references
        if not any(_stands_for(file, reference) for file in files)
    )


def _stands_for(file: PassedFile, reference: ReferencedFile) -> bool:
    fragment = file.fragment
    if fragment.shows_defaults:  # configz has the result of all files.
        return True
    if reference.role is FileRole.DROP_INS:
        return file.part is Part.IN_DIRECTORY
    # A node pool is only the input from which a platform generates the main file.
    is_whole_file = file.part is Part.MAIN_FILE and not (fragment.is_partial or fragment.is_pool)
    if reference.role is FileRole.MAIN and is_whole_file:
        return True
    # No file stands for one that it names: k3s' config.yaml can name another config.yaml.
    names_it = any(named.path == reference.path for named in fragment.referenced_files)
    return posixpath.basename(file.path) == posixpath.basename(reference.path) and not names_it


def require_replacement(current: Sequence[PassedFile], proposed: Sequence[PassedFile]) -> None:
    """Raise InputError unless a proposed file or directory can take the place of all `current`.

    Otherwise, a preview would lose the settings of the files that the user means to keep.
    """
    new, fragment = proposed[0], proposed[0].fragment
    has_all_flags = fragment.is_pool or new.part is Part.COMMAND_LINE
    is_complete = fragment.shows_defaults or (has_all_flags and not fragment.referenced_files)
    if is_complete or fragment.is_talos:
        return
    if all(file.part is Part.IN_DIRECTORY for file in (*current, *proposed)):
        return
    old = current[0]
    replaces_flags = new.part is Part.MAIN_FILE and old.fragment.is_flags_only
    if len(current) > 1:
        problem = "this file can replace only one of the current files"
    elif new.part is not old.part and not replaces_flags:
        problem = f"this file is for another part of kubelet's configuration than {old.path}"
    else:
        return
    raise InputError(
        f"{problem}. Instead of a preview, pass the files that kubelet will read after the change "
        f"as its current configuration. {OR_CONFIGZ}",
        source=new.path,
    )
