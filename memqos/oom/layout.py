"""Which cgroups make up which class, wherever a node keeps its pods and its container runtime."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

from attrs import frozen

from memqos.errors import InputError
from memqos.oom.notices import Notice


#: cgroup directory (``""`` is the root) to file name to text
Tree = Mapping[str, Mapping[str, str]]


class OOMClass(IntEnum):
    """The classes of the Talos OOM handler, least important first; expressions use the values."""

    BESTEFFORT = 0
    BURSTABLE = 1
    GUARANTEED = 2
    PODRUNTIME = 3
    SYSTEM = 4

    @property
    def label(self) -> str:
        """The name as expressions spell it, such as ``Besteffort``."""
        return self.name.capitalize()


#: directories, each with the class that it counts towards
Members = tuple[tuple[str, OOMClass], ...]


class CgroupSelector(NamedTuple):
    """Cgroups that count towards a class.

    Attributes:
        path: a directory, relative to the mount.
        oom_class: the class.
        each: the directories right below `path`, not `path` itself.
        only: pattern that their names must match, None for all.
        skip: pattern of names to leave out, None for none.
        unless: take `path` itself after all, unless a name below it matches this pattern.
    """

    path: str
    oom_class: OOMClass
    each: bool = False
    only: str | None = None
    skip: str | None = None
    unless: str | None = None


@frozen(kw_only=True)
class Layout:
    """A node's cgroups.

    Attributes:
        name: ``talos``, ``systemd`` or ``cgroupfs``.
        metrics: whose pressure and memory is added up, in the order of reading.
        candidates: whose members can be killed, in the order of enumeration.
        has_pods: whether kubelet's cgroup was there to be found.
    """

    name: str
    metrics: tuple[CgroupSelector, ...]
    candidates: tuple[CgroupSelector, ...]
    has_pods: bool = True

    @property
    def protected(self) -> frozenset[str]:
        """Directories that are never killed themselves: parents of candidates and metrics."""
        return frozenset(part.path for part in (*self.metrics, *self.candidates)) | {""}


LAYOUTS = ("talos", "systemd", "cgroupfs")

_UNITS = r"kubelet|kubelite|containerd|dockerd?|cri-?o|cri-dockerd?|k3s(-.+)?|k0s.*|rke2-.+"
#: Units of kubelet and the container runtime: as packages, distributions and snaps call them.
_RUNTIME = rf"(snap\.[^.]+\.)?(daemon-)?({_UNITS})\.service"
# Slices that distributions make for them; others are known by the units in them.
_RUNTIME_SLICES = {
    f"{name}.slice" for name in ("runtime", "podruntime", "kubereserved", "kube-reserved")
}
# kubelet's own cgroup, below any cgroupRoot; the systemd driver repeats the names of parents.
_PODS = re.compile(r"kubepods|(?:.+-)?kubepods\.slice")
_POD_CGROUP = re.compile(r"pod([0-9a-f_-]{32,36})(?:\.slice)?$")
#: How far below the mount kubelet's cgroup and the runtime's units are looked for. In a container,
#: as kind has its nodes, they are this deep.
MAX_DEPTH = 4


def detect_layout(
    directories: Iterable[str],
    name: str = "auto",
    *,
    runtime: Collection[str] = (),
    system: Collection[str] = (),
    summed: bool | None = None,
) -> Layout:
    """Find out which cgroups are whose.

    Args:
        directories: of the tree, relative to the mount; those of pods may be left out.
        name: one of `LAYOUTS`, or ``auto`` to tell it by the directories.
        runtime: cgroups of the container runtime and kubelet, in place of those that are found.
        system: cgroups of the system's services, in place of those that are found.
        summed: True to add up what is below a class' cgroup, which is more and fires at other
            times; False to read the cgroup itself, even where others' units lie in it; None to do
            so unless they do.

    Raises:
        InputError: there are several cgroups of pods, and it cannot be told which counts.
    """
    paths = _with_parents(directories)
    pods = _find_kubepods(paths, name)
    tops = {path for path in paths if "/" not in path}
    if name == "auto":
        if pods is not None and pods.endswith(".slice"):
            name = "systemd"
        elif tops & {"system.slice", "init.scope"} and not tops & {"podruntime", "init"}:
            name = "cgroupfs"
        else:
            name = "talos"
    root = pods or ("kubepods.slice" if name == "systemd" else "kubepods")
    stem = root.removesuffix(".slice").rpartition("/")[2]
    lower = [f"{stem}-{qos}.slice" for qos in ("besteffort", "burstable")]
    if name != "systemd":
        lower = ["besteffort", "burstable"]
    besteffort, burstable = (f"{root}/{each}" for each in lower)
    guaranteed = CgroupSelector(
        root, OOMClass.GUARANTEED, each=True, skip="|".join(re.escape(each) for each in lower)
    )
    services = _services(name, paths, root, runtime, system)
    metrics = (
        *services,
        CgroupSelector(besteffort, OOMClass.BESTEFFORT),
        CgroupSelector(burstable, OOMClass.BURSTABLE),
        guaranteed,
    )
    return Layout(
        name=name,
        metrics=tuple(_read_as(part, summed) for part in metrics),
        candidates=(
            CgroupSelector(besteffort, OOMClass.BESTEFFORT, each=True),
            CgroupSelector(burstable, OOMClass.BURSTABLE, each=True),
            guaranteed,
            *(
                part._replace(each=True, unless=None)
                for part in reversed(services)
                if not _is_unit(part.path) and part.path != "init"
            ),
        ),
        has_pods=pods is not None,
    )


def _with_parents(directories: Iterable[str]) -> set[str]:
    """Return the directories down to `MAX_DEPTH`, with those that lead to them."""
    found: set[str] = set()
    for directory in directories:
        names = directory.split("/", MAX_DEPTH + 1)[: MAX_DEPTH + 1]
        path = "/".join(names)
        while path and path not in found:
            found.add(path)
            path = path.rpartition("/")[0]
    return found


def pod_uid(path: str) -> str | None:
    """Return the UID in the path of a pod's cgroup, or None for any other cgroup."""
    match = _POD_CGROUP.search(path)
    return match[1].replace("_", "-") if match else None


