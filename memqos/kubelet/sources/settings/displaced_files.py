"""Refuse the user's files if they push aside files of the node without standing in for them.

One passed drop-in *displaces* all of the node's drop-ins, and one file of flags all of its flags.
Without a displaced file, memqos could pass a broken node, or advise draining a healthy one whose
Static policy is set there. It does not merge the two sets, because a snapshot records no names to
order them by, and a wrong order could also pass a broken node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from posixpath import basename

from memqos.errors import InputError
from memqos.kubelet.sources.flags.arguments import FileRole
from memqos.kubelet.sources.settings.fragment import ConfigFragment, PassedFiles, includes_flags
from memqos.kubelet.sources.settings.overrides import DROP_IN_SUFFIX, Overrides


# These take the place of a displaced file's path, which a snapshot does not record.
_UNNAMED_DROP_INS = "the whole drop-in directory (--config-dir)"
_UNNAMED_MAIN_FILE = "the main configuration file (--config) as the first file"
_UNNAMED_FLAGS = "kubelet's whole command line"


class DisplacedFilesError(InputError):
    """The user's files leave out others that the node's kubelet reads."""


def reject_displaced_files(
    main_file: str | None,
    node: Overrides,
    given: ConfigFragment,
    passed: PassedFiles,
    display: Callable[[str], str],
) -> None:
    """Raise DisplacedFilesError, which asks for the node's other files, if any are displaced.

    `given` is the merged content of `passed`. `display` turns the path of one of the node's
    drop-ins into the name to show in a message.
    """
    # A command line or a directory is complete, so the user means to remove whatever it lacks.
    if passed.has_whole_command:
        return
    displaced = []
    if main_file and _displaces_main_file(main_file, given, passed):
        displaced.append(_UNNAMED_MAIN_FILE)
    if given.replaces_drop_ins and not passed.includes_directory:
        displaced += _displaced_drop_ins(node, given, passed, display)
    if given.shows_flags:
        displaced += _displaced_flag_files(node.command, given, passed)
    if displaced:
        files = ", and ".join(dict.fromkeys(displaced))
        raise DisplacedFilesError(f"kubelet also reads other files. Pass them too: {files}")


def _displaces_main_file(path: str, given: ConfigFragment, passed: PassedFiles) -> bool:
    """Return whether a mere part, such as a lone drop-in, would take the place of the file."""
    if any(file.role is FileRole.MAIN for file in given.referenced_files):
        return False  # The input names its own main file, which memqos asks for instead.
    is_passed = basename(path) in map(basename, passed.by_path)
    return given.is_partial and not given.is_pool and not is_passed


def _displaced_drop_ins(
    node: Overrides, given: ConfigFragment, passed: PassedFiles, display: Callable[[str], str]
) -> Iterator[str]:
    names = set(map(basename, passed.by_path))
    # k3s and RKE2 generate a drop-in with their defaults, which memqos applies in any case.
    names |= {"00-k3s-defaults.conf", "00-rke2-defaults.conf"}
    # `earlier` has the drop-ins that k3s and RKE2 merge before the main file, sorted by name. A
    # snapshot records no names, so the first one is assumed to be that 00-* file of defaults.
    earlier = node.earlier
    if earlier and not earlier[0].node_files:
        earlier = earlier[1:]
    already_requested = tuple(f"{file.path.strip('/')}/" for file in given.referenced_files)
    # kubelet exits if its --config-dir does not exist, and a passed drop-in would hide that.
    if node.command.missing_config_dir or (node.drop_ins and _is_out_of_order(passed)):
        yield _UNNAMED_DROP_INS
    for drop_in in (*earlier, *(node.drop_ins or ())):
        if not drop_in.node_files:
            yield _UNNAMED_DROP_INS
        for path in drop_in.node_files:
            if basename(path) not in names and not path.startswith(already_requested):
                yield display(path)


def _is_out_of_order(passed: PassedFiles) -> bool:
    """Return whether kubelet, which sorts drop-ins by name, would let another one win."""
    files = [basename(path) for path, part in passed.by_path.items() if part.describes_file]
    drop_ins = [name for name in files[1:] if name.endswith(DROP_IN_SUFFIX)]
    return drop_ins != sorted(drop_ins)


def _displaced_flag_files(
    command: ConfigFragment, given: ConfigFragment, passed: PassedFiles
) -> Iterator[str]:
    """Return the files that are unreadable, or have a flag that is invalid or not in `given`."""
    files = [file.path for file in command.referenced_files if file.role is FileRole.ENVIRONMENT]
    files += [fault.file or _UNNAMED_FLAGS for fault in command.flag_faults]
    for setting, value in command.flags.items():
        if given.flags.get(setting) != value:
            files += command.files_by_flag.get(setting) or [_UNNAMED_FLAGS]

    # A KubeletConfiguration in config.yaml does not stand for k3s' file of that name.
    names = {basename(path) for path, part in passed.by_path.items() if includes_flags(part)}
    if given.is_pool:
        # `is_pool` marks a platform's complete configuration. For k3s or RKE2, that is a file with
        # a whole kubelet-arg list. Under any name, it stands in for the node's config.yaml, and
        # for flags whose file is unknown. Files in config.yaml.d add to it, so they are still
        # needed.
        names |= {basename(command.distribution.flags_file), _UNNAMED_FLAGS}
    return (file for file in files if basename(file) not in names)
