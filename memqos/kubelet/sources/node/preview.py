"""Place the files that the user passes among those of a node, to preview a change.

The result must be the configuration that the node would have after that change:

- A main file replaces the node's main file, and a directory its whole drop-in directory.
- A lone drop-in takes its place among the node's by name.
- A whole command line replaces the node's flags.

Whatever cannot be placed for certain is refused, because a guess could pass a broken node, or
advise draining a healthy one. A file of flags that is named like one of the node's does not come
here: the node is read again with that file in its place.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from itertools import combinations, dropwhile
from typing import Final

from memqos.base.wording import format_names
from memqos.errors import InputError
from memqos.kubelet.sources.flags.arguments import FileRole
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.kubelet.sources.node.sources import NodeSources
from memqos.kubelet.sources.settings.fragment import ConfigFragment
from memqos.kubelet.sources.settings.overrides import walk_order
from memqos.kubelet.sources.settings.passed_files import (
    OR_CONFIGZ,
    Part,
    PassedFile,
    ask_for_command_line,
    flag_entries,
    has_command_line,
    merge_files,
    select_files,
)


_ASK_FOR_DIRECTORY: Final = (
    "Instead, pass the main file (--config) and then an edited copy of the whole drop-in "
    "directory (--config-dir)"
)


def place_files(node: NodeSources, files: Sequence[PassedFile]) -> NodeSources:
    """Return the node with the passed flags and drop-ins in place.

    The caller merges the result with the passed main file, or else with the node's own.

    Raises:
        InputError: A file cannot be placed for certain. The message says what to pass instead.
    """
    _require_distinct_names(select_files(files, Part.MAIN_FILE))
    _require_distinct_names(select_files(files, Part.FLAGS, Part.COMMAND_LINE))
    has_flags = any(file.has_flags for file in files)
    if has_flags:
        node = _place_flags(node, files)

    # A second main file is merged over the first. Among drop-ins, only its name could place it.
    main_files = select_files(files, Part.MAIN_FILE)
    has_unnamed_drop_in = len(main_files) > 1 and node.overrides.drop_ins
    if has_unnamed_drop_in or select_files(files, Part.DROP_IN, Part.IN_DIRECTORY):
        node = _place_drop_ins(node, files)

    if not main_files and node.file and not node.shows_main_file:
        hint = ask_for_command_line(node.is_rancher) if has_flags else _ASK_FOR_DIRECTORY
        raise InputError(f"kubelet's main file is neither passed nor in the node's files. {hint}")
    return node._replace(is_merged=False)


def _require_distinct_names(files: Sequence[PassedFile]) -> None:
    """Raise InputError for two versions of one file, because the old one could undo an edit."""
    for first, second in combinations(files, 2):
        if first.name == second.name:
            raise InputError(
                f"{first.path} and {second.path} stand for the same file of the node. Instead, "
                "pass only the one that kubelet will read"
            )


def _place_flags(node: NodeSources, files: Sequence[PassedFile]) -> NodeSources:
    """Replace all of the node's flags, which also say which files kubelet reads."""
    given = merge_files(files)
    named = {item.role: item.path for file in files for item in file.fragment.referenced_files}
    # The flags may come from a pull request, so they must not make memqos read any other file.
    own_files = (node.file if node.shows_main_file else None, node.directory)
    unread = {
        file.path for file in given.referenced_files if file.path.strip("/") not in own_files
    }
    if unread:
        problem = f"kubelet would also read {format_names(unread)}, which you did not pass"
        raise InputError(f"{problem}. {ask_for_command_line(node.is_rancher)}")

    if not has_command_line(files) and _would_lose_flags(node, given, named):
        problem = "the passed flags do not have the name of one of the node's files"
        if node.is_merged:
            problem = "a snapshot does not show which of its flags the passed ones replace"
        raise InputError(f"{problem}. {ask_for_command_line(node.is_rancher)}")

    node = node._replace(overrides=node.overrides.replace_flags(given))
    if (has_command_line(files) or given.is_pool) and FileRole.MAIN not in named:
        node = node._replace(file=None)
    if FileRole.DROP_INS in named:
        return node._replace(directory=named[FileRole.DROP_INS].strip("/"))
    if (
        has_command_line(files) and not given.flags_setting
    ):  # k3s and RKE2 add --config-dir themselves.
        return node._replace(overrides=node.overrides.replace_drop_ins(None), directory=None)
    return node


def _would_lose_flags(
    node: NodeSources, given: ConfigFragment, named: Mapping[FileRole, str]
) -> bool:
    """Return whether the node has a flag that `given` lacks, which another file may still set."""
    command = node.overrides.command
    if command.flag_faults or command.referenced_files:
        return True
    has_config_dir = node.overrides.drop_ins is not None and not node.is_rancher
    if has_config_dir and FileRole.DROP_INS not in named:
        return True
    own, passed = flag_entries(command.flags), flag_entries(given.flags)
    if given.is_pool and node.is_merged:  # It is the edited list of k3s or RKE2, with new values.
        return not own.keys() <= passed.keys()
    return any(passed.get(entry) != value for entry, value in own.items())


