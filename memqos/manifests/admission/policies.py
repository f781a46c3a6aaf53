"""Read the LimitRanges and ResourceQuotas that restrict the size of a namespace's pods.

Both are *policies*, and both are matched to workloads in the same way.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple, Protocol

from attrs import evolve, frozen

from memqos.base.qos import QOSClass
from memqos.base.quantity import NANO
from memqos.base.versions import Feature, kubelet_has
from memqos.base.wording import sentence
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import Document
from memqos.manifests.admission.api_server import QUOTA, as_written, parse_limit_range
from memqos.manifests.admission.policy_names import wrong_names
from memqos.manifests.documents.objects import APIObject
from memqos.manifests.pods.pod import Container, LimitRangeItem, Pod, qos_class
from memqos.manifests.pods.resource_lists import ResourceList, regular_containers, requirements_of
from memqos.manifests.pods.spec import namespace_of
from memqos.manifests.pods.workload import Workload
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules.manifests import INVALID_WORKLOAD, UNKNOWN_RESOURCES_FIELD


# The keys of a quota's ``hard``, each with what it restricts.
_QUOTA_KEYS = {
    "cpu": "requests.cpu",
    "memory": "requests.memory",
    "requests.cpu": "requests.cpu",
    "requests.memory": "requests.memory",
    "limits.cpu": "limits.cpu",
    "limits.memory": "limits.memory",
}


class _Scope(NamedTuple):
    """A condition that a pod must meet to count toward a quota."""

    name: object
    operator: object = "Exists"
    values: tuple[object, ...] = ()

    def matches(self, workload: Workload, default_class: str | None) -> bool:
        if self.name == "PriorityClass":
            priority_class = workload.priority_class or default_class
            if self.operator in ("In", "NotIn"):
                return (priority_class in self.values) == (self.operator == "In")
            return bool(priority_class) == (self.operator == "Exists")
        if self.name in ("Terminating", "NotTerminating"):
            return workload.has_deadline == (self.name == "Terminating")
        return self.name == "NotBestEffort"  # A pod without sizes cannot exceed a quota anyway.


class Clusters(Protocol):
    """Where the deployers of a repository send each source, which is a file or a target."""

    def are_apart(self, first_source: str, second_source: str) -> bool:
        """Return whether the repository shows that no cluster gets both sources."""

    def by_cluster(self, given: str, sources: Iterable[str]) -> Iterator[list[str]]:
        """For each cluster that can get a given source, yield the sources that can go there."""


@frozen(kw_only=True, eq=False)
class Policy:
    """A LimitRange or a ResourceQuota.

    Attributes:
        kind: Which of the two it is.
        name: Its name, which is empty if it has none.
        namespace: Its namespace, or ``default`` if it states none.
        has_namespace: Whether it states one; see `Workload.has_namespace`.
        source: The name of its file, or of the target that rendered it.
        items: What it demands of pods and containers.
        scopes: The conditions by which a quota selects pods.
        default_classes: For a quota with `scopes`, the ``globalDefault`` PriorityClasses in the
            input. The cluster need not have any of them.
        clusters: Where it and the workloads go, if the input has a deployer.
        deployed_with: For each folder of plain manifests that is deployed with a quota, its files.
    """

    kind: str
    name: str
    namespace: str
    has_namespace: bool
    source: str
    items: tuple[LimitRangeItem, ...]
    scopes: tuple[_Scope, ...] = ()
    default_classes: tuple[str, ...] = ()
    clusters: Clusters | None = None
    deployed_with: tuple[frozenset[str], ...] = ()

    def is_apart_from(self, workload: Workload) -> bool:
        """Return whether a workload goes only to other clusters."""
        return self.clusters is not None and self.clusters.are_apart(self.source, workload.source)

    def selects(self, workload: Workload) -> bool:
        """Return whether it applies to a workload in its namespace, with any default class."""
        return all(self._matches(workload, name) for name in (None, *self.default_classes))

    def probably_selects(self, workload: Workload) -> bool:
        """Like `selects`, but assume that the cluster has one of the `default_classes`."""
        return any(self._matches(workload, name) for name in self.default_classes or [None])

    def _matches(self, workload: Workload, default_class: str | None) -> bool:
        return all(scope.matches(workload, default_class) for scope in self.scopes)

    def is_exceeded_by(self, usage: ResourceList) -> bool:
        """Return whether a quota has no room for sizes with keys such as ``limits.memory``."""
        return any(usage.get(key, 0) > size for key, size in self.items[0].maximum.items())

    def omitted_sizes(self, pod: Pod, minor_version: int) -> Iterator[tuple[str, str]]:
        """Yield the name of a container for each key that a quota requires and it omits.

        The pod must have its defaults. Source: ``Constraints`` of the quota's pod evaluator.
        """
        has_pod_level_sizes = pod.requests is not None
        if has_pod_level_sizes and not kubelet_has(minor_version, Feature.QUOTA_KEYS_PER_POD):
            return
        exempts_best_effort = any(scope.name == "NotBestEffort" for scope in self.scopes)
        if exempts_best_effort and qos_class(pod) is QOSClass.BEST_EFFORT:
            return
        required = self.items[0].maximum.keys() - _stated_keys(pod)
        for container in regular_containers(pod):
            for key in sorted(required - _stated_keys(container)):
                yield container.name, key


def _stated_keys(owner: Container | Pod) -> set[str]:
    sizes = requirements_of(owner)
    requests = {f"requests.{name}" for name in sizes.requests}
    return requests | {f"limits.{name}" for name in sizes.limits}


def default_class_of(item: APIObject) -> str | None:
    """Return the name of a PriorityClass that pods get if they name none."""
    is_class = item.qualified_kind == "PriorityClass.scheduling.k8s.io"
    is_default = is_class and item.body.get("globalDefault") is True
    return fields.text_at(item.metadata, "name") if is_default else None


def is_quota(item: APIObject) -> bool:
    """Return whether an object is a ResourceQuota, and not a custom resource of that name."""
    return item.kind == QUOTA and not item.group


def parse_policy(item: APIObject, source: str) -> Policy:
    """Parse a LimitRange or a ResourceQuota in the file `source`."""
    path = f"{item.path}.spec"
    spec = fields.mapping(item.body.get("spec"), path)
    return Policy(
        kind=item.kind,
        name=str(item.metadata.get("name") or ""),
        namespace=namespace_of(item.metadata, item.path),
        has_namespace=bool(item.metadata.get("namespace")),
        source=source,
        items=_parse_quota(spec, path) if is_quota(item) else parse_limit_range(spec, path),
        scopes=tuple(_parse_scopes(spec, path)) if is_quota(item) else (),
    )


def _parse_quota(spec: Mapping[str, object], path: str) -> tuple[LimitRangeItem, ...]:
    hard = fields.mapping(spec.get("hard"), f"{path}.hard")
    maximum: dict[str, int] = {}
    for key, name in _QUOTA_KEYS.items():
        if hard.get(key) is not None:
            nanos = fields.quantity(hard[key], fields.member(f"{path}.hard", key)).nanos
            maximum[name] = min(as_written(nanos, hard[key]), maximum.get(name, nanos))
    if not maximum:
        return ()
    item = LimitRangeItem(
        type=QUOTA, default={}, default_request={}, minimum={}, maximum=maximum, max_ratio={}
    )
    return (item,)


def _parse_scopes(spec: Mapping[str, object], path: str) -> Iterator[_Scope]:
    yield from map(_Scope, fields.items(spec.get("scopes"), f"{path}.scopes"))
    path = f"{path}.scopeSelector.matchExpressions"
    expressions = fields.items(fields.lookup(spec, "scopeSelector", "matchExpressions"), path)
    for index, value in enumerate(expressions):
        expression = fields.mapping(value, f"{path}[{index}]")
        values = fields.items(expression.get("values"), f"{path}[{index}].values")
        yield _Scope(expression.get("scopeName"), expression.get("operator"), tuple(values))


def why_invalid(policy: Policy) -> Iterator[str]:
    """Yield why the API server rejects a LimitRange, apart from sizes that are out of order.

    Those are reported with its other amounts, at their lines. Source: ``ValidateLimitRange``.
    """
    types = [item.type for item in policy.items]
    if len(set(types)) < len(types):
        yield "Two items have the same type."
    for item in policy.items:
        if item.type == "Pod" and item.default_request:
            yield "An item of type Pod cannot have default or defaultRequest."
        for name, ratio in item.max_ratio.items():
            smallest, largest = item.minimum.get(name), item.maximum.get(name)
            if ratio < NANO:
                yield f"The maxLimitRequestRatio for {name} is less than 1."
            elif smallest and largest is not None and ratio * smallest > largest * NANO:
                yield f"The maxLimitRequestRatio for {name} is more than max divided by min."


def invalid_policy(reason: str, subject: str, location: Location) -> Finding:
    """Return the finding for a result of `why_invalid`."""
    return Finding(rule=INVALID_WORKLOAD, message=reason, pod=subject, location=location)


def misspellings(
    item: APIObject,
    unknown_fields: Iterable[InputError],
    document: Document,
    subject: str,
    location: Location,
) -> Iterator[Finding]:
    """Yield a finding for each unknown field and each wrong name in the policy at `location`."""

    def finding_at(path: str, rule: Rule, problem: str) -> Finding:
        field = path.removeprefix(f"{item.path}.")
        # Rendered output has no line, because its lines are not those of a template.
        line = location.line and (document.locate(path) or location.line)
        return Finding(
            rule=rule,
            message=sentence(f"{field}: {problem}"),
            pod=subject,
            location=Location(location.file, line),
            evidence={"field": field},
        )

    # What an API server has stored can have the fields and names of a later version.
    is_stored = "uid" in item.metadata
    for error in unknown_fields:
        finding = finding_at(error.path or item.path, UNKNOWN_RESOURCES_FIELD, error.message)
        yield (
            evolve(finding, severity=Severity.WARNING, leaves_open=False) if is_stored else finding
        )
    for name in () if is_stored else wrong_names(item):
        if name.is_rejected:
            yield finding_at(name.path, INVALID_WORKLOAD, name.problem)
        else:
            finding = finding_at(name.path, UNKNOWN_RESOURCES_FIELD, name.problem)
            yield evolve(finding, severity=Severity.WARNING)
