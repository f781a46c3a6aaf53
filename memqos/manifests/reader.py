"""Collect the objects in manifests."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from enum import Enum, auto
from functools import cache
from typing import NamedTuple

from attrs import Factory, define, evolve, field, frozen

from memqos.base.arguments import require_optional
from memqos.base.wording import counted
from memqos.errors import FileKind, InputError
from memqos.formats import fields
from memqos.formats.api_fields import FieldValidation, has_known_field, has_type, unknown_fields
from memqos.formats.client_objects import ManifestInput
from memqos.formats.documents import Document
from memqos.manifests.admission import parse_limit_range, parse_overhead
from memqos.manifests.amounts import (
    MEMORY_KEY,
    ResourcesBlock,
    find_resources,
    resembles_resources,
)
from memqos.manifests.clients import as_documents
from memqos.manifests.custom_resources import split_templates
from memqos.manifests.definitions import Definitions, nearest_to
from memqos.manifests.kinds import creates_no_pods, is_supported, nearest_kind
from memqos.manifests.kustomization import iterate_containers
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts, parse_node
from memqos.manifests.object_amounts import has_unusual_amount, with_other_errors
from memqos.manifests.objects import APIObject, is_manifest, iterate_objects
from memqos.manifests.pod import LimitRangeItem, Resources, ignore_false_mirrors
from memqos.manifests.pod_spec import may_record_kill, namespace_of
from memqos.manifests.resolve import admit_valid
from memqos.manifests.workload import Workload, identify, origin_of, parse_workload
from memqos.reporting.findings import Note


_MAX_LISTED = 5
_OTHER_KINDS = ("LimitRange", "Node", "RuntimeClass")
_CONFIG_KINDS = {
    "InitConfiguration": FileKind.KUBELET_CONFIG,
    "JoinConfiguration": FileKind.KUBELET_CONFIG,
    "KubeletConfig": FileKind.KUBELET_CONFIG,
    "KubeletConfiguration": FileKind.KUBELET_CONFIG,
    "OOMConfig": FileKind.OOM_CONFIG,
}


@frozen(eq=False)
class Manifests:
    """Parsed manifests, to pass as the ``pods`` of a check. They compare by identity.

    Which pods run, how many, and with which defaults depends on the node and its version, so each
    check decides that again. `Plan.pods` lists the result.

    Attributes:
        nodes: The Node objects.
        notes: Assumptions and skipped input.
        written: The objects as they are written.
    """

    nodes: tuple[NodeFacts, ...]
    notes: tuple[str, ...]
    written: ManifestSet = field(repr=False)


def parse_manifests(manifests: ManifestInput, *, node_name: str | None = None) -> Manifests:
    """Parse pods, workloads and nodes once, for use in several checks.

    Source: ``SetDefaults_Pod``, and the LimitRanger and RuntimeClass admission plugins.

    Args:
        manifests: YAML or JSON text, one object, or several. An object is a mapping or a
            `ClientObject`.
        node_name: The name of a node. Pods that are bound to a different node are skipped.

    Returns:
        The ``pods`` argument of a check, with the Node objects and notes about skipped input.

    Raises:
        InputError: A document is invalid, or the API server would reject a pod's resources.
    """
    require_optional(node_name, str, "node_name")
    written = read_argument(manifests, "manifests")
    admitted = admit_valid(written, NodeFacts(name=node_name))
    pods = [workload.pod for workload in admitted.workloads]
    return Manifests(
        written=written if node_name is None else written.narrowed_to(pods),
        nodes=written.nodes,
        notes=tuple(note.message for note in admitted.report.notes),
    )


class Role(Enum):
    """What to read from a document.

    Attributes:
        OBJECTS: Its objects as they are, which may be those of a cluster.
        DESIRED_STATE: Its objects as a repository defines them: without their status, UID and
            owner references, and without Node objects.
        AMOUNTS: Only its requests and limits, as for Helm values or a patch.
    """

    OBJECTS = auto()
    DESIRED_STATE = auto()
    AMOUNTS = auto()


class Entry(NamedTuple):
    """A document, the name of its file or target, and what to read from it."""

    document: Document
    source: str
    role: Role = Role.OBJECTS


@frozen(kw_only=True)
class ReadOptions:
    """How to read manifests.

    Attributes:
        strict: Treat an unknown kind as an error.
        validate: How to handle unknown fields.
        lines: Record the line of each container's resources.
        keep_pods: Fill `ManifestSet.pod_objects`.
        has_sources: Whether files on disk are the output of a chart that the caller can locate.
            Otherwise, the adapters drop their ``# Source:`` comments.
    """

    strict: bool = False
    validate: FieldValidation = FieldValidation.WARN
    lines: bool = False
    keep_pods: bool = False
    has_sources: bool = False


DEFAULT_OPTIONS = ReadOptions()


def read_manifests(
    entries: Iterable[Entry],
    options: ReadOptions = DEFAULT_OPTIONS,
    *,
    source_files: Iterable[str] = (),
    on_error: Callable[[Entry, InputError], None] | None = None,
) -> ManifestSet:
    """Collect the objects in documents. Each document is released before the next is read.

    Args:
        entries: The documents.
        options: How to read them.
        source_files: If memqos rendered the documents, the files that they were rendered from.
        on_error: Receives the error of a document instead of the caller. Reading then continues.

    Raises:
        InputError: A document is not a Kubernetes object, or is not rendered. An invalid workload
            is not an error here; see `Workload.error`.
    """
    collector = _Collector(options, frozenset(source_files))
    for entry in entries:
        try:
            collector.add(entry)
        except InputError as error:
            document = entry.document
            line = document.locate(error.path or document.path) or document.line
            located = error.locate(source=entry.source, document=document.number, line=line)
            if on_error is None:
                raise located from None
            on_error(entry, located)
    return collector.result()


def read_argument(manifests: object, name: str) -> ManifestSet:
    """Read the `ManifestInput` argument called `name`. See `read_manifests`."""
    return read_manifests(Entry(document, name) for document in as_documents(manifests, name))


@define
class _Collector:
    """The state of one call of `read_manifests`. `ManifestSet` describes the attributes."""

    options: ReadOptions
    source_files: frozenset[str]
    definitions: Definitions = Factory(Definitions)
    nodes: list[NodeFacts] = Factory(list)
    limit_ranges: dict[str, dict[str, dict[str, tuple[LimitRangeItem, ...]]]] = Factory(dict)
    overheads: dict[str, dict[str, Resources]] = Factory(dict)
    amounts: list[ResourcesBlock] = Factory(list)
    pod_objects: dict[str, list[Mapping[str, object]]] = Factory(dict)
    node_addresses: set[str] = Factory(set)
    has_objects: bool = False
    custom_kinds: Counter[str] = Factory(Counter)
    unknown_kinds: Counter[str] = Factory(Counter)
    unknown_fields: list[Note] = Factory(list)
    unknown_field_count: int = 0
    config_files: dict[str, FileKind] = Factory(dict)
    running_pod_files: set[str] = Factory(set)

    def add(self, entry: Entry) -> None:
        """Add the content of one document."""
        document, source, role = entry
        if role is Role.AMOUNTS:
            self._add_only_amounts(document, source)
            return
        embeds_memory = any(map(MEMORY_KEY.search, document.strings))
        for item in iterate_objects(document.data, document.path):
            self.has_objects = True
            if role is Role.OBJECTS:
                self._add_object(item, source, document, embeds_memory)
            elif item.kind != "Node" or not is_supported(item.kind, item.group):
                if item.kind == "Pod" and item.metadata.get("uid"):
                    self.running_pod_files.add(source)
                self._add_object(item.desired_state(), source, document, embeds_memory)

    def result(self) -> ManifestSet:
        """Return what has been added."""
        workloads = self.definitions.workloads
        shared_items = cache(self._limit_range_items)
        for path, workload in workloads.items():  # In place, so that no pod is kept twice.
            if items := shared_items(workload.pod.namespace, workload.source):
                workloads[path] = evolve(workload, pod=evolve(workload.pod, limit_ranges=items))
        pods = ignore_false_mirrors([workload.pod for workload in workloads.values()])
        notes = list(self.unknown_fields)
        if (unlisted := self.unknown_field_count - _MAX_LISTED) > 0:
            noun = "more unknown field"
            notes.append(Note(f"ignored {counted(unlisted, noun)}", skipped=(unlisted, noun)))
        return ManifestSet(
            definitions={
                path: workload if pod is workload.pod else evolve(workload, pod=pod)
                for (path, workload), pod in zip(workloads.items(), pods)
            },
            nodes=tuple(self.nodes),
            limit_range_names={
                namespace: [name for name, by_file in by_name.items() if any(by_file.values())]
                for namespace, by_name in self.limit_ranges.items()
            },
            overheads=self.overheads,
            amounts=tuple(self.amounts),
            pod_objects=self.pod_objects,
            has_objects=self.has_objects,
            superseded=tuple(self.definitions.superseded),
            custom_kinds=self.custom_kinds,
            unknown_kinds=self.unknown_kinds,
            unknown_fields=tuple(notes),
            config_files=self.config_files,
            running_pod_files=frozenset(self.running_pod_files),
            validate=self.options.validate,
            source_files=self.source_files,
        )

    def _limit_range_items(self, namespace: str, source: str) -> tuple[LimitRangeItem, ...]:
        """Return the `Pod.limit_ranges` of a namespace's pods in one file."""
        items: list[LimitRangeItem] = []
        are_alternatives = self.definitions.are_alternatives
        for by_file in self.limit_ranges.get(namespace, {}).values():
            if files := [file for file in by_file if not are_alternatives(file, source)]:
                items += nearest_to(source, {file: by_file[file] for file in files})
        return tuple(items)

    def _add_only_amounts(self, document: Document, source: str) -> None:
        try:
            items = list(iterate_objects(document.data)) if is_manifest(document.data) else []
        except InputError:
            items = []
        if not items:
            self.amounts += find_resources(document.data, document.locate, source)
        for item in items:
            with suppress(InputError):  # The tool that uses the file judges its metadata.
                self._add_amounts(self._find_amounts(item, source, document), item, document)

    def _add_object(
        self, item: APIObject, source: str, document: Document, embeds_memory: bool
    ) -> None:
        if templates := split_templates(item):
            self.custom_kinds[item.qualified_kind] += 1
            self._add_templates(item, templates, source, document)
            return
        if not is_supported(item.kind, item.group) or _is_rollout_reference(item):
            self._skip_object(item, source)
            self._add_amounts(self._find_amounts(item, source, document), item, document)
            return
        unknown = self._check_fields(item, source, document)
        if item.kind == "LimitRange":
            by_name = self.limit_ranges.setdefault(namespace_of(item.metadata, item.path), {})
            name = str(item.metadata.get("name") or f"#{len(by_name)}")
            items = parse_limit_range(item.body.get("spec"), f"{item.path}.spec")
            by_name.setdefault(name, {})[source] = items
            self._add_amounts(self._find_amounts(item, source, document), item, document)
        elif item.kind == "RuntimeClass":
            name = fields.string(item.metadata.get("name"), f"{item.path}.metadata.name")
            self.overheads.setdefault(name, {})[source] = parse_overhead(item.body, item.path)
        elif item.kind == "Node":
            self.nodes.append(parse_node(item.body, item.path))
        else:
            workload = parse_workload(item, source, document, lines=self.options.lines)
            if unknown or workload.error or workload.origin:
                names = {
                    item.path + path[1:]: str(body.get("name"))
                    for path, body in iterate_containers(item.body)
                }
                workload = evolve(workload, unknown_fields=unknown, container_names=names)
            if self._needs_search(item, workload, embeds_memory):
                workload = evolve(workload, amounts=self._find_amounts(item, source, document))
            workload = with_other_errors(workload, item, document)
            if self.options.keep_pods and workload.is_stored:
                self._keep_pod(item, workload)
            self.definitions.add(workload)

    def _keep_pod(self, item: APIObject, workload: Workload) -> None:
        """Keep a pod that may record a kill. Of the others, keep only their nodes' addresses."""
        objects = self.pod_objects.setdefault(workload.source, [])
        status = fields.mapping(item.body.get("status"), f"{item.path}.status")
        if may_record_kill(status):
            objects.append(item.body)
            return
        addresses = {key: status.get(key) for key in ("hostIP", "hostIPs")}
        reduced = {"spec": {"nodeName": workload.pod.node}, "status": addresses}
        if (key := repr(reduced)) not in self.node_addresses:
            self.node_addresses.add(key)
            objects.append(reduced)

    def _add_templates(
        self, item: APIObject, templates: Iterable[APIObject], source: str, document: Document
    ) -> None:
        stated = self._find_amounts(item, source, document)
        for template in templates:
            prefix = f"{template.path.removeprefix(f'{item.path}.')}.template."
            own = tuple(entry for entry in stated if entry.field.startswith(prefix))
            stated = tuple(entry for entry in stated if entry not in own)
            workload = parse_workload(template, source, document, lines=self.options.lines)
            self.definitions.add(evolve(workload, amounts=own))
        self._add_amounts(stated, item, document)

    def _needs_search(self, item: APIObject, workload: Workload, embeds_memory: bool) -> bool:
        """Return whether a workload can have a wrong amount. Searching every one is slow."""
        if "uid" in item.metadata and not workload.pod.is_at_admission:
            return False  # It is in a cluster, and no file states its amounts.
        if self.source_files or workload.error or workload.unknown_fields:
            return True
        return embeds_memory or not has_type(item.kind) or has_unusual_amount(workload.pod)

    def _find_amounts(
        self, item: APIObject, source: str, document: Document
    ) -> tuple[ResourcesBlock, ...]:
        if self.source_files and item.kind in ("ConfigMap", "Secret"):
            return ()  # It repeats the files that it was generated from.
        body = {**item.body, "status": None}  # The status repeats the spec.
        return tuple(
            find_resources(body, lambda path: document.locate(item.path + path[1:]), source)
        )

    def _add_amounts(
        self, stated: Iterable[ResourcesBlock], item: APIObject, document: Document
    ) -> None:
        self.amounts += (
            evolve(
                entry,
                owner=identify(item),
                origin=origin_of(item, document),
                is_workload=is_supported(item.kind, item.group),
                is_rendered=bool(self.source_files),
            )
            for entry in stated
        )

    def _check_fields(
        self, item: APIObject, source: str, document: Document
    ) -> tuple[InputError, ...]:
        """Return a workload's unknown fields that concern resources, and note all others."""
        if not has_type(item.kind):
            return ()
        if not has_known_field(item.kind, item.body):
            raise InputError(f"the object has no {item.kind} fields", path=item.path)
        if self.options.validate is FieldValidation.IGNORE:
            return ()
        about_resources = []
        for error in unknown_fields(item.kind, item.body, item.path):
            if self.options.validate is FieldValidation.STRICT:
                raise error
            path = error.path or item.path
            if item.kind not in _OTHER_KINDS and _is_about_resources(path):
                about_resources.append(error.locate(line=document.locate(path)))
                continue
            self.unknown_field_count += 1
            if self.unknown_field_count <= _MAX_LISTED:
                line = document.locate(path)
                self.unknown_fields.append(
                    Note(str(error.locate(source=source, line=line)), cause="unknown field")
                )
        return tuple(about_resources)

    def _skip_object(self, item: APIObject, source: str) -> None:
        """Record that an object was skipped because its kind is not supported.

        Raise InputError if the kind looks misspelled, or if the object is an API server error.
        With `strict`, any unknown kind is an error.
        """
        if kind := _config_kind(item):
            self.config_files[source] = kind
        if creates_no_pods(item.kind, item.group):
            return
        if item.kind == "Status" and "message" in item.body:
            message = str(item.body["message"])[:80]
            raise InputError(f"the input is an API server error: {message!r}", path=item.path)
        path = f"{item.path}.kind"
        suggestion = nearest_kind(item.kind, item.group)
        if suggestion and item.kind != "Template":  # OpenShift has this kind in v1.
            problem = f"no kind {item.kind!r} in the {item.group or 'core'} API group"
            raise InputError(f"{problem}; did you mean {suggestion}?", path=path)
        if self.options.strict:
            raise InputError(f"unknown kind {item.qualified_kind}", path=path)
        self.unknown_kinds[item.qualified_kind] += 1


def _config_kind(item: APIObject) -> FileKind | None:
    data = item.body.get("data") if item.kind == "ConfigMap" else None
    is_kubeadm = isinstance(data, Mapping) and "KubeletConfiguration" in str(data.get("kubelet"))
    if is_kubeadm or (item.kind, item.group) == ("NodeConfig", "node.eks.aws"):
        return FileKind.KUBELET_CONFIG
    return _CONFIG_KINDS.get(item.kind)


def _is_rollout_reference(item: APIObject) -> bool:
    """Return whether an object is an Argo Rollout that uses the template of a Deployment."""
    spec = item.body.get("spec")
    return item.kind == "Rollout" and isinstance(spec, dict) and "template" not in spec


def _is_about_resources(path: str) -> bool:
    return path.rpartition(".")[0].endswith(".resources") or resembles_resources(path)
