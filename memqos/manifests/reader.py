"""Reading a stream of objects, and putting together what they say of one another."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from attrs import Factory, define, evolve

from memqos._util import counted
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import Validation, has_type, knows_any, unknown_fields
from memqos.formats.documents import Document, read_documents, wrap_mapping
from memqos.manifests.admission import (
    LimitRangeItem,
    admit,
    default_requests,
    parse_limit_range,
    parse_overhead,
)
from memqos.manifests.kinds import (
    GROUPS_WITH_TEMPLATES,
    brings_no_pods,
    is_read,
    missing_kind,
    nearest_kind,
)
from memqos.manifests.node import NodeFacts, parse_node
from memqos.manifests.pod import NOTHING, Pod, Resources
from memqos.manifests.pod_spec import NULL_AMOUNT_HINT, namespace_of
from memqos.manifests.workload import Workload, owners_of_templates, parse_workload
from memqos.versions import (
    DEFAULT_KUBELET,
)


#: of which nothing is known
ANY_NODE = NodeFacts()
FORMAT_HINT = "pass the output of 'kubectl get -o yaml' or 'helm template'"
_MAX_LIST_DEPTH = 10
_SHOWN = 5
# The command that renders a Compose file, a Helm release or chart values, by top-level key.
_MAKERS = {
    "services": "kompose convert --stdout",
    "REVISION": "helm template",
    "image": "helm template",
    "replicaCount": "helm template",
}


class Manifests(NamedTuple):
    """What manifests say.

    Attributes:
        pods: as the API server would store them, one for each workload.
        nodes: the v1 Node objects.
        notes: what was left out and assumed.
    """

    pods: tuple[Pod, ...]
    nodes: tuple[NodeFacts, ...]
    notes: tuple[str, ...]


def parse_manifests(
    text: str | Mapping[str, Any] | Iterable[Mapping[str, Any]], *, node: str | None = None
) -> Manifests:
    """Read pods, workloads and nodes from YAML or JSON.

    Args:
        text: YAML or JSON text, one decoded object, or several decoded objects.
        node: leave out the pods that run on another node than this.

    Raises:
        InputError: a document cannot be understood; document, line and path say where.
    """
    reader = ManifestReader()
    if isinstance(text, str):
        documents = read_documents(text.encode("utf-8", "replace"), "text", hint=FORMAT_HINT)
    else:
        objects: Iterable[Any] = [text] if isinstance(text, (Mapping, bytes)) else text
        documents = [
            wrap_mapping(item)._replace(number=number) for number, item in enumerate(objects, 1)
        ]
    for document in documents:
        try:
            reader.add(document, source="text")
        except InputError as error:
            line = document.locate(error.path) if error.path else None
            raise error.locate(document=document.number, line=line or document.line) from None
    pods = tuple([workload.pod for workload in reader.workloads(NodeFacts(name=node))])
    return Manifests(pods, tuple(reader.nodes), tuple(reader.notes()))


@define
class ManifestReader:
    """Takes objects one by one, and gives the workloads once all are in.

    Attributes:
        replicas: whether `workloads` multiplies a workload by its replicas.
        strict: whether an object of an unknown kind is an error.
        validate: what comes of unknown fields.
        lines: whether workloads say in which line each container has its resources.
        objects: how many there were, of whatever kind; a list is none.
        nodes: the v1 Node objects.
        unknown: kind (with its group, if any) to the number of objects that were left out.
        templated: the same of those whose pod templates were taken.
        unknown_fields: how many fields their objects do not have.
        first_unknown_fields: the first of them, with their places.
        configurations: the files with a configuration of kubelet, which is no manifest.
        repeated: ``Kind/namespace/name`` of what was given more than once; the last one counts.
        owned: how many workloads `workloads` left out, as their controller is there too.
        foreign: the files with documents that are not Kubernetes objects, once for each.
        skipped_files: the files in directories that are not YAML or JSON.
        kustomizations: files that say how kustomize changes the others, which nobody did here.
        node: what `workloads` was given.
        elsewhere: how many `workloads` left out, as they run on another node.
        finished: how many it left out, as they have ended.
        missing_classes: RuntimeClasses that new pods name and nobody gave; they may add overhead.
    """

    replicas: bool = False
    strict: bool = False
    validate: Validation = Validation.WARN
    lines: bool = False
    objects: int = 0
    nodes: list[NodeFacts] = Factory(list)
    unknown: Counter[str] = Factory(Counter)
    templated: Counter[str] = Factory(Counter)
    unknown_fields: int = 0
    first_unknown_fields: list[str] = Factory(list)
    configurations: set[str] = Factory(set)
    repeated: set[str] = Factory(set)
    owned: int = 0
    foreign: list[str] = Factory(list)
    skipped_files: list[str] = Factory(list)
    kustomizations: list[str] = Factory(list)
    node: NodeFacts = ANY_NODE
    elsewhere: int = 0
    finished: int = 0
    missing_classes: set[str] = Factory(set)
    _workloads: dict[str, Workload] = Factory(dict)
    _limit_ranges: dict[str, list[LimitRangeItem]] = Factory(dict)
    _overheads: dict[str, Resources] = Factory(dict)

    def is_foreign(self, data: object) -> bool:
        """Tell whether a document is no Kubernetes object at all, and `strict` permits it."""
        return not self.strict and not (
            isinstance(data, dict) and isinstance(data.get("kind") or missing_kind(data), str)
        )

    def add(self, document: Document, *, source: str) -> None:
        """Take one document: an object or a list of them.

        Raises:
            InputError: it is no Kubernetes object, or a field cannot be understood; `path` says
                where.
        """
        self._add(document.data, "$", source, document, 0)

    def _add(self, data: object, path: str, source: str, document: Document, depth: int) -> None:
        if depth > _MAX_LIST_DEPTH:
            raise InputError("lists are nested too deeply", path=path)
        if isinstance(data, list):  # as jq prints them
            for index, item in enumerate(data):
                self._add(item, f"{path}[{index}]", source, document, depth + 1)
            return
        found = data if isinstance(data, dict) else {}
        kind = found.get("kind") or missing_kind(found)
        if kind is None:
            if found and all(isinstance(item, dict) and "kind" in item for item in found.values()):
                for name, item in found.items():  # as jsonnet prints them
                    self._add(item, fields.member(path, str(name)), source, document, depth + 1)
                return
            why = "missing kind" if isinstance(data, dict) else "no mapping"
            tool = next((_MAKERS[key] for key in found if key in _MAKERS), "kubectl get -o yaml")
            raise InputError(f"not a Kubernetes object: {why}; '{tool}' prints some", path=path)
        body = fields.mapping(data, path)
        kind = fields.string(kind, f"{path}.kind")
        version = body.get("apiVersion")
        if version is not None:
            version = fields.string(version, f"{path}.apiVersion")
        fields.require_literal([kind, version], f"{path}.kind", hint=fields.HELM_HINT)
        if "items" in body and kind.endswith("List"):
            common = {"apiVersion": version, "kind": kind.removesuffix("List")}
            for index, item in enumerate(fields.items(body["items"], f"{path}.items")):
                inner = item
                if isinstance(item, dict) and "kind" not in item and kind != "List":
                    inner = {**common, **item}  # as in kubelet's /pods
                self._add(inner, f"{path}.items[{index}]", source, document, depth + 1)
            return
        self.objects += 1
        group = version.rpartition("/")[0] if version is not None else None
        spec = body.get("spec")
        refers = kind == "Rollout" and isinstance(spec, dict) and "template" not in spec
        if group in GROUPS_WITH_TEMPLATES and self._take_templates(
            f"{kind}.{group}", body, path, source, document
        ):
            return
        if refers or not is_read(kind, group):  # such a Rollout refers to a Deployment
            if kind in ("KubeletConfiguration", "KubeletConfig"):
                self.configurations.add(source)
            self._leave_out(kind, group, path, body)
            return
        self._check_fields(kind, body, path, source, document)
        self._take(kind, body, path, source, document)

    def _take_templates(
        self, kind: str, body: Mapping[str, object], path: str, source: str, document: Document
    ) -> bool:
        """Take the pod templates of a custom resource; one of a cluster has its pods there."""
        meta = fields.mapping(body.get("metadata"), f"{path}.metadata")
        found = [] if "uid" in meta else [*owners_of_templates(body.get("spec"), f"{path}.spec")]
        for place, name, owner in found:
            names = {key: meta[key] for key in ("name", "generateName") if key in meta}
            if len(found) > 1:
                suffix = "-".join(re.findall("[A-Za-z0-9]+", str(name)))
                names = {key: f"{value}-{suffix}" for key, value in names.items()}
            part = {**owner, "metadata": {**meta, **names}}
            self._keep(parse_workload(kind, part, place, source, document, lines=self.lines))
        if found:
            self.templated[kind] += 1
        return bool(found)

    def _take(
        self, kind: str, body: Mapping[str, object], path: str, source: str, document: Document
    ) -> None:
        meta = fields.mapping(body.get("metadata"), f"{path}.metadata")
        if kind == "LimitRange":
            self._limit_ranges.setdefault(namespace_of(meta, path), []).extend(
                parse_limit_range(body.get("spec"), f"{path}.spec")
            )
        elif kind == "RuntimeClass":
            name = fields.string(meta.get("name"), f"{path}.metadata.name")
            self._overheads[name] = parse_overhead(body, path)
        elif kind == "Node":
            self.nodes.append(parse_node(body, path))
        else:
            self._keep(parse_workload(kind, body, path, source, document, lines=self.lines))

    def _check_fields(
        self, kind: str, body: Mapping[str, object], path: str, source: str, document: Document
    ) -> None:
        """Refuse an object without any field of its kind; note the others that it has not."""
        if not has_type(kind):
            return
        if not knows_any(kind, body):
            raise InputError(f"no field of a {kind} in it", path=path)
        if self.validate is Validation.IGNORE:
            return
        for error in unknown_fields(kind, body, path):
            if self.validate is Validation.STRICT:
                raise error
            self.unknown_fields += 1
            if len(self.first_unknown_fields) < _SHOWN:
                line = document.locate(error.path or path)
                self.first_unknown_fields.append(str(error.locate(source=source, line=line)))

    def _leave_out(
        self, kind: str, group: str | None, path: str, body: Mapping[str, object]
    ) -> None:
        if brings_no_pods(kind, group):
            return
        if kind == "Status" and "message" in body:
            message = str(body["message"])[:80]
            raise InputError(f"an error in place of objects: {message!r}", path=path)
        if kind != "Template" and (meant := nearest_kind(kind, group)):  # that is OpenShift's
            raise InputError(
                f"Kubernetes has no {kind!r} in {body.get('apiVersion', 'v1')}; did you mean "
                f"{meant}?",
                path=f"{path}.kind",
            )
        name = f"{kind}.{group}" if group else kind
        if self.strict:
            raise InputError(f"memqos does not know the kind {name}", path=f"{path}.kind")
        self.unknown[name] += 1

    def _keep(self, workload: Workload) -> None:
        name = workload.pod.path
        if name.endswith("*"):  # of generateName: each object is another pod
            number = sum(1 for path in self._workloads if path.partition("#")[0] == name)
            if number:
                pod = evolve(workload.pod, name=f"{workload.pod.name}#{number + 1}")
                workload = evolve(workload, pod=pod)
        elif name in self._workloads:
            self.repeated.add(name)
        self._workloads[workload.pod.path] = workload

    def notes(self, *, has_totals: bool = True) -> Iterator[str]:
        """Say what was left out and assumed; complete once `workloads` has ended."""
        if not self._workloads:
            yield "no pods and no workloads among the manifests"
        if self.templated:
            yield f"planned without what operators add to the pods: {_counts(self.templated)}"
        if self.unknown:
            yield (
                "left out kinds that memqos does not know: "
                f"{_counts(self.unknown)}; if they make pods, add what "
                "'kubectl get pods -o yaml' or 'oc process' prints"
            )
        if self.configurations:
            files = _some(self.configurations)
            yield f"kubelet's configuration in {files} counts only with --kubelet-config"
        yield from self.first_unknown_fields
        if self.unknown_fields > _SHOWN:
            yield counted(self.unknown_fields - _SHOWN, "more unknown field")
        if self.foreign:
            yield (
                f"skipped {counted(len(self.foreign), 'document')} without a Kubernetes object, "
                f"the first in {self.foreign[0]}"
            )
        if self.skipped_files:
            yield (
                f"skipped {counted(len(self.skipped_files), 'file')} without Kubernetes "
                f"manifests: {_some(self.skipped_files)}"
            )
        if self.kustomizations:
            yield (
                f"not applied: {_some(self.kustomizations)}; to plan what kustomize makes, pipe "
                "kustomize build into -f -"
            )
        if self.repeated:
            yield f"given more than once, the last one counts: {_some(self.repeated)}"
        if self.owned:
            number = counted(self.owned, "object")
            yield f"left out {number} whose controller is among the manifests"
        if self.finished:
            number = counted(self.finished, "object")
            yield f"left out what has finished, has no pods, or is for Windows: {number}"
        if self.elsewhere:
            yield f"left out {counted(self.elsewhere, 'pod')} of other nodes than {self.node.name}"
        elif has_totals and self.node.name is None and len(self.pod_nodes) > 1:
            yield (
                f"the pods run on {len(self.pod_nodes)} nodes and count as if on one: "
                "give those of one node"
            )
        yield from self._admission_notes()

    def _admission_notes(self) -> Iterator[str]:
        pods = [item.pod for item in self._workloads.values() if item.pod.uid is None]
        if paths := [pod.path for pod in pods if pod.has_null_amount]:
            yield f"{_some(paths)}: {NULL_AMOUNT_HINT}"
        if paths := [
            pod.path for pod in pods if pod.overhead != NOTHING and not pod.runtime_class
        ]:
            yield (
                f"{_some(paths)}: the API server rejects overhead without a RuntimeClass; "
                "assuming a static pod, or a webhook that sets runtimeClassName"
            )
        if self.missing_classes:
            yield (
                "not given, so their overhead is not counted: RuntimeClass "
                f"{_some(self.missing_classes)}"
            )

    @property
    def pod_nodes(self) -> set[str]:
        """The nodes on which the pods run."""
        pods = (workload.pod for workload in self._workloads.values())
        return {pod.node for pod in pods if pod.active and pod.node is not None}

    @property
    def pod_node(self) -> str | None:
        """The node of the pods; None if they run on several, or on none yet."""
        names = self.pod_nodes
        return names.pop() if len(names) == 1 else None

    def running(self) -> tuple[Pod, ...]:
        """Return the pods that an API server or a kubelet has, whoever controls them."""
        pods = [workload.pod for workload in self._workloads.values()]
        return tuple(
            default_requests(pod) for pod in pods if pod.kind == "Pod" and pod.uid is not None
        )

    def workloads(self, node: NodeFacts = ANY_NODE) -> Iterator[Workload]:
        """Yield every workload as the API server stores it, defaults filled in.

        Of a workload and the objects that it controls, as in a dump of a cluster, only the
        workload counts; with a node's name, its pods count, as they say where they run. Pods that
        have ended have no cgroups, and are left out.

        Args:
            node: with a name, the pods of others are left out; its release is the API server's.

        Raises:
            InputError: the API server refuses a new one, see `admit`.
        """
        self.node = node
        self.owned = self.finished = self.elsewhere = 0
        release = node.release or DEFAULT_KUBELET
        placed = self._owners_of_placed() if node.name is not None else set()
        for workload in self._workloads.values():
            if not workload.pod.active:
                self.finished += 1
                continue
            if workload.pod.node is not None and node.name not in (None, workload.pod.node):
                self.elsewhere += 1
                continue
            owner = self._owner(workload)
            if workload.pod.path in placed or (owner in self._workloads and owner not in placed):
                self.owned += 1
                continue
            if workload.pod.uid is None or workload.pod.kind != "Pod":
                pod = self._admit(workload, release)
            else:
                pod = default_requests(workload.pod, release=release)
            replicas = workload.replicas if self.replicas else 1
            if pod is workload.pod and replicas == workload.replicas:
                yield workload
            else:
                yield evolve(workload, pod=pod, replicas=replicas)

    def _owner(self, workload: Workload) -> str | None:
        """Return the controller, or its controller if the manifests omit the one in between."""
        return workload.owner if workload.owner in self._workloads else workload.indirect_owner

    def _owners_of_placed(self) -> set[str]:
        """Return what controls pods that have a node, and what controls that."""
        found: set[str] = set()
        for workload in self._workloads.values():
            owner = self._owner(workload) if workload.pod.node is not None else None
            while owner in self._workloads and owner not in found:
                found.add(owner)
                owner = self._workloads[owner].owner
        return found

    def _admit(self, workload: Workload, release: int) -> Pod:
        """Change a new pod as admission does; one that has a UID is past it."""
        pod = workload.pod
        limit_ranges = self._limit_ranges.get(pod.namespace, ())
        if pod.runtime_class is not None and pod.runtime_class not in self._overheads:
            self.missing_classes.add(pod.runtime_class)
        try:
            return admit(pod, limit_ranges, self._overheads, release=release)
        except InputError as error:
            raise error.locate(
                source=workload.source, document=workload.document, line=workload.line
            ) from None


def _counts(kinds: Counter[str]) -> str:
    return ", ".join(f"{kind} ({count})" for kind, count in sorted(kinds.items()))


def _some(names: Iterable[str]) -> str:
    first, *rest = [", ".join(sorted(names)[:_SHOWN]), *sorted(names)[_SHOWN:]]
    return f"{first} and {len(rest)} more" if rest else first
