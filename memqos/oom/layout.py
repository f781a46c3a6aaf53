"""Detect a node's cgroup layout, and assign its cgroups to OOM classes."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache

from attrs import evolve, frozen

from memqos.base.quantity import format_bytes
from memqos.cgroup.paths import TALOS_CONTAINERS, TALOS_VIRTUAL_MACHINES, is_below, is_kubepods
from memqos.cgroup.tree import TreeFiles
from memqos.core.expression import OOMClass
from memqos.core.policy import TalosRules
from memqos.errors import InputError
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


#: Pairs of a cgroup path and its class.
type Members = tuple[tuple[str, OOMClass], ...]


@frozen
class CgroupSelector:
    """A rule that assigns a cgroup, or its children, to an OOM class.

    Attributes:
        path: The cgroup, relative to the mount.
        oom_class: The class of the selected cgroups.
        select_children: Whether to select the direct children instead of the cgroup itself.
        include: If set, select only the children whose names match this pattern.
        exclude: If set, omit the children whose names match this pattern.
        split_on: If set, select the children only if at least one child's name matches this
            pattern. If none matches, select the cgroup itself.
        pool_suffix: If set, a child whose name ends with it is a pool. A pool is never selected,
            but its own children are.
        is_talos_workload: Whether it selects Talos' own containers or virtual machines.
    """

    path: str
    oom_class: OOMClass
    select_children: bool = False
    include: str | None = None
    exclude: str | None = None
    split_on: str | None = None
    pool_suffix: str | None = None
    is_talos_workload: bool = False

    def is_pool(self, name: str) -> bool:
        """Return whether a child only groups the cgroups to select."""
        return self.pool_suffix is not None and name.endswith(self.pool_suffix)


@frozen(kw_only=True)
class Layout:
    """The assignment of a node's cgroups to OOM classes.

    Attributes:
        name: ``talos``, ``systemd`` or ``cgroupfs``.
        metrics: The cgroups that contribute to the trigger's variables, in reading order.
        candidates: The cgroups that can be killed, in the order in which Talos lists them.
        has_pods: Whether the kubepods cgroup exists.
    """

    name: str
    metrics: tuple[CgroupSelector, ...]
    candidates: tuple[CgroupSelector, ...]
    has_pods: bool = True

    @property
    def protected(self) -> frozenset[str]:
        """The root and class-level cgroups, which must never be killed as a whole."""
        return frozenset(selector.path for selector in (*self.metrics, *self.candidates)) | {""}

    def for_talos(self, rules: TalosRules) -> Layout:
        """Return the layout without the candidates that a Talos version does not look at."""
        if rules.ranks_own_workloads:
            return self
        candidates = (selector for selector in self.candidates if not selector.is_talos_workload)
        return evolve(self, candidates=tuple(candidates))


LAYOUTS = ("talos", "systemd", "cgroupfs")

_UNITS = r"kubelet|kubelite|containerd|dockerd?|cri-?o|cri-dockerd?|k3s(-.+)?|k0s.*|rke2-.+"
#: The systemd units of kubelet and the container runtime in common distributions, such as
#: `kubelet.service` or `snap.microk8s.daemon-kubelite.service`.
_RUNTIME = rf"(snap\.[^.]+\.)?(daemon-)?({_UNITS})\.service"
# Well-known runtime slices. Other slices are recognized by the units they contain.
_RUNTIME_SLICES = {
    f"{name}.slice" for name in ("runtime", "podruntime", "kubereserved", "kube-reserved")
}
#: The search depth for kubepods and the runtime, which is enough for a kind node in a container.
MAX_DEPTH = 4


def detect_layout(
    directories: Iterable[str],
    name: str = "auto",
    *,
    runtime: Collection[str] = (),
    system: Collection[str] = (),
    summed: bool | None = None,
) -> Layout:
    """Detect which cgroups belong to each OOM class.

    Source: the Talos OOM controller. For other distributions, memqos defines the assignment.

    Args:
        directories: The cgroup paths, relative to the mount. Pod cgroups may be omitted.
        name: One of `LAYOUTS`, or ``auto`` to detect it.
        runtime: Overrides the detected cgroups of kubelet and the container runtime.
        system: Overrides the detected cgroups of system services.
        summed: How to measure the memory pressure and usage of a class. True adds up the values of
            its child cgroups, which can give a higher pressure than their parent reports.
            False reads the parent cgroup's own values. None is like False, but adds up the
            children of any systemd slice that contains kubelet or the container runtime.

    Returns:
        The cgroups to measure and the cgroups to rank, with their classes.

    Raises:
        InputError: There are several kubepods cgroups at the same depth.
    """
    paths = _with_parents(directories)
    kubepods = _find_kubepods(paths, name)
    top_level = {path for path in paths if "/" not in path}
    if name == "auto":
        if kubepods is not None and kubepods.endswith(".slice"):
            name = "systemd"
        # The host runs systemd, and lacks the podruntime and init cgroups of Talos.
        elif top_level & {"system.slice", "init.scope"} and not top_level & {"podruntime", "init"}:
            name = "cgroupfs"
        else:
            name = "talos"
    root = kubepods or ("kubepods.slice" if name == "systemd" else "kubepods")
    # systemd repeats the parent's name in a slice: kubepods.slice/kubepods-burstable.slice.
    stem = posixpath.basename(root.removesuffix(".slice"))
    qos_names = [f"{stem}-{qos}.slice" for qos in ("besteffort", "burstable")]
    if name != "systemd":
        qos_names = ["besteffort", "burstable"]
    besteffort, burstable = (f"{root}/{qos_name}" for qos_name in qos_names)
    guaranteed = CgroupSelector(
        root,
        OOMClass.GUARANTEED,
        select_children=True,
        exclude="|".join(re.escape(qos_name) for qos_name in qos_names),
    )
    services = _service_selectors(name, paths, root, runtime, system)
    metrics = (
        *services,
        CgroupSelector(besteffort, OOMClass.BESTEFFORT),
        CgroupSelector(burstable, OOMClass.BURSTABLE),
        guaranteed,
    )
    return Layout(
        name=name,
        metrics=tuple(_apply_summing(selector, summed) for selector in metrics),
        candidates=(
            CgroupSelector(besteffort, OOMClass.BESTEFFORT, select_children=True),
            CgroupSelector(burstable, OOMClass.BURSTABLE, select_children=True),
            guaranteed,
            *(_talos_workload_selectors(services) if name == "talos" else ()),
            *(
                evolve(selector, select_children=True, split_on=None)
                for selector in reversed(services)
                if _is_grouping_cgroup(selector.path)
            ),
        ),
        has_pods=kubepods is not None,
    )


def _with_parents(directories: Iterable[str]) -> set[str]:
    """Return the directories and their ancestors, up to `MAX_DEPTH`."""
    paths: set[str] = set()
    for directory in directories:
        names = directory.split("/", MAX_DEPTH + 1)[: MAX_DEPTH + 1]
        path = "/".join(names)
        while path and path not in paths:
            paths.add(path)
            path = path.rpartition("/")[0]
    return paths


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
            raise MissingInputError(
                MissingInput.CGROUP_LAYOUT, f"{problem}, so the cgroup layout is ambiguous"
            )
        raise InputError(
            f"{problem}, so this host appears to run several Kubernetes nodes; run memqos in "
            "one of the nodes"
        )
    return matches[0] if matches else None


def _service_selectors(
    name: str,
    paths: Collection[str],
    pods: str,
    runtime: Collection[str],
    system: Collection[str],
) -> tuple[CgroupSelector, ...]:
    """Return the selectors for the System and Podruntime classes."""
    if name == "talos":
        return (
            *(CgroupSelector(path, OOMClass.SYSTEM) for path in system or ("init", "system")),
            *(CgroupSelector(path, OOMClass.PODRUNTIME) for path in runtime or ("podruntime",)),
        )
    system = system or ("init.scope", "system.slice")
    runtime_pattern = "|".join(re.escape(posixpath.basename(path)) for path in runtime) or _RUNTIME
    if not runtime:
        parents = {path.rpartition("/")[0] for path in paths if _is_runtime(path)}
        runtime = sorted((parents | _RUNTIME_SLICES.intersection(paths)) - {*system, ""})
    selectors = []
    for path in system:
        if _is_unit(path):
            selectors.append(CgroupSelector(path, OOMClass.SYSTEM))
            continue
        # If system.slice has containerd.service, the slice's own pressure includes that of the
        # runtime. Its units are then measured one by one, and divided between the two classes.
        selectors.append(
            CgroupSelector(
                path,
                OOMClass.SYSTEM,
                select_children=True,
                exclude=runtime_pattern,
                split_on=runtime_pattern,
            )
        )
        selectors.append(
            CgroupSelector(
                path, OOMClass.PODRUNTIME, select_children=True, include=runtime_pattern
            )
        )
    for path in runtime:
        parent, _, unit = path.rpartition("/")
        if _is_unit(path):
            if parent not in system:  # Otherwise, the loop above has selected the unit.
                pattern = re.escape(unit)
                selectors.append(
                    CgroupSelector(
                        parent, OOMClass.PODRUNTIME, select_children=True, include=pattern
                    )
                )
        elif pods.startswith(f"{path}/"):
            # On kind, kubelet.slice has both kubelet.service and the pods, which must not count as
            # the runtime. `runtime_pattern` may name only the slice, so `_RUNTIME` is used.
            selectors.append(
                CgroupSelector(path, OOMClass.PODRUNTIME, select_children=True, include=_RUNTIME)
            )
        else:
            selectors.append(
                CgroupSelector(path, OOMClass.PODRUNTIME, select_children=True, split_on=_RUNTIME)
            )
    return tuple(selectors)


def _talos_workload_selectors(services: Collection[CgroupSelector]) -> Iterator[CgroupSelector]:
    """Yield the selectors for Talos' own containers and virtual machines.

    They are ranked with the pods of their class, but the trigger's variables do not include them.
    A cgroup that the user has declared a service keeps only that class.

    Source: ``RankCgroups`` in the OOM controller of Talos 1.15.
    """
    service_paths = [service.path for service in services]
    for parent, oom_class, pool_suffix in (
        (TALOS_CONTAINERS, OOMClass.BESTEFFORT, None),
        # A CPU partition, such as shared.partition, holds several virtual machines.
        (TALOS_VIRTUAL_MACHINES, OOMClass.BURSTABLE, ".partition"),
    ):
        if parent in service_paths:
            continue
        declared = [posixpath.basename(path) for path in service_paths if is_below(path, [parent])]
        yield CgroupSelector(
            parent,
            oom_class,
            select_children=True,
            exclude="|".join(map(re.escape, declared)) or None,
            pool_suffix=pool_suffix,
            is_talos_workload=True,
        )


def _is_runtime(path: str) -> bool:
    """Return whether a path is a kubelet or container runtime unit in a top-level slice."""
    return path.count("/") == 1 and re.fullmatch(_RUNTIME, path.partition("/")[2]) is not None


def _is_unit(path: str) -> bool:
    return path.endswith((".service", ".scope"))


def _is_grouping_cgroup(path: str) -> bool:
    """Return whether a cgroup groups others. A unit or Talos' init holds processes itself."""
    return not _is_unit(path) and path != "init"


