"""Calculate effective memory.min and memory.low as the kernel does.

Source: effective_protection in mm/page_counter.c (mm/memcontrol.c before Linux 6.12). Like the
kernel, this module counts whole pages and rounds divisions down.

A cgroup's *claim* is the part of its setting that it uses: the smaller of the setting and usage.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from attrs import frozen

from memqos.cgroup.paths import parent_of
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_size
from memqos.errors import InputError
from memqos.reporting.serialize import pick


@frozen
class CgroupMemory:
    """A cgroup's memory usage and protection settings, in bytes.

    Attributes:
        path: The absolute path within the cgroup mount, such as ``/kubepods.slice``.
        usage: memory.current, or None if it could not be read.
        min: memory.min.
        low: memory.low.
    """

    path: str
    usage: int | None
    min: int
    low: int


@frozen
class Shortfall:
    """A setting that protects less memory than it should.

    Attributes:
        setting: ``min`` or ``low``.
        effective: The remaining protection in bytes.
        limited_by: The path of the ancestor that limits it, if known.
    """

    setting: str
    effective: int
    limited_by: str | None


@frozen
class EffectiveProtection:
    """The protection that the kernel applies to a cgroup during reclaim, in bytes.

    Attributes:
        cgroup: The cgroup's usage and settings.
        effective_min: The effective memory.min, or None if the cgroup uses no memory.
        effective_low: The same for memory.low.
        min_limited_by: The path of the cgroup whose memory.min limits the protection: this cgroup
            or an ancestor. None if all usage is protected.
        low_limited_by: The same for memory.low.
        claimed_min: The smaller of memory.min and usage. It is 0 for the cgroup that was passed to
            `effective_protection` as `reclaim_root`.
        claimed_low: The same for memory.low.
    """

    cgroup: CgroupMemory
    effective_min: int | None
    effective_low: int | None
    min_limited_by: str | None
    low_limited_by: str | None
    claimed_min: int = 0
    claimed_low: int = 0

    @property
    def shortfalls(self) -> tuple[Shortfall, ...]:
        """The memory.min and memory.low values that are reduced by an ancestor."""
        return tuple(
            Shortfall(setting, effective, limited_by)
            for setting, claimed, effective, limited_by in (
                ("min", self.claimed_min, self.effective_min, self.min_limited_by),
                ("low", self.claimed_low, self.effective_low, self.low_limited_by),
            )
            if effective is not None and effective < claimed
        )

    def to_dict(self) -> dict[str, Any]:
        """Convert the protection to an entry of the ``effective`` list of a CgroupAudit."""
        return {
            **pick(self.cgroup, "path usage min low"),
            **pick(self, "effective_min effective_low"),
            "limitedBy": self.min_limited_by if self.cgroup.min else self.low_limited_by,
        }


def effective_protection(
    tree: CgroupTree, page_size: int, reclaim_root: str = "/"
) -> tuple[EffectiveProtection, ...]:
    """Calculate the effective memory.min and memory.low of every cgroup in a tree.

    Source: ``effective_protection`` in the kernel's ``mm/page_counter.c``.

    Args:
        tree: Cgroups with memory.current, memory.min and memory.low, sorted by path. If the mount
            options are unknown, memory_recursiveprot is assumed.
        page_size: The page size in bytes.
        reclaim_root: The cgroup that reached its limit, or ``/`` for node-wide pressure. Its own
            protection does not apply.

    Returns:
        One result for each cgroup at or below `reclaim_root`, sorted by path.

    Raises:
        InputError: The tree is malformed, or `reclaim_root` is not in it.

    Example:
        >>> from memqos import CgroupFiles, CgroupTree
        >>> files = {"memory.current": "8192", "memory.min": "4096"}
        >>> tree = CgroupTree(cgroups=(CgroupFiles("/a", 0, files),))
        >>> effective_protection(tree, 4096)[0].effective_min
        4096
    """
    cgroups = [_parse_memory(cgroup) for cgroup in tree.cgroups if cgroup.path != "/"]
    if reclaim_root != "/" and reclaim_root not in {cgroup.path for cgroup in cgroups}:
        raise InputError("there is no such cgroup", source=reclaim_root)
    recursive = tree.recursive is not False
    return protect(cgroups, recursive=recursive, page_size=page_size, reclaim_root=reclaim_root)


def _parse_memory(cgroup: CgroupFiles) -> CgroupMemory:
    """Parse a cgroup's usage and protection. A missing protection file counts as 0."""
    return CgroupMemory(
        cgroup.path,
        cgroup.value("memory.current", parse_size),
        cgroup.value("memory.min", parse_size) or 0,
        cgroup.value("memory.low", parse_size) or 0,
    )


