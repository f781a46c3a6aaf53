"""Find the node's files that the user's files push aside without standing in for them.

One passed drop-in *displaces* all of the node's drop-ins, and one file of flags all of its flags.
A displaced file can stop kubelet, so memqos asks for it. It does not merge the two sets, because a
snapshot records no names to order them by, and a wrong order could also pass a broken node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from posixpath import basename

from memqos.kubelet.config import UNNAMED_DROP_INS, UNNAMED_FLAGS, UNNAMED_MAIN_FILE
from memqos.kubelet.sources.flags.arguments import FileRole, ReferencedFile
from memqos.kubelet.sources.settings.fragment import ConfigFragment, PassedFiles, includes_flags
from memqos.kubelet.sources.settings.overrides import DROP_IN_SUFFIX, Overrides


def find_displaced_files(
    main_file: str | None,
    node: Overrides,
    given: ConfigFragment,
    passed: PassedFiles,
    display: Callable[[str], str],
) -> tuple[ReferencedFile, ...]:
    """Return the node's files to ask for.

    `given` is the merged content of `passed`. `display` turns the path of one of the node's
    drop-ins into the name to show in a message.
    """
    # A command line or a directory is complete, so the user means to remove whatever it lacks.
    if any(part.is_whole_command for part in passed.by_path.values()):
        return ()
    roles: dict[str, FileRole] = {}
    if main_file and _displaces_main_file(main_file, given, passed):
        roles[UNNAMED_MAIN_FILE] = FileRole.MAIN
    if given.replaces_drop_ins and not passed.includes_directory:
        roles |= dict.fromkeys(
            _displaced_drop_ins(node, given, passed, display), FileRole.DROP_INS
        )
    if given.shows_flags:
        roles |= dict.fromkeys(
            _displaced_flag_files(node.command, given, passed), FileRole.ENVIRONMENT
        )
    return tuple(ReferencedFile(path, role) for path, role in roles.items())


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
        yield UNNAMED_DROP_INS
    for drop_in in (*earlier, *(node.drop_ins or ())):
        if not drop_in.node_files:
            yield UNNAMED_DROP_INS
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
    files += [fault.file or UNNAMED_FLAGS for fault in command.flag_faults]
    for setting, value in command.flags.items():
        if given.flags.get(setting) != value:
            files += command.files_by_flag.get(setting) or [UNNAMED_FLAGS]

    # A KubeletConfiguration in config.yaml does not stand for k3s' file of that name.
    names = {basename(path) for path, part in passed.by_path.items() if includes_flags(part)}
    if given.is_pool:
        # `is_pool` marks a platform's complete configuration. For k3s or RKE2, that is a file with
        # a whole kubelet-arg list. Under any name, it stands in for the node's config.yaml, and
        # for flags whose file is unknown. Files in config.yaml.d add to it, so they are still
        # needed.
        names |= {basename(command.distribution.flags_file), UNNAMED_FLAGS}
    return (file for file in files if basename(file) not in names)