def _apply_summing(selector: CgroupSelector, summed: bool | None) -> CgroupSelector:
    """Make a selector read either its own cgroup or that cgroup's children.

    See `detect_layout` for the meaning of `summed`.
    """
    if summed is True and _is_grouping_cgroup(selector.path):
        return evolve(selector, select_children=True, split_on=None)
    if summed is False and selector.split_on:
        return evolve(selector, select_children=False)
    return selector


def children(directories: Collection[str]) -> Mapping[str, list[str]]:
    """Map each directory to the names of its direct children, sorted bytewise."""
    child_names: dict[str, set[str]] = {}
    for path in directories:
        while path:
            parent, _, name = path.rpartition("/")
            names = child_names.setdefault(parent, set())
            if name in names:
                break
            names.add(name)
            path = parent  # noqa: PLW2901  # walking up
    return {parent: sorted(names, key=_bytewise_key) for parent, names in child_names.items()}


def _bytewise_key(name: str) -> tuple[bytes, str]:
    """Return a key that sorts names by their bytes, even if a name is not valid UTF-8."""
    try:
        return name.encode("utf-8", "surrogateescape"), name
    except UnicodeEncodeError:
        return name.encode("utf-8", "surrogatepass"), name


def expand_selectors(
    selectors: Iterable[CgroupSelector],
    child_names: Mapping[str, list[str]],
    tree: TreeFiles | None = None,
) -> Iterator[tuple[str, OOMClass]]:
    """Yield the path and class of each selected cgroup.

    Args:
        selectors: The selectors to expand.
        child_names: The result of `children`.
        tree: The files that were read. None assumes that every cgroup is readable.
    """
    for selector in selectors:
        if _selects_parent(selector, child_names, tree):
            yield selector.path, selector.oom_class
            continue
        for name in child_names.get(selector.path, ()):
            if not _selects_child(selector, name):
                continue
            path = f"{selector.path}/{name}"
            if selector.is_pool(name):
                pool = evolve(selector, path=path, pool_suffix=None)
                yield from expand_selectors([pool], child_names, tree)
            else:
                yield path, selector.oom_class


