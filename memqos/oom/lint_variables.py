"""Warn about expression variables that do not behave on Talos as their names suggest."""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.oom.config import OOMConfig
from memqos.oom.config_fields import RANKING_FIELD, TRIGGER_FIELD
from memqos.reporting.findings import Finding
from memqos.reporting.rules import oom as rules


# Before 1.15, Talos does not store the previous sample of these sizes.
_SIZE_RATES = frozenset({"d_qos_memory_current", "d_qos_memory_peak", "d_qos_memory_max"})
# Every directory name in a Talos cgroup path, except for the pods' own.
_DIRECTORY_NAMES = (
    "sys fs cgroup kubepods besteffort burstable podruntime kubelet etcd "
    "system apid dashboard extensions trustd udevd"
)
# Part of the path of a Talos service or a systemd unit, such as `/system/` or `.slice`.
_SERVICE_PATH = re.compile(r"(?:^|/)(?:system|podruntime)/|\.(?:slice|scope|service)|kubepods-")
# Part of the path of Talos' own container or virtual machine, which does contain its name:
# `/taloscontainers/db`, `shared.partition` or `qemu-1-db.libvirt-qemu`
_WORKLOAD_PATH = re.compile(r"taloscontainers|virtualmachines|\.partition|libvirt-qemu")
# What separates the words of a path or a pattern: `[0-9a-f]`, `\d`, `(?i` or `/`.
_PATH_SEPARATOR_OR_REGEX = re.compile(r"\[[^]]*\]|\\.|\(\?\w*|[^\w-]")
# Part of `pod<UID>`. Without `pod`, it needs a digit or eight characters, or must be a lone
# separator, so that a name such as `db` does not pass for hexadecimal.
_UID_FRAGMENT = re.compile(r"(?:pod|(?=.*[0-9]|.{8}|[_-]$))[0-9a-f_-]*")


def lint_variables(config: OOMConfig) -> Iterator[Finding]:
    """Check for variables that do not behave on Talos as their names suggest.

    Source: the Talos OOM controller.

    Args:
        config: The result of `parse_oom_config`.

    Yields:
        Warnings about derivatives that are always 0, and about pod names compared with ``path``.
    """
    if not config.talos.has_size_rates:
        for name in sorted(config.trigger.names & _SIZE_RATES):
            yield Finding(
                rule=rules.DERIVATIVE_ALWAYS_ZERO,
                setting=TRIGGER_FIELD,
                message=f"{name} is always 0 before Talos 1.15. A replay computes the real rate "
                "of change, so its results can differ from those of this Talos version.",
            )
    for literal in filter(_looks_like_name, config.ranking.path_literals):
        yield Finding(
            rule=rules.PATH_HAS_NO_NAMES,
            setting=RANKING_FIELD,
            message=f"{literal!r} cannot identify a pod, because the path variable contains the "
            "pod UID, not the pod's name or namespace.",
        )


def _looks_like_name(literal: str) -> bool:
    """Return whether a string seems to be a pod name rather than part of a cgroup path."""
    if _SERVICE_PATH.search(literal) or _WORKLOAD_PATH.search(literal):
        return False
    words = _PATH_SEPARATOR_OR_REGEX.split(literal)
    return not all(word in _DIRECTORY_NAMES or _UID_FRAGMENT.fullmatch(word) for word in words)
