"""The kernel's effective protection: what memory.min and memory.low are worth.

Source: mm/page_counter.c, effective_protection (before 6.12 in mm/memcontrol.c). Whole pages,
unsigned integers, truncating division.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from memqos.cgroup import MAX, CgroupFiles, CgroupTree, parent_of, parse_size
from memqos.errors import InputError, require_type


class CgroupMemory(NamedTuple):
    """One cgroup; bytes, None where a file could not be read.

    Attributes:
        path: absolute within the mount, such as ``/kubepods.slice``.
        usage: memory.current.
        min: memory.min.
        low: memory.low.
    """

    path: str
    usage: int | None
    min: int
    low: int


class EffectiveProtection(NamedTuple):
    """What a reclaim leaves a cgroup; bytes.

    Attributes:
        cgroup: the cgroup.
        effective_min: None where the kernel does not evaluate it (no usage).
        effective_low: the same for memory.low.
        min_limited_by: the cgroup whose setting makes memory.min worth less than it could be:
            itself where its setting is below its usage, an ancestor that has too little to give,
            None where nothing limits it.
        low_limited_by: the same for memory.low.
        claimed_min: what memory.min would keep if all ancestors had enough: whole pages, no more
            than is used; nothing for the reclaim's target.
        claimed_low: the same for memory.low.
    """

    cgroup: CgroupMemory
    effective_min: int | None
    effective_low: int | None
    min_limited_by: str | None
    low_limited_by: str | None
    claimed_min: int = 0
    claimed_low: int = 0


def effective_protection(
    tree: CgroupTree, *, page_size: int = 4096, reclaim_root: str = "/"
) -> tuple[EffectiveProtection, ...]:
    """Work out what memory.min and memory.low of every cgroup are worth, as the kernel does.

    Args:
        tree: with memory.current, memory.min and memory.low; where the mount options are not
            known, memory_recursiveprot counts as set.
        page_size: bytes.
        reclaim_root: ``/`` for global pressure, else the cgroup whose limit was hit: it is not
            protected by its own values.

    Returns:
        One for each cgroup at or below `reclaim_root`, sorted by path.

    Raises:
        InputError: a file cannot be understood, or there is no such cgroup.

    Example:
        >>> from memqos.cgroup import CgroupFiles, CgroupTree
        >>> files = {"memory.current": "8192", "memory.min": "4096"}
        >>> tree = CgroupTree(cgroups=(CgroupFiles("/a", 0, files),))
        >>> effective_protection(tree)[0].effective_min
        4096
    """
    require_type(tree, CgroupTree, "tree")
    tree = tree.ordered()
    cgroups = [memory_of(cgroup) for cgroup in tree.cgroups if cgroup.path != "/"]
    if reclaim_root != "/" and reclaim_root not in {cgroup.path for cgroup in cgroups}:
        raise InputError("there is no such cgroup", source=reclaim_root)
    return protect(
        cgroups,
        recursive=tree.recursive is not False,
        page_size=page_size,
        reclaim_root=reclaim_root,
    )


def memory_of(cgroup: CgroupFiles) -> CgroupMemory:
    """Read the three values; protection that a cgroup without the memory controller lacks is 0."""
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
    """Work out the protection of every cgroup below the reclaim's target.

    Args:
        cgroups: all of them, parents and children in any order; unmanaged siblings count, too.
        recursive: the mount option memory_recursiveprot.
        page_size: bytes.
        reclaim_root: ``/`` for global pressure, else the cgroup whose limit was hit: it is not
            protected by its own values.

    Returns:
        One for each cgroup at or below the target, sorted by path.
    """
    read = {cgroup.path: cgroup for cgroup in cgroups if cgroup.path != "/"}
    order = sorted(read, key=lambda path: path.split("/"))
    known = _in_pages(read, order, page_size)
    children: dict[str, list[_Pages]] = {}
    for path in order:
        children.setdefault(parent_of(path), []).append(known[path])
    found: list[EffectiveProtection] = []
    # Parents before children: each level needs its parents' effective values.
    todo: list[tuple[_Pages | None, _Effective, _Effective]] = []
    if reclaim_root in known:
        found.append(EffectiveProtection(read[reclaim_root], 0, 0, None, None))
    if reclaim_root == "/" or reclaim_root in known:
        todo.append((None, _NOTHING, _NOTHING))
    while todo:
        parent, parent_min, parent_low = todo.pop()
        if parent is not None:
            found.append(
                EffectiveProtection(
                    read[parent.path],
                    parent_min.pages * page_size if parent.usage else None,
                    parent_low.pages * page_size if parent.usage else None,
                    parent_min.limited_by,
                    parent_low.limited_by,
                    parent_min.claim * page_size,
                    parent_low.claim * page_size,
                )
            )
        inner = children.get(reclaim_root if parent is None else parent.path)
        if inner:
            mins = _share(inner, parent, "min", parent_min, recursive=recursive)
            lows = _share(inner, parent, "low", parent_low, recursive=recursive)
            todo += reversed([*zip(inner, mins, lows)])
    return tuple(found)


class _Pages(NamedTuple):
    """One cgroup in whole pages."""

    path: str
    usage: int
    min: int
    low: int


def _in_pages(
    read: Mapping[str, CgroupMemory], order: Sequence[str], page_size: int
) -> Mapping[str, _Pages]:
    """Count in pages, and give each cgroup at least the usage of its children.

    The kernel counts so, but children are read after their parent, and may have grown meanwhile.
    """
    found: dict[str, _Pages] = {}
    inner: dict[str, int] = {}
    for path in reversed(order):
        _, usage, hard, soft = read[path]
        usage = 0 if usage is None else max(usage, inner.get(path, 0))
        found[path] = _Pages(
            path, usage // page_size, min(hard, MAX) // page_size, min(soft, MAX) // page_size
        )
        above = parent_of(path)
        inner[above] = inner.get(above, 0) + usage
    return found


class _Effective(NamedTuple):
    """What a cgroup gets of one file, and what it claims; pages."""

    pages: int
    limited_by: str | None
    claim: int


_NOTHING = _Effective(0, None, 0)


def _share(
    inner: list[_Pages], parent: _Pages | None, knob: str, given: _Effective, *, recursive: bool
) -> list[_Effective]:
    """Share what a parent has among its children; `parent` is None for the reclaim's target."""
    settings = [getattr(cgroup, knob) for cgroup in inner]
    claims = [min(setting, cgroup.usage) for setting, cgroup in zip(settings, inner)]
    if parent is None:
        return [
            _Effective(
                setting if cgroup.usage else 0,
                cgroup.path if setting < cgroup.usage else None,
                claim,
            )
            for cgroup, setting, claim in zip(inner, settings, claims)
        ]
    claimed, pool = sum(claims), given.pages
    found = []
    for cgroup, claim in zip(inner, claims):
        usage, pages = cgroup.usage, claim
        limiter = cgroup.path if claim < usage else None
        if claimed > pool:
            pages = claim * pool // claimed
            if claim:
                limiter = _limiter(parent, given, knob)
        elif recursive and pool > claimed and parent.usage > claimed and usage > claim:
            pages += (pool - claimed) * (usage - claim) // (parent.usage - claimed)
            limiter = None if pages >= usage else limiter
        found.append(_Effective(pages if usage else 0, limiter if usage else None, claim))
    return found


def _limiter(parent: _Pages, given: _Effective, knob: str) -> str:
    """Name who is to blame for a parent's short pool: itself, or who limits it in turn."""
    if given.limited_by is None or given.pages >= getattr(parent, knob):
        return parent.path
    return given.limited_by
