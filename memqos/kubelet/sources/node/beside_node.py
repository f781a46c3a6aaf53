"""Accept a short list of passed files beside a node, and refuse everything else.

As with ``nginx -t -c FILE``, the user checks the node as it is, or passes one of these:

- One *main file*, which replaces the node's. The node's drop-ins and flags still apply.
- A *complete configuration*, which replaces all of the node's settings.

Nothing shows which of the node's drop-ins or files of flags another file stands for, and a wrong
guess lets the old file undo the edit. The user can make such an edit in place and check the node.
"""

from __future__ import annotations

import posixpath

from attrs import evolve

from memqos.base.distributions import Distribution, first_recognized
from memqos.base.wording import format_names
from memqos.errors import InputError
from memqos.kubelet.sources.node.kubeadm import KUBEADM_CONFIG_FILE
from memqos.kubelet.sources.node.sources import NodeSources
from memqos.kubelet.sources.settings.fragment import CONFIGZ_COMMAND, WHOLE_COMMAND, ConfigFragment
from memqos.kubelet.sources.settings.overrides import Overrides
from memqos.kubelet.sources.settings.passed_files import GivenConfig, Part


def is_new_pool(given: GivenConfig, distribution: Distribution) -> bool:
    """Return whether a platform generates all of the node's files and flags from these files."""
    platform = first_recognized(given.fragment.distribution, distribution)
    is_only_pool = all(file.fragment.is_pool or file.fragment.is_talos for file in given.files)
    return platform.generates_config and given.fragment.is_pool and is_only_pool


def require_effective_draft(given: GivenConfig, node: NodeSources) -> None:
    """Raise InputError if a file after configz sets what a flag or a drop-in of the node sets.

    configz shows only the result of these overrides, so the draft would wrongly win over them.
    """
    for override in (node.overrides.command, *(node.overrides.drop_ins or ())):
        for file in given.files:
            if file.is_kubelet_file and file.fragment.stated_settings & override.stated_settings:
                raise _refusal(given, node)


def read_whole_command(given: GivenConfig) -> ConfigFragment | None:
    """Return what kubelet's command line and the files that it names give, if all were passed."""
    commands = given.select(Part.COMMAND_LINE)
    # A unit is not complete, because systemd's drop-ins can change its command.
    if not commands or commands[0].fragment.is_unit or given.fragment.referenced_files:
        return None
    command = evolve(commands[0].fragment, referenced_files=(), shows_flags=True)
    drop_ins = [file.fragment for file in given.select(Part.DROP_IN, Part.IN_DIRECTORY)]
    main_file = next((file.fragment for file in given.select(Part.MAIN_FILE)), None)
    return NodeSources(given.name, None, Overrides(command, drop_ins or None)).merge(main_file)


def apply_to_node(given: GivenConfig, node: NodeSources) -> ConfigFragment:
    """Return the node's configuration with the passed files in place of its own.

    Raises:
        InputError: The files are not on the list. The error says what to do instead.
    """
    if _is_main_file(given, node):
        return node.overrides.replace_file(given.fragment)
    if _is_only_rancher_file(given, node):
        own = node.overrides.command
        new = evolve(given.fragment, distribution=own.distribution, shows_flags=own.shows_flags)
        return node._replace(overrides=node.overrides._replace(command=new)).merge(None)
    if _supplies_unseen_flags(given, node):
        return given.fragment
    raise _refusal(given, node)


def _is_main_file(given: GivenConfig, node: NodeSources) -> bool:
    """Return whether the user passed one file, which can only stand for the node's main file."""
    file, *others = given.files
    if others or file.part is not Part.MAIN_FILE or file.has_flags:
        return False
    if not node.reads_drop_ins or not file.is_kubelet_file:
        return True
    # A drop-in has the same format, so 20-memory.conf.new must not pass for config.yaml.new.
    name = _main_file_name(node)
    return name is not None and file.name.startswith(name)


def _main_file_name(node: NodeSources) -> str | None:
    """Return the name that a copy of the main file starts with, or None if kubelet has none."""
    if node.file:
        return posixpath.basename(node.file)
    # A pod that sees only /var/lib/kubelet cannot find a main file that is elsewhere.
    return posixpath.basename(KUBEADM_CONFIG_FILE) if node.lacks_file else None


def _is_only_rancher_file(given: GivenConfig, node: NodeSources) -> bool:
    """Return whether this is the config.yaml of k3s or RKE2, and nothing else sets a field."""
    file, *others = given.files
    is_config_yaml = file.fragment.is_pool and file.fragment.flags_setting == "kubelet-arg"
    has_other_files = others or file.fragment.referenced_files
    has_other_sources = node.file or node.overrides.drop_ins or not node.has_only_config_yaml
    return is_config_yaml and not has_other_files and not has_other_sources


def _supplies_unseen_flags(given: GivenConfig, node: NodeSources) -> bool:
    """Return whether these are a main file and flags, for a node that shows only its main file."""
    command = node.overrides.command
    if command.shows_flags or command.flags or command.flag_faults or node.reads_drop_ins:
        return False
    is_pair = len(given.files) == 2 and not given.fragment.referenced_files
    has_flags = bool(given.select(Part.FLAGS, Part.COMMAND_LINE))
    return is_pair and has_flags and bool(given.select(Part.MAIN_FILE))


def _refusal(given: GivenConfig, node: NodeSources) -> InputError:
    accepted = "a complete configuration"
    if not node.reads_drop_ins:
        accepted = f"one main KubeletConfiguration or {accepted}"
    elif name := _main_file_name(node):
        accepted = f"one KubeletConfiguration whose name starts with {name}, or {accepted}"
    passed = format_names([file.path for file in given.files])
    unread = [file.path for file in given.fragment.referenced_files]
    if unread and given.select(Part.COMMAND_LINE):
        passed += f" without {format_names(unread)}"
    return InputError(
        f"{passed} cannot be checked beside this node, where memqos accepts only {accepted}. "
        f"Instead, {_what_to_do(given, node)}"
    )


def _what_to_do(given: GivenConfig, node: NodeSources) -> str:
    option = "--diff" if given.files[-1].is_proposed else "--kubelet-config"
    is_snapshot = node.is_merged  # It has none of the node's files to edit.
    if not is_snapshot:
        return f"make the change there or in a copy, and run this command without {option}"
    if node.is_rancher:  # k3s and RKE2 show no command line of kubelet.
        return (
            f"pass the edited output of {CONFIGZ_COMMAND}. If kubelet is down, make the change "
            "on the node and take a new snapshot"
        )
    omission = ", and omit --diff" if option == "--diff" else ""
    return f"pass {WHOLE_COMMAND} with --kubelet-config{omission}"
