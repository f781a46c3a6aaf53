"""Compare the flags in the files that start kubelet with those of its process.

An *edit* is a difference that will take effect at the next restart. Not every difference is one.
A value can be spelled in two ways, or contain a variable that memqos cannot expand. A start script
or a distribution such as RKE2 can also add flags that no file shows.

Throughout, `command` has the flags in the files, and `running` those of the process. `launcher` is
"kubelet", or the distribution that runs kubelet.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Final

from memqos.base.versions import REMOVED_FLAGS
from memqos.kubelet.faults import EditedFlag
from memqos.kubelet.sources.flags.conversion import (
    DEFAULT_ROOT_DIR,
    FLAGS,
    PATH_FLAGS,
    Flags,
    mistaken_field,
    parse_flag,
)
from memqos.kubelet.sources.flags.locations import locate_flag
from memqos.kubelet.sources.node.command_line import (
    KNOWN_FLAGS,
    CommandLine,
    is_valid,
    kubelet_flags,
)


#: What a shell, a template or systemd replaces before kubelet sees it, as in "%S/kubelet".
_SUBSTITUTION: Final = r"[$`{]|%[A-Za-z]"


def find_edits(
    command: CommandLine, running: Flags, launcher: str, *, has_full_command: bool
) -> Iterator[EditedFlag]:
    """Yield the edits of the flags that memqos knows, and of fields that were mistaken for flags.

    `has_full_command` says that nothing else adds flags. Without it, only new values count.
    """
    next_flags = _flags_without_semicolons(command)
    # Since 1.32, RKE2 copies the user's configuration files, and passes its own directory.
    copies_config = launcher == "rke2" and "config-dir" in running

    fields_given_as_flags = [name for name in next_flags if mistaken_field(name)]
    for name in (*KNOWN_FLAGS, *fields_given_as_flags):
        if has_same_effect(name, running, next_flags) or not is_literal(name, command):
            continue
        if copies_config and name in ("config", "config-dir"):
            continue
        old, new = running.get(name, []), next_flags.get(name, [])
        if name in REMOVED_FLAGS:  # Newer versions of kubelet no longer have this flag.
            if not has_full_command:
                continue  # The start script may take the flag itself, and not pass it on.
            if launcher != "kubelet" and not new:
                continue  # Only the process has the flag, so the distribution may have added it.

        added = _added_values(name, old, new)
        if added or has_full_command:
            file, line = locate_flag(name, added[-1] if added else "", command.texts)
            # Anything but a valid setting could hold a secret, so it must not reach a report.
            values = tuple(new) if _are_valid(name, new) else None
            yield EditedFlag(name, values, file, line, is_deleted=len(new) < len(old))


def has_any_different_flag(command: CommandLine, running: Flags, launcher: str) -> bool:
    """Return whether the text of any flag differs, even of one that memqos does not know."""
    if launcher == "kubelet":
        names = {*running, *command.flags}
    else:  # A distribution adds flags and paths of its own to the process.
        names = set(command.flags).difference(PATH_FLAGS)
    return any(
        running.get(name) != command.flags.get(name) for name in names if is_literal(name, command)
    )


def is_literal(name: str, command: CommandLine) -> bool:
    """Return whether nothing is left to substitute in a flag's value. True if it is absent."""
    text = " ".join(command.flags.get(name, ()))
    return not command.unset_variables(name) and not re.search(_SUBSTITUTION, text)


def _flags_without_semicolons(command: CommandLine) -> Flags:
    """Return kubelet's flags, without the semicolon that can end a shell's command."""
    flags = kubelet_flags(command)
    if command.unit is None or command.unit.is_direct:
        return flags
    return {name: [text.removesuffix(";") for text in values] for name, values in flags.items()}


def _added_values(name: str, old: Sequence[str], new: Sequence[str]) -> list[str]:
    if name == "feature-gates":  # Compare single gates, because a wrapper can add its own.
        old = [gate for text in old for gate in text.split(",")]
        new = [gate for text in new for gate in text.split(",")]
    return [value for value in new if value not in old]


def has_same_effect(name: str, running: Flags, next_flags: Flags) -> bool:
    """Return whether a flag means the same in both commands, as ``=0`` and ``=false`` do."""
    default = [DEFAULT_ROOT_DIR] if name == "root-dir" else []
    old, new = running.get(name, default), next_flags.get(name, default)
    if old == new:
        return True
    if not old or not new:
        return False
    if name in PATH_FLAGS:
        return posixpath.normpath(old[-1]) == posixpath.normpath(new[-1])
    if name not in FLAGS:  # memqos does not parse its value, so only its presence matters.
        return True
    return _are_valid(name, [*old, *new]) and parse_flag(name, old) == parse_flag(name, new)


def _are_valid(name: str, values: Sequence[str]) -> bool:
    return all(name in FLAGS and is_valid(name, text) for text in values)
