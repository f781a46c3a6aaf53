"""Shorten cgroup names and sizes for display."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.base.quantity import format_size
from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod, parent_of
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.findings import Finding
from memqos_cli.output.model import describe_workload
from memqos_cli.output.terminal import elide, printable


# The alternatives are a UID without dashes after "pod", a container ID of 32 to 64 digits, and a
# UID such as "0b1c2d3e-1111-4222-8333-444455556666", which the systemd driver writes with "_".
_ID = re.compile(
    r"(?<=pod)[0-9a-f]{32}(?![0-9a-f])|(?<![0-9a-zA-Z])[0-9a-f]{32,64}(?![0-9a-zA-Z])|"
    r"[0-9a-f]{8}([-_])[0-9a-f]{4}\1[0-9a-f]{4}\1[0-9a-f]{4}\1[0-9a-f]{12}"
)
_MAX_NAME_LENGTH = 44
_CONTAINER_ID_LENGTH = 12
# The kernel rounds "max" down to a page, so its value depends on the page size.
_UNLIMITED = 2**63 - 2**30


class DisplayName(NamedTuple):
    """The name of a pod or of one of its containers."""

    pod: str
    container: str | None = None

    def __str__(self) -> str:
        """Format the name as ``shop/db, container postgres``."""
        return f"{self.pod}, container {self.container}" if self.container else self.pod


def display_names(names: CgroupNames) -> dict[str, DisplayName]:
    """Map cgroup paths to pod and container names, using short IDs for unknown names."""
    by_path: dict[str, DisplayName] = {}
    for path, identity in names.identities.items():
        if identity.uid is None or not identity.role:
            parent = by_path.get(parent_of(path))
            if parent and parent.container is None:
                by_path[path] = DisplayName(parent.pod, short_name(path))
            continue
        pod = names.pods.get(identity.uid) or _shorten(f"pod{identity.uid}")
        container = None
        if container_id := identity.container_id:
            container = names.containers.get(container_id, container_id[:_CONTAINER_ID_LENGTH])
        by_path[path] = DisplayName(pod, container)
    return by_path


def cgroup_subject(finding: Finding) -> str | None:
    """Return the name of a finding's pod or cgroup for a headline, such as ``Pod shop/db``."""
    if finding.pod or finding.path is None:
        return describe_workload(finding)
    if pod := find_pod(finding.path):
        return f"Pod {_shorten(pod.uid)}"
    return f"Cgroup {short_path(finding.path)}"


def leaf_name(path: str, names: Mapping[str, DisplayName]) -> str:
    """Return the name of a cgroup in a tree view, where its parent is already shown."""
    name = names.get(path)
    return short_name(path) if name is None else printable(name.container or name.pod)


def row_name(path: str, names: Mapping[str, DisplayName]) -> str:
    """Return the name of a cgroup in a flat table, such as ``shop/db postgres``."""
    name = names.get(path)
    return short_name(path) if name is None else " ".join(filter(None, (name.pod, name.container)))


def short_path(path: str) -> str:
    """Abbreviate the IDs and long names in a cgroup path."""
    return printable("/".join(map(_shorten, path.split("/"))))


def short_name(path: str) -> str:
    """Abbreviate the last component of a cgroup path.

    systemd prefixes a slice with its parent's name. The prefix is removed, so
    ``kubepods-burstable.slice`` becomes ``burstable.slice``.
    """
    name = posixpath.basename(path) or "/"
    parent = posixpath.basename(parent_of(path))
    if parent.endswith(".slice"):
        name = name.removeprefix(f"{parent.removesuffix('.slice')}-")
    return printable(_shorten(name))


def short_text(text: str) -> str:
    """Abbreviate the pod UIDs and container IDs in a text."""
    return _ID.sub(lambda match: f"{match[0][:8]}…{match[0][-4:]}", text)


def _shorten(name: str) -> str:
    return elide(short_text(name), _MAX_NAME_LENGTH, tail=8)


def size_cell(size: int | None, *, exact: bool = False) -> str:
    """Format a size as a Kubernetes quantity, or as a byte count if `exact` is set.

    A size of None is shown as a dash.
    """
    return "max" if size and size >= _UNLIMITED else format_size(size, exact=exact)


@lru_cache(maxsize=1024)  # Large plans repeat the same few values.
def value_cell(value: str | None, *, exact: bool = False) -> str:
    """Format the content of a cgroup file, which is a number of bytes or ``max``."""
    if value and value.isdecimal() and not exact:
        size = parse_int(value)
        return counted(size, "byte") if 0 < size < 1024 else size_cell(size)
    return value or "-"
