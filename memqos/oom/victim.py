"""Who is killed: candidates, their scores, and the one that is chosen, with the reasons.

Talos itself knows neither preferences nor guards.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import IntEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

from attrs import Factory, evolve, frozen

from memqos._util import StrEnum, parse_int
from memqos.cel import EvaluationError
from memqos.cgroup import MOUNT
from memqos.errors import InputError, require_type
from memqos.oom.config import OOMConfig
from memqos.oom.expression import Checked
from memqos.oom.layout import (
    Layout,
    OOMClass,
    Tree,
    children,
    describe_gaps,
    detect_layout,
    expand,
)


#: What a cgroup uses where no node tells: a usual size, and one above what expressions ask for.
USUAL_BYTES: Final = 1024**3
LARGE_BYTES: Final = 1024**4
#: Where Talos has the cgroups of each class.
PARENTS: Final = {
    part.oom_class: f"{MOUNT}/{part.path}" for part in detect_layout((), "talos").candidates
}
_MAX_INT64 = 2**63 - 1


class Preference(IntEnum):
    """Cgroups go in this order; within one group the ranking decides as usual."""

    PREFER = 0
    PLAIN = 1
    AVOID = 2
    NEVER = 3

    @property
    def label(self) -> str:
        """The word, such as ``avoid``."""
        return self.name.lower()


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
            message = f"expected a pod's UID and {', '.join(_WORDS)}"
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


class Candidate(NamedTuple):
    """A cgroup that could be killed; bytes, None for what is not reported or unlimited.

    Attributes:
        path: as the expression sees it, such as ``/sys/fs/cgroup/kubepods/besteffort/pod…``.
        oom_class: its class.
        current: memory.current.
        peak: memory.peak.
        max: memory.max.
        swap: memory.swap.current.
        preference: which group it belongs to.
    """

    path: str
    oom_class: OOMClass
    current: int | None = None
    peak: int | None = None
    max: int | None = None
    swap: int | None = None
    preference: Preference = Preference.PLAIN


class Eligibility(StrEnum):
    """Why a candidate can be chosen, or not."""

    ELIGIBLE = "eligible"
    LIMITED = "limited"
    NOT_POSITIVE = "score-not-positive"
    ERROR = "error"
    NEVER = "never"
    OTHER_PREFERENCE = "another-preference-goes-first"
    OTHER_CLASS = "a-less-important-class-goes-first"


class Scored(NamedTuple):
    """A candidate with its score, None where the expression failed."""

    candidate: Candidate
    score: float | None
    error: str | None
    eligibility: Eligibility

    @property
    def path(self) -> str:
        """Of its cgroup, as the expression sees it."""
        return self.candidate.path

    @property
    def eligible(self) -> bool:
        """Whether it can be a victim at all, whatever the order of preferences and classes."""
        return self.eligibility in (
            Eligibility.ELIGIBLE,
            Eligibility.OTHER_PREFERENCE,
            Eligibility.OTHER_CLASS,
        )


@frozen(kw_only=True)
class Selection:
    """The choice.

    Attributes:
        victim: None when nothing is eligible.
        scored: every candidate, in the order of enumeration.
        tied: others with the victim's class and score; Talos picks one of them by chance.
        layout: how the node names its cgroups, where that had to be found out.
        gaps: what the node seems not to have, see `describe_gaps` and `describe_absent`.
    """

    victim: Scored | None
    scored: tuple[Scored, ...]
    tied: tuple[Scored, ...] = ()
    layout: str = ""
    gaps: tuple[str, ...] = ()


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
        for path, oom_class in expand(layout.candidates, children(tree))
    )


def _reported(tree: Tree, path: str, name: str) -> int | None:
    return parse_figure(tree.get(path, {}).get(name, ""))


def parse_figure(text: str) -> int | None:
    """Read an int64; ``max``, fractions, negatives and garbage are not reported."""
    text = text.strip()
    if not re.fullmatch(r"\+?[0-9]{1,19}", text) or parse_int(text) > _MAX_INT64:
        return None
    return parse_int(text)


def score(candidate: Candidate, ranking: Checked) -> Scored:
    """Score one candidate; only scores above 0 are eligible."""
    values: dict[str, Any] = {
        "memory_max": candidate.max,
        "memory_current": candidate.current,
        "memory_peak": candidate.peak,
        "memory_swap_current": candidate.swap,
        "path": candidate.path,
        "class": int(candidate.oom_class),
    }
    try:
        value = float(ranking.evaluate(values))
    except EvaluationError as error:
        return Scored(candidate, None, str(error), Eligibility.ERROR)
    if candidate.preference is Preference.NEVER:
        return Scored(candidate, value, None, Eligibility.NEVER)
    if value > 0:
        return Scored(candidate, value, None, Eligibility.ELIGIBLE)
    limited = candidate.max is not None and "memory_max" in ranking.names
    reason = Eligibility.LIMITED if limited else Eligibility.NOT_POSITIVE
    return Scored(candidate, value, None, reason)


def score_all(candidates: Iterable[Candidate], ranking: Checked) -> tuple[Scored, ...]:
    """Score candidates in their order."""
    return tuple(score(candidate, ranking) for candidate in candidates)


def choose(scored: Iterable[Scored], *, strict: bool) -> Selection:
    """Choose the victim.

    Args:
        scored: the candidates.
        strict: the least important class with an eligible candidate goes first.

    The first preference with an eligible candidate goes before the others. Ties go by class, then
    larger memory.current, then path; Talos leaves them to chance.
    """
    every = _first_group(scored, "preference", Eligibility.OTHER_PREFERENCE)
    if strict:
        every = _first_group(every, "oom_class", Eligibility.OTHER_CLASS)
    eligible = [item for item in every if item.eligibility is Eligibility.ELIGIBLE]
    if not eligible:
        return Selection(victim=None, scored=every)
    best = min(eligible, key=_order)
    tied = tuple(item for item in eligible if item.score == best.score and item is not best)
    return Selection(victim=best, scored=every, tied=tied)


def _first_group(scored: Iterable[Scored], by: str, reason: Eligibility) -> tuple[Scored, ...]:
    """Pass over the eligible ones for a reason, but for those with the lowest value."""
    every, group = tuple(scored), attrgetter(f"candidate.{by}")
    eligible = [item for item in every if item.eligibility is Eligibility.ELIGIBLE]
    first = min(map(group, eligible), default=None)
    return tuple(
        item._replace(eligibility=reason)
        if item.eligibility is Eligibility.ELIGIBLE and group(item) != first
        else item
        for item in every
    )


def _order(item: Scored) -> tuple[float, int, int, str]:
    candidate = item.candidate
    return (
        -(item.score or 0.0),
        int(candidate.oom_class),
        -(candidate.current or 0),
        candidate.path,
    )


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
        yield candidate._replace(preference=preference)


def describe_absent(guards: Guards, paths: Iterable[str]) -> Iterator[str]:
    """Say which pods are named by guards and have none of these cgroups.

    A recreated pod has another UID, and would die although somebody wanted to spare it.
    """
    names = [path.rpartition("/")[2].replace("_", "-") for path in paths]
    named = (*guards.protected, *guards.preferences)
    absent = [uid for uid in named if not any(uid in name for name in names)]
    if absent:
        more = f" and {len(absent) - 3} more" if absent[3:] else ""
        yield (
            f"no pod here has the UID {', '.join(absent[:3])}{more}, so that has no effect; "
            "static pods go by their annotation kubernetes.io/config.hash"
        )


def _describe_outside(layout: Layout, tree: Tree, scored: Iterable[Scored]) -> Iterator[str]:
    """Name what holds more than any candidate and cannot be one, such as escaped containers."""
    known = {path.partition("/")[0] for path in layout.protected}
    sizes = {
        path: _reported(tree, path, "memory.current") or 0
        for path in tree
        if "/" not in path and path not in known
    }
    path = max(sizes, key=lambda name: (sizes[name], name), default="")
    if path and sizes[path] > max((item.candidate.current or 0 for item in scored), default=0):
        size = sizes[path] // 1024**2
        yield f"{path} holds {size:,} MiB and belongs to no class: nothing in it is ever killed"


def select_victim(
    config: OOMConfig,
    tree: Tree,
    *,
    layout: Callable[[Tree], Layout] = detect_layout,
    guards: Guards = NO_GUARDS,
    attributes: Callable[[str], Iterable[str]] | None = None,
) -> Selection:
    """Choose the pod that the OOM handler would kill now, and say why not the others.

    Args:
        config: ranking and order.
        tree: the cgroups' files; ``memory.current`` and ``memory.max`` at least.
        layout: tells which cgroups are whose.
        guards: what is held back or preferred.
        attributes: tells a path's extended attributes, see `ATTRIBUTES`.

    Raises:
        InputError: it cannot be told which cgroups are whose.
    """
    require_type(config, OOMConfig, "config")
    require_type(tree, Mapping, "tree")
    found = layout(tree)
    candidates = guarded_candidates(tree, found, guards, attributes)
    selection = choose(score_all(candidates, config.ranking), strict=config.strict)
    absent = describe_absent(guards, (item.path for item in selection.scored))
    outside = _describe_outside(found, tree, selection.scored)
    gaps = [*describe_gaps(found, tree), *outside, *absent]
    if selection.scored and all(item.candidate.current is None for item in selection.scored):
        gaps.append("no cgroup has a memory.current, so who uses how much is unknown")
    return evolve(selection, layout=found.name, gaps=tuple(gaps))