def is_kubepods(path: str) -> bool:
    """Tell whether a directory has the name of kubelet's own cgroup, where pods begin."""
    return _PODS.fullmatch(path.rpartition("/")[2]) is not None


def _find_kubepods(paths: Collection[str], name: str) -> str | None:
    """Return the kubepods cgroup closest to the root. Deeper ones belong to nested clusters."""
    matches = [path for path in paths if is_kubepods(path)]
    if name != "auto":
        matches = [path for path in matches if path.endswith(".slice") == (name == "systemd")]
    depth = min((path.count("/") for path in matches), default=0)
    matches = sorted(path for path in matches if path.count("/") == depth)
    if len(matches) > 1:
        problem = f"both {matches[0]} and {matches[1]} exist"
        if depth == 0:
            raise InputError(f"{problem}, so {Notice.AMBIGUOUS_LAYOUT}")
        raise InputError(f"{problem}; run memqos in one of the nodes")
    return matches[0] if matches else None


def _services(
    name: str,
    paths: Collection[str],
    pods: str,
    runtime: Collection[str],
    system: Collection[str],
) -> tuple[CgroupSelector, ...]:
    """Return the parts of the system and of the runtime, in the order of reading."""
    if name == "talos":
        return (
            *(CgroupSelector(path, OOMClass.SYSTEM) for path in system or ("init", "system")),
            *(CgroupSelector(path, OOMClass.PODRUNTIME) for path in runtime or ("podruntime",)),
        )
    system = system or ("init.scope", "system.slice")
    ours = "|".join(re.escape(path.rpartition("/")[2]) for path in runtime) or _RUNTIME
    if not runtime:
        holders = {path.rpartition("/")[0] for path in paths if _is_runtime(path)}
        runtime = sorted((holders | _RUNTIME_SLICES.intersection(paths)) - {*system, ""})
    parts = []
    for path in system:
        if _is_unit(path):
            parts.append(CgroupSelector(path, OOMClass.SYSTEM))
            continue
        # Its own pressure would count a runtime that lives inside it twice.
        parts.append(CgroupSelector(path, OOMClass.SYSTEM, each=True, skip=ours, unless=ours))
        parts.append(CgroupSelector(path, OOMClass.PODRUNTIME, each=True, only=ours))
    for path in runtime:
        parent, _, unit = path.rpartition("/")
        if _is_unit(path):
            if parent not in system:
                only = re.escape(unit)
                parts.append(CgroupSelector(parent, OOMClass.PODRUNTIME, each=True, only=only))
        elif pods.startswith(f"{path}/"):
            parts.append(CgroupSelector(path, OOMClass.PODRUNTIME, each=True, only=_RUNTIME))
        else:
            parts.append(CgroupSelector(path, OOMClass.PODRUNTIME, each=True, unless=_RUNTIME))
    return tuple(parts)


def _is_runtime(path: str) -> bool:
    """Tell a unit of the runtime right below a slice; deeper ones are those of nested clusters."""
    return path.count("/") == 1 and re.fullmatch(_RUNTIME, path.partition("/")[2]) is not None