def _selects_parent(
    selector: CgroupSelector, child_names: Mapping[str, list[str]], tree: TreeFiles | None
) -> bool:
    """Return whether a selector applies to the cgroup it names, not to that cgroup's children."""
    if not selector.select_children:
        return True
    if selector.split_on is None:
        return False
    if tree is not None and not tree.get(selector.path):
        return False  # None of the slice's own files were read, so only its children have values.
    return not any(
        _matches(selector.split_on, name) for name in child_names.get(selector.path, ())
    )


def _selects_child(selector: CgroupSelector, name: str) -> bool:
    if selector.include is not None and not _matches(selector.include, name):
        return False
    return selector.exclude is None or not _matches(selector.exclude, name)


@lru_cache(maxsize=4096)  # Every cycle matches the same names.
def _matches(pattern: str, name: str) -> bool:
    return re.fullmatch(pattern, name) is not None


def class_sources(layout: Layout, tree: TreeFiles) -> dict[OOMClass, tuple[str, ...]]:
    """Return the paths of the cgroups that are measured for each OOM class.

    A path that ends in ``/*`` means that the values of the child cgroups are added up.
    """
    child_names = children(tree)
    sources: dict[OOMClass, list[str]] = {oom_class: [] for oom_class in OOMClass}
    for selector in layout.metrics:
        if _selects_parent(selector, child_names, tree):
            if tree.get(selector.path) or selector.path in child_names:
                sources[selector.oom_class].append(selector.path)
        elif names := [
            name for name in child_names.get(selector.path, ()) if _selects_child(selector, name)
        ]:
            named = names if selector.include is not None else ["*"]
            sources[selector.oom_class] += [f"{selector.path}/{name}" for name in named]
    return {oom_class: tuple(paths) for oom_class, paths in sources.items()}


