"""Find the OOM candidates in a cgroup tree, and apply preferences and guards.

Preferences and guards are features of memqos; Talos has neither.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from attrs import Factory, evolve, frozen

from memqos._util import parse_int
from memqos.cgroup import MOUNT
from memqos.errors import InputError, require_type
from memqos.oom.config import OOMConfig
from memqos.oom.layout import (
    Layout,
    Tree,
    children,
    detect_layout,
    expand_selectors,
    missing_cgroup_warnings,
)
from memqos.oom.victim import Candidate, Preference, ScoredCandidate, Selection, select_victim
from memqos.quantity import format_bytes


#: What a cgroup uses where no node tells: a usual size, and one above what expressions ask for.
TYPICAL_BYTES: Final = 1024**3
LARGE_BYTES: Final = 1024**4
#: Where Talos has the cgroups of each class.
PARENTS: Final = {
    part.oom_class: f"{MOUNT}/{part.path}" for part in detect_layout((), "talos").candidates
}
_MAX_INT64 = 2**63 - 1
#: Stands in for a pod UID that is not known.
EXAMPLE_UID: Final = "00000000-0000-4000-8000-000000000000"

#: Extended attributes of a cgroup's directory, by which it tells other daemons how it is to be
#: treated: those of systemd-oomd (ManagedOOMPreference=omit and avoid) and those of oomd.
ATTRIBUTES: Final[Mapping[str, Preference]] = {
    "user.oomd_omit": Preference.NEVER,
    "user.oomd_avoid": Preference.AVOID,
    "trusted.oomd_avoid": Preference.AVOID,
    "trusted.oomd_prefer": Preference.PREFER,
}

_WORDS = {
    preference.label: preference for preference in Preference if preference is not Preference.PLAIN
}
# The API's, or a static pod's: its cgroup has the hash of its manifest, as has the annotation
# kubernetes.io/config.hash of its mirror pod.
_UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32}")
# All that a name may contain, one within another too: what comes before a UID can look like its
# beginning.
_UIDS = re.compile(f"(?=({_UID.pattern}))")


def parse_preferences(text: str) -> dict[str, Preference]:
    """Read lines of ``UID prefer|avoid|never``; ``#`` begins a comment.

    LF or CRLF ends a line, and nothing else that Unicode calls a line's end.

    Raises:
        InputError: a line is none; `line` says which.
    """
    found: dict[str, Preference] = {}
    for number, line in enumerate(text.split("\n"), start=1):
        words = line.partition("#")[0].split()
        if not words:
            continue
        if len(words) != 2 or not _UID.fullmatch(words[0]) or words[1] not in _WORDS:
            message = f"expected a pod UID followed by one of: {', '.join(_WORDS)}"
            raise InputError(message, line=number)
        uid, preference = words[0], _WORDS[words[1]]
        found[uid] = max(preference, found.get(uid, preference))
    return found


def preference_of(
    path: str,
    by_uid: Mapping[str, Preference],
    attributes: Iterable[str] = (),
    protected: Iterable[str] = (),
) -> Preference:
    """Return a cgroup's preference; of several, never wins over avoid, and avoid over prefer.

    That a cgroup which is both preferred and avoided is avoided is the careful reading: oomd
    itself prefers it.

    Args:
        path: of the cgroup.
        by_uid: of pods.
        attributes: names of `ATTRIBUTES` that are set on its directory.
        protected: UIDs of pods that are never chosen, or parts of them.
    """
    # systemd's names of slices have _ where a UID has -.
    name = path.rpartition("/")[2].replace("_", "-")
    if any(part in name for part in protected):
        return Preference.NEVER
    given = [by_uid[uid[1]] for uid in _UIDS.finditer(name) if uid[1] in by_uid]
    given += [ATTRIBUTES[attribute] for attribute in attributes]
    return max(given, default=Preference.PLAIN)


def find_candidates(tree: Tree, layout: Layout) -> tuple[Candidate, ...]:
    """List the candidates of a tree: members of the classes, in Talos' order."""
    return tuple(
        Candidate(
            f"{MOUNT}/{path}",
            oom_class,
            _reported(tree, path, "memory.current"),
            _reported(tree, path, "memory.peak"),
            _reported(tree, path, "memory.max"),
            _reported(tree, path, "memory.swap.current"),
        )
        for path, oom_class in expand_selectors(layout.candidates, children(tree))
    )


def _reported(tree: Tree, path: str, name: str) -> int | None:
    return parse_cgroup_size(tree.get(path, {}).get(name, ""))


def parse_cgroup_size(text: str) -> int | None:
    """Read an int64; ``max``, fractions, negatives and garbage are not reported."""
    text = text.strip()
    if not re.fullmatch(r"\+?[0-9]{1,19}", text) or parse_int(text) > _MAX_INT64:
        return None
    return parse_int(text)