def _is_unit(path: str) -> bool:
    return path.endswith((".service", ".scope"))


def _read_as(part: CgroupSelector, summed: bool | None) -> CgroupSelector:
    """Let a part be the sum of what is below it, or its own cgroup: see `detect_layout`."""
    if summed is True and not _is_unit(part.path) and part.path != "init":
        return part._replace(each=True, unless=None)
    return part._replace(each=False) if summed is False and part.unless else part


def children(directories: Collection[str]) -> Mapping[str, list[str]]:
    """Map each directory to the names right below it, in byte order."""
    found: dict[str, set[str]] = {}
    for path in directories:
        while path:
            parent, _, name = path.rpartition("/")
            names = found.setdefault(parent, set())
            if name in names:
                break
            names.add(name)
            path = parent  # noqa: PLW2901  # walking up
    return {parent: sorted(names, key=_bytes_of) for parent, names in found.items()}


def _bytes_of(name: str) -> tuple[bytes, str]:
    """Return a name's bytes, whatever a recording has in it; two names are never the same."""
    try:
        return name.encode("utf-8", "surrogateescape"), name
    except UnicodeEncodeError:
        return name.encode("utf-8", "surrogatepass"), name


def expand_selectors(
    parts: Iterable[CgroupSelector], below: Mapping[str, list[str]], tree: Tree | None = None
) -> Iterator[tuple[str, OOMClass]]:
    """Yield the directories of parts, with their classes.

    Args:
        parts: of a layout.
        below: the names below each directory.
        tree: what was read; without it, everything can be.
    """
    for part in parts:
        if _is_whole(part, below, tree):
            yield part.path, part.oom_class
            continue
        for name in below.get(part.path, ()):
            if _belongs(part, name):
                yield f"{part.path}/{name}", part.oom_class


def _is_whole(part: CgroupSelector, below: Mapping[str, list[str]], tree: Tree | None) -> bool:
    """Tell whether a part's own cgroup is read, not those below it."""
    if not part.each:
        return True
    if part.unless is None or (tree is not None and not tree.get(part.path)):
        return False
    return not any(_matches(part.unless, name) for name in below.get(part.path, ()))


def _belongs(part: CgroupSelector, name: str) -> bool:
    if part.only is not None and not _matches(part.only, name):
        return False
    return part.skip is None or not _matches(part.skip, name)


@lru_cache(maxsize=4096)  # asked again every cycle
def _matches(pattern: str, name: str) -> bool:
    return re.fullmatch(pattern, name) is not None


def class_sources(layout: Layout, tree: Tree) -> dict[OOMClass, tuple[str, ...]]:
    """Return where each class' figures come from; ``/*`` marks the sum of what is below.

    A class without any has no cgroup in this tree.
    """
    below = children(tree)
    found: dict[OOMClass, list[str]] = {oom_class: [] for oom_class in OOMClass}
    for part in layout.metrics:
        if _is_whole(part, below, tree):
            if tree.get(part.path) or part.path in below:
                found[part.oom_class].append(part.path)
        elif names := [name for name in below.get(part.path, ()) if _belongs(part, name)]:
            named = names if part.only is not None else ["*"]
            found[part.oom_class] += [f"{part.path}/{name}" for name in named]
    return {oom_class: tuple(paths) for oom_class, paths in found.items()}


def missing_cgroup_warnings(
    layout: Layout, tree: Tree, keys: Collection[int] | None = None
) -> list[str]:
    """Warn if the cgroups of pods, the container runtime or system services are missing.

    Args:
        layout: The detected layout.
        tree: The cgroup files.
        keys: The classes that the trigger reads, or None for all classes.
    """
    sources = class_sources(layout, tree)
    warnings = []
    pod_classes = (OOMClass.BESTEFFORT, OOMClass.BURSTABLE, OOMClass.GUARANTEED)
    if not layout.has_pods and not any(sources[oom_class] for oom_class in pod_classes):
        if kubepods := min(filter(is_kubepods, tree), default=None):
            warnings.append(f"no pods found: {kubepods} does not match the {layout.name} layout")
        else:
            warnings.append("no pods found: there is no kubepods or kubepods.slice cgroup")
    for oom_class, notice in (
        (OOMClass.PODRUNTIME, Notice.NO_RUNTIME_CGROUP),
        (OOMClass.SYSTEM, Notice.NO_SYSTEM_CGROUP),
    ):
        if not sources[oom_class] and (keys is None or oom_class in keys):
            warnings.append(notice.value)
    return warnings