def missing_cgroup_warnings(
    layout: Layout, tree: TreeFiles, keys: Collection[int] | None = None
) -> Iterator[Note]:
    """Warn if the cgroups of pods, the container runtime or system services are missing.

    Args:
        layout: The detected layout.
        tree: The cgroup files.
        keys: The classes that the trigger reads, or None for all classes.
    """
    sources = class_sources(layout, tree)
    pod_classes = (OOMClass.BESTEFFORT, OOMClass.BURSTABLE, OOMClass.GUARANTEED)
    if not layout.has_pods and not any(sources[oom_class] for oom_class in pod_classes):
        if kubepods := min(filter(is_kubepods, tree), default=None):
            yield Note(
                f"found no pods, because {kubepods} does not match the {layout.name} layout"
            )
        else:
            yield Note("found no pods, because there is no kubepods or kubepods.slice cgroup")
    for oom_class, cgroup, needs in (
        (OOMClass.PODRUNTIME, "container runtime or kubelet cgroup", MissingInput.RUNTIME_CGROUP),
        (OOMClass.SYSTEM, "cgroup for system services", MissingInput.SYSTEM_CGROUP),
    ):
        if not sources[oom_class] and (keys is None or oom_class in keys):
            message = f"found no {cgroup}, so the {oom_class.label} class has no pressure data"
            yield Note(message, needs)


def unclassified_warning(layout: Layout, path: str, size_bytes: int) -> Note:
    """Warn about a large cgroup that the layout assigns to no class."""
    hint = "; look for a privileged pod that created it" if layout.name == "talos" else ""
    return Note(
        f"cgroup {path} uses {format_bytes(size_bytes)}, but the OOM handler never kills it, "
        f"because it belongs to no class of pods or node services{hint}"
    )
