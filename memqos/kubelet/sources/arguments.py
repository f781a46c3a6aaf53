"""Group the arguments of a command line by flag."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from memqos.errors import InputError
from memqos.formats.fields import is_template, require_literal
from memqos.kubelet.sources.flags import FLAGS, has_flag
from memqos.kubelet.sources.shell_words import split_words


#: Flags that never take the next word as their value.
_BOOLEAN_FLAG: Final = (
    r"(?:enable|fail|rotate)-.*|anonymous-auth|authentication-token-webhook|cgroups-per-qos"
    r"|contention-profiling|cpu-cfs-quota|exit-on-lock-contention|kernel-memcg-notification"
    r"|experimental-allocatable-ignore-eviction|local-storage-capacity-isolation|runonce"
    r"|make-iptables-util-chains|protect-kernel-defaults|register-node|register-schedulable"
    r"|seccomp-default|serialize-image-pulls|(?:also)?logtostderr"
)


def split_flags(text: str) -> dict[str, list[str]]:
    """Return the flag values of a process, keyed by flag name without the leading dashes.

    The flags inside ``--kubelet-extra-args`` are included. Other arguments are skipped.

    Args:
        text: The content of ``/proc/PID/cmdline``, or a quoted command line.

    Raises:
        InputError: See `split_words`.
    """
    flags, _ = group_flags(text.split("\0") if "\0" in text else split_words(text))
    extra_flags, _ = group_flags(split_words(flags.get("kubelet-extra-args", [""])[-1]))
    return flags | extra_flags


def group_flags(words: Sequence[str]) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Return the values of each flag, and for each remaining word, the flag that it follows."""
    flags: dict[str, list[str]] = {}
    operands = {}
    name = ""
    pending = ""  # the flag that the next word can be the value of
    for word in words:
        if word.startswith("-") and pending not in ("kubelet-arg", "kubelet-extra-args"):
            name, equals, value = word.lstrip("-").partition("=")
            name = name.replace("_", "-")
            is_switch = not equals and has_flag({name: ""}) and re.fullmatch(_BOOLEAN_FLAG, name)
            flags.setdefault(name, []).append("true" if is_switch else value)
            pending = "" if equals or is_switch else name
            continue
        # An unknown flag could be a switch, followed by a variable that holds more flags.
        takes_value = has_flag({pending: ""}) or pending in ("token", "server", "node-name")
        if takes_value or (pending and not is_template(word)):
            flags[pending][-1] = word
        else:
            operands[word] = name
        pending = ""
    return flags, operands


def group_literal_flags(words: Sequence[str]) -> dict[str, list[str]]:
    """Return the values of each flag, keyed by flag name without the leading dashes.

    Raises:
        InputError: A word, such as a shell variable, is neither a flag nor a flag's value.
    """
    flags, operands = group_flags(words)
    require_literal([*operands, *flags])
    if any(operands) or any(re.search(r"\{%|%\{|&&|\|\||;$|^--$", word) for word in words):
        raise InputError("the arguments must be only flags, without shell or template syntax")
    return flags


def list_flags(value: object) -> dict[str, list[str]]:
    """Return the values of each flag in a cluster tool's list of kubelet arguments.

    Args:
        value: A mapping of names to values, a ``NAME=VALUE`` string, or a list. Each list item is
            either a ``NAME=VALUE`` string or an object with ``name`` and ``value``.
    """
    if isinstance(value, dict):
        value = [
            {"name": name, "value": text}
            for name, values in value.items()
            for text in (values if isinstance(values, list) else [values])
        ]
    elif not isinstance(value, list):
        value = [value] if value else []
    flags: dict[str, list[str]] = {}
    for item in value:
        if isinstance(item, dict):
            name, text = str(item.get("name")), str(item.get("value"))
        else:
            name, equals, text = str(item).partition("=")
            if not equals and re.fullmatch(_BOOLEAN_FLAG, name.removeprefix("--")):
                text = "true"
        flags.setdefault(name.removeprefix("--").replace("_", "-"), []).append(text)
    return flags


def config_paths(flags: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """Return the paths in ``--config`` and ``--config-dir``."""
    paths = (path for name in ("config", "config-dir") for path in flags.get(name, ())[-1:])
    return tuple(filter(None, paths))


def root_dir_flag(flags: Mapping[str, Sequence[str]]) -> str | None:
    """Return the value of ``--root-dir``, or None if it is not set."""
    return flags["root-dir"][-1] if "root-dir" in flags else None


def node_name(flags: Mapping[str, list[str]], hostname: str) -> str | None:
    """Return the name that kubelet registers its Node with, or None if `flags` do not show it.

    >>> node_name({"kubeconfig": ["/etc/kubernetes/kubelet.conf"]}, "Worker-1")
    'worker-1'
    """
    # A wrapper such as k3s, or an in-tree cloud provider, chooses the name itself.
    if "kubeconfig" not in flags or flags.get("cloud-provider", [""])[-1] not in ("", "external"):
        return None
    name = flags.get("hostname-override", [""])[-1] or hostname
    return name.strip().lower() or None


def file_has_settings(in_file: Mapping[str, object], given: Iterable[str]) -> bool:
    """Return whether to edit k3s's or RKE2's file. A second reserved-memory adds to the first."""
    return "reserved-memory" in in_file or (bool(in_file) and FLAGS.keys().isdisjoint(given))


def list_to_edit(lists: Mapping[str, list[str]]) -> str:
    """Return which of the files to edit whose lists k3s or RKE2 joins, in this order."""
    for names in ({"reserved-memory"}, set(FLAGS)):
        for file in reversed(list(lists)):
            if not names.isdisjoint(list_flags(lists[file])):
                return file
    return next(iter(lists))