def protect(
    cgroups: Iterable[CgroupMemory],
    *,
    recursive: bool,
    page_size: int,
    reclaim_root: str = "/",
) -> tuple[EffectiveProtection, ...]:
    """Calculate `effective_protection` from parsed values.

    Args:
        cgroups: All cgroups in any order, including those that kubelet does not manage.
        recursive: Whether the mount option memory_recursiveprot is set.
        page_size: The page size in bytes.
        reclaim_root: The cgroup that reached its limit, or ``/`` for node-wide pressure.
    """
    by_path = {cgroup.path: cgroup for cgroup in cgroups if cgroup.path != "/"}
    order = sorted(by_path, key=lambda path: path.split("/"))
    pages_by_path = _in_pages(by_path, order, page_size)
    children: dict[str, list[_Pages]] = {}
    for path in order:
        children.setdefault(parent_of(path), []).append(pages_by_path[path])
    results: list[EffectiveProtection] = []
    # Parents before children: each level needs its parents' effective values.
    # None stands for `reclaim_root`, whose own protection does not apply.
    stack: list[tuple[_Pages | None, _Effective, _Effective]] = []
    if reclaim_root in pages_by_path:
        results.append(EffectiveProtection(by_path[reclaim_root], 0, 0, None, None))
    if reclaim_root == "/" or reclaim_root in pages_by_path:
        stack.append((None, _UNPROTECTED, _UNPROTECTED))
    while stack:
        # Record the result of this cgroup, and then divide its protection among its children.
        parent, parent_min, parent_low = stack.pop()
        if parent is not None:
            results.append(
                EffectiveProtection(
                    by_path[parent.path],
                    parent_min.pages * page_size if parent.usage else None,
                    parent_low.pages * page_size if parent.usage else None,
                    parent_min.limited_by,
                    parent_low.limited_by,
                    parent_min.claim * page_size,
                    parent_low.claim * page_size,
                )
            )
        siblings = children.get(reclaim_root if parent is None else parent.path)
        if siblings:
            mins = _distribute(siblings, parent, "min", parent_min, recursive=recursive)
            lows = _distribute(siblings, parent, "low", parent_low, recursive=recursive)
            stack += reversed([*zip(siblings, mins, lows, strict=True)])
    return tuple(results)


class _Pages(NamedTuple):
    """A cgroup's usage and protection settings, in pages."""

    path: str
    usage: int
    min: int
    low: int


def _in_pages(
    cgroups: Mapping[str, CgroupMemory], order: Sequence[str], page_size: int
) -> Mapping[str, _Pages]:
    """Convert each cgroup's usage and protection from bytes to pages.

    If a parent's usage is below the total of its children, use that total instead. This can happen
    because children are read after their parent, and their usage may grow in between.
    """
    pages = {}
    child_usage: Counter[str] = Counter()
    for path in reversed(order):
        cgroup = cgroups[path]
        usage = 0 if cgroup.usage is None else max(cgroup.usage, child_usage[path])
        pages[path] = _Pages(
            path,
            usage // page_size,
            min(cgroup.min, MAX) // page_size,
            min(cgroup.low, MAX) // page_size,
        )
        child_usage[parent_of(path)] += usage
    return pages


class _Effective(NamedTuple):
    """The effective and claimed protection from memory.min or memory.low, in pages."""

    pages: int
    limited_by: str | None
    claim: int


_UNPROTECTED = _Effective(0, None, 0)


def _distribute(
    children: list[_Pages],
    parent: _Pages | None,
    field: str,
    inherited: _Effective,
    *,
    recursive: bool,
) -> list[_Effective]:
    """Divide a parent's protection among its children.

    `parent` is None for the cgroup where reclaim starts. That cgroup does not limit the protection
    of its children.
    """
    settings = [getattr(cgroup, field) for cgroup in children]
    claims = [
        min(setting, cgroup.usage) for setting, cgroup in zip(settings, children, strict=True)
    ]
    if parent is None:
        return [
            _Effective(
                setting if cgroup.usage else 0,
                cgroup.path if setting < cgroup.usage else None,
                claim,
            )
            for cgroup, setting, claim in zip(children, settings, claims, strict=True)
        ]
    claimed, pool = sum(claims), inherited.pages
    shares = []
    for cgroup, claim in zip(children, claims, strict=True):
        usage, pages = cgroup.usage, claim
        limiter = cgroup.path if claim < usage else None
        if claimed > pool:
            # The children claim more than the parent has, so each gets a proportional share.
            pages = claim * pool // claimed
            if claim:
                limiter = _limiter(parent, inherited, field)
        elif recursive and pool > claimed and parent.usage > claimed and usage > claim:
            # memory_recursiveprot spreads the unclaimed rest in proportion to unprotected usage.
            pages += (pool - claimed) * (usage - claim) // (parent.usage - claimed)
            limiter = None if pages >= usage else limiter
        shares.append(_Effective(pages if usage else 0, limiter if usage else None, claim))
    return shares


def _limiter(parent: _Pages, inherited: _Effective, field: str) -> str:
    """Find the cgroup that limits the children's protection: the parent or an ancestor."""
    # If the parent gets all that its own setting asks for, no ancestor is to blame.
    if inherited.limited_by is None or inherited.pages >= getattr(parent, field):
        return parent.path
    return inherited.limited_by