def _place_drop_ins(node: NodeSources, files: Sequence[PassedFile]) -> NodeSources:
    """Replace the node's directory, or put each lone drop-in among the node's."""
    passed = select_files(files, Part.DROP_IN, Part.IN_DIRECTORY)
    if node.is_rancher and not (has_command_line(files) and node.directory):
        raise _rancher_refusal(node)
    reads_no_drop_ins = node.overrides.drop_ins is None and not node.directory
    if reads_no_drop_ins and has_command_line(files):
        note = (
            "this command line has no --config-dir, so kubelet will not read the passed drop-ins"
        )
        return node.with_command(notes=(*node.overrides.command.notes, note))
    if reads_no_drop_ins and node.overrides.command.shows_flags:
        raise InputError(
            f"kubelet has no --config-dir, so it would not read {passed[0].path}. Instead, pass "
            "an edited copy of its main file, or its whole command line with that flag, the main "
            "file and the directory"
        )

    require_kubelet_order(files)
    if len(main_files := select_files(files, Part.MAIN_FILE)) > 1:
        problem = f"{main_files[1].path} is not named like a drop-in (*.conf)"
        raise InputError(f"{problem}. {_ASK_FOR_DIRECTORY}")
    by_name = {} if select_files(files, Part.IN_DIRECTORY) else _own_drop_ins(node, passed)
    by_name |= {file.name: file.fragment for file in passed}
    drop_ins = [by_name[name] for name in sorted(by_name, key=walk_order)]
    return node._replace(name=passed[-1].path, overrides=node.overrides.replace_drop_ins(drop_ins))


def _own_drop_ins(node: NodeSources, lone: Sequence[PassedFile]) -> dict[str, ConfigFragment]:
    """Return the node's drop-ins by name, if that shows where each of the `lone` ones belongs."""
    drop_ins = node.overrides.drop_ins or ()
    # A snapshot records no names, and a copy of a node can lack the directory.
    by_name = {
        path.removeprefix(node.directory or "").lstrip("/"): drop_in
        for drop_in in drop_ins
        for path in drop_in.node_files
    }
    knows_names = len(by_name) == len(drop_ins) and not node.overrides.command.missing_config_dir
    in_subdirectories = {posixpath.basename(name) for name in by_name if "/" in name}
    for file in lone:
        if not knows_names or file.name in in_subdirectories:
            problem = f"the place of {file.path} among the node's drop-ins is not certain"
            raise InputError(f"{problem}. {_ASK_FOR_DIRECTORY}")
    return by_name


def require_kubelet_order(files: Sequence[PassedFile]) -> None:
    """Raise InputError unless the main file comes first, and then each drop-in once, by name."""
    with_fields = select_files(files, Part.MAIN_FILE, Part.DROP_IN, Part.IN_DIRECTORY)
    drop_ins = list(dropwhile(lambda file: file.part is Part.MAIN_FILE, with_fields))
    for earlier, later in zip(drop_ins, drop_ins[1:]):
        if later.part is Part.MAIN_FILE or walk_order(later.name) <= walk_order(earlier.name):
            raise InputError(
                f"kubelet would not read {later.path} after {earlier.path}, because it reads its "
                f"main file first, and then each drop-in once, by name. {_ASK_FOR_DIRECTORY}"
            )


def require_effect(
    files: Sequence[PassedFile], edited: NodeSources, old_main_file: str | None
) -> None:
    """Raise InputError if kubelet would ignore a file, on a node that has the passed flag files.

    For example, /etc/default/kubelet overrides the KUBELET_EXTRA_ARGS of a systemd drop-in. The
    result would then be that of the unchanged node, and seem to approve of the edit.
    """
    hint = ask_for_command_line(edited.is_rancher)
    for file in files:
        if file.part is Part.MAIN_FILE and old_main_file and not edited.file:
            raise InputError(f"without --config, kubelet would not read {file.path}. {hint}")
        if unused := file.fragment.flags.keys() - edited.overrides.command.flags.keys():
            raise InputError(
                f"the node's files do not show that kubelet would get --{flag_name(min(unused))} "
                f"from {file.path}. {hint}"
            )


def _rancher_refusal(node: NodeSources) -> InputError:
    """Refuse drop-ins for k3s and RKE2, whose directory has outdated copies of other files."""
    if node.is_merged:
        instead = "set the values in kubelet-arg of a copy of its config.yaml, and pass that"
    else:
        instead = "edit the node's drop-in, which takes effect only at a restart, and pass no file"
    return InputError(
        "k3s and RKE2 rewrite their drop-in directory at each start, so memqos cannot place a "
        f"passed drop-in. Instead, {instead}. {OR_CONFIGZ}"
    )