@frozen(kw_only=True)
class Guards:
    """All off by default.

    Attributes:
        skip_unpopulated: pass over cgroups without processes, which a kill would waste a cycle on.
        skip_unknown_limit: pass over cgroups whose memory.max cannot be read, which the default
            ranking takes for unlimited.
        preferences: of pods, by UID.
        protected: UIDs of pods that are never chosen, or parts of them.
        own: paths below the mount of cgroups in which the watcher itself runs: never chosen.
        available_bytes: do nothing while MemAvailable is at least this; None for no such guard.
    """

    skip_unpopulated: bool = False
    skip_unknown_limit: bool = False
    preferences: Mapping[str, Preference] = Factory(dict)
    protected: tuple[str, ...] = ()
    own: frozenset[str] = frozenset()
    available_bytes: int | None = None


NO_GUARDS: Final = Guards()


def guarded_candidates(
    tree: Tree,
    layout: Layout,
    guards: Guards,
    attributes: Callable[[str], Iterable[str]] | None = None,
) -> Iterator[Candidate]:
    """Yield the candidates that no guard holds back, in the order of enumeration.

    Those that are never to be chosen are among them, so that it can be told why they are not.

    Args:
        tree: the cgroups' files.
        layout: which cgroups make up which class.
        guards: what is held back or preferred.
        attributes: tells a path's extended attributes (see `ATTRIBUTES`); None where
            they do not count.
    """
    for candidate in find_candidates(tree, layout):
        path = candidate.path.removeprefix(f"{MOUNT}/")
        files = tree.get(path, {})
        if guards.skip_unpopulated and "populated 0" in files.get("cgroup.events", ""):
            continue
        if guards.skip_unknown_limit and not re.fullmatch(
            r"max|[0-9]+", files.get("memory.max", "").strip()
        ):
            continue
        given = () if attributes is None else attributes(path)
        preference = preference_of(path, guards.preferences, given, guards.protected)
        if path in guards.own:
            preference = Preference.NEVER
        yield evolve(candidate, preference=preference)


def unknown_uid_warnings(guards: Guards, paths: Iterable[str]) -> Iterator[str]:
    """Say which pods are named by guards and have none of these cgroups.

    A recreated pod has another UID, and would die although somebody wanted to spare it.
    """
    names = [path.rpartition("/")[2].replace("_", "-") for path in paths]
    named = (*guards.protected, *guards.preferences)
    absent = [uid for uid in named if not any(uid in name for name in names)]
    if absent:
        more = f" and {len(absent) - 3} more" if absent[3:] else ""
        yield (
            f"no pod has the UID {', '.join(absent[:3])}{more}, so the setting has no effect; "
            "for a static pod, use its annotation kubernetes.io/config.hash"
        )


def _describe_outside(
    layout: Layout, tree: Tree, scored: Iterable[ScoredCandidate]
) -> Iterator[str]:
    """Name what holds more than any candidate and cannot be one, such as escaped containers."""
    known = {path.partition("/")[0] for path in layout.protected}
    sizes = {
        path: _reported(tree, path, "memory.current") or 0
        for path in tree
        if "/" not in path and path not in known
    }
    path = max(sizes, key=lambda name: (sizes[name], name), default="")
    largest_candidate = max((item.candidate.memory_current or 0 for item in scored), default=0)
    if path and sizes[path] > largest_candidate:
        size = format_bytes(sizes[path])
        yield f"cgroup {path} uses {size} but belongs to no class, so it is never killed"


def select_victim_in_tree(
    config: OOMConfig,
    tree: Tree,
    *,
    layout: Callable[[Tree], Layout] = detect_layout,
    guards: Guards = NO_GUARDS,
    attributes: Callable[[str], Iterable[str]] | None = None,
    has_real_paths: bool = True,
) -> Selection:
    """Find the candidates in a cgroup tree and pass them to `select_victim`.

    Args:
        config: ranking and order.
        tree: the cgroups' files; ``memory.current`` and ``memory.max`` at least.
        layout: tells which cgroups are whose.
        guards: what is held back or preferred.
        attributes: tells a path's extended attributes, see `ATTRIBUTES`.
        has_real_paths: False for a ``talosctl cgroups`` table, which replaces UIDs by pod names.

    Raises:
        InputError: the layout is ambiguous, or the ranking reads paths that the tree lacks.
    """
    require_type(config, OOMConfig, "config")
    require_type(tree, Mapping, "tree")
    if "path" in config.ranking.names and not has_real_paths:
        raise InputError(
            "the ranking reads path, but the talosctl table shows pod names where the real paths "
            "have UIDs; pass a snapshot or the output of 'grep -r . /sys/fs/cgroup' instead"
        )
    node_layout = layout(tree)
    candidates = guarded_candidates(tree, node_layout, guards, attributes)
    selection = select_victim(candidates, config)
    absent = unknown_uid_warnings(guards, (item.path for item in selection.scored))
    outside = _describe_outside(node_layout, tree, selection.scored)
    gaps = [*missing_cgroup_warnings(node_layout, tree), *outside, *absent]
    if selection.scored and all(
        item.candidate.memory_current is None for item in selection.scored
    ):
        gaps.append("no cgroup has a memory.current file, so memory usage is unknown")
    return evolve(selection, layout=node_layout.name, gaps=tuple(gaps))
