"""Collect the objects in manifests, and resolve them to the pods that would run."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import takewhile
from operator import eq
from typing import TypeVar

from attrs import Factory, define, evolve, frozen

from memqos._util import counted, format_names, nearest
from memqos.errors import FileKind, InputError, require_optional
from memqos.findings import Finding, Location, Note, Report, Rule
from memqos.formats import fields
from memqos.formats.api_fields import FieldValidation, has_known_field, has_type, unknown_fields
from memqos.formats.documents import Document
from memqos.manifests.admission import (
    LimitRangeItem,
    admit,
    default_requests,
    parse_limit_range,
    parse_overhead,
)
from memqos.manifests.amounts import MEMORY_KEY, StatedResources, find_resources
from memqos.manifests.clients import ManifestInput, as_documents
from memqos.manifests.custom_resources import split_templates
from memqos.manifests.kinds import creates_no_pods, is_supported, nearest_kind
from memqos.manifests.kustomization import iterate_containers
from memqos.manifests.node import NodeFacts, parse_node
from memqos.manifests.objects import APIObject, is_manifest, iterate_objects
from memqos.manifests.pod import NO_RESOURCES, Container, Pod, Resources, ignore_false_mirrors
from memqos.manifests.pod_spec import NULL_AMOUNT_HINT, namespace_of
from memqos.manifests.rules import INVALID_WORKLOAD, UNKNOWN_RESOURCES_FIELD
from memqos.manifests.workload import (
    Workload,
    accepting_annotation,
    identify,
    origin_of,
    parse_workload,
)
from memqos.quantity import NANO
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import DEFAULT_KUBELET


#: A node about which nothing is known.
ANY_NODE = NodeFacts()
_T = TypeVar("_T")
_MAX_LISTED = 5
_LARGEST_PAGE_NANOS = (1 << 20) * NANO
# A terminal truncates long messages, so a long list is split into several notes.
_KINDS_PER_NOTE = 20
_OTHER_KINDS = ("LimitRange", "Node", "RuntimeClass")
_CONFIG_KINDS = {
    "InitConfiguration": FileKind.KUBELET_CONFIG,
    "JoinConfiguration": FileKind.KUBELET_CONFIG,
    "KubeletConfig": FileKind.KUBELET_CONFIG,
    "KubeletConfiguration": FileKind.KUBELET_CONFIG,
    "OOMConfig": FileKind.OOM_CONFIG,
}
_RESOURCE_FIELDS = ("resources", "requests", "limits")
# A workload can stand for objects of a lower rank. Every other kind has the highest rank.
_OWNER_RANKS = {"Pod": 0, "Job": 1, "ReplicaSet": 1, "ReplicationController": 1}
_HIGHEST_RANK = 2


@frozen
class Manifests:
    """The pods and nodes in a set of manifests.

    Attributes:
        pods: One pod per workload, as the API server would store it.
        nodes: The Node objects.
        notes: Assumptions and skipped input.
    """

    pods: tuple[Pod, ...]
    nodes: tuple[NodeFacts, ...]
    notes: tuple[str, ...]


def parse_manifests(manifests: ManifestInput, *, node_name: str | None = None) -> Manifests:
    """Parse pods, workloads and nodes, and apply the API server's defaults.

    Source: ``SetDefaults_Pod``, and the LimitRanger and RuntimeClass admission plugins.

    Args:
        manifests: YAML or JSON text, one object, or several. An object is a mapping or a
            `ClientObject`.
        node_name: The name of a node. Pods that are bound to a different node are skipped.

    Returns:
        One pod per workload, the Node objects, and notes about skipped input.

    Raises:
        InputError: A document is invalid, or the API server would reject a pod's resources.
    """
    require_optional(node_name, str, "node_name")
    reader = ManifestReader()
    reader.add_all(manifests, "manifests")
    pods = tuple([workload.pod for workload in reader.workloads(NodeFacts(name=node_name))])
    reader.require_valid()
    return Manifests(pods, tuple(reader.nodes), tuple(reader.notes()))


@define
class ManifestReader:
    """A collector of Kubernetes objects from any number of files.

    Call `add` for each document, and then call `workloads`.

    Attributes:
        replicas: Keep the replica count of each workload instead of setting it to 1.
        strict: Treat an unknown kind as an error.
        validate: How to handle unknown fields.
        lines: Record the line of each container's resources.
        desired_state: Treat the next documents as files of a repository instead of a cluster's
            objects: ignore their status, UID and owner references, and all Node objects.
        source_files: If memqos rendered the documents, the files that they were rendered from.
        amounts: The requests and limits outside of the workloads; see `Workload.amounts`.
        keep_pods: Fill `pod_objects`.
        pod_objects: The Pod objects that have a UID, with their complete status, by file.
        objects: The number of objects of any kind, not counting lists.
        nodes: The Node objects.
        unknown_kinds: The number of skipped objects, by qualified kind.
        config_files: The files in which a kubelet configuration or an OOMConfig was skipped.
        running_pod_files: The files in which `desired_state` ignored the UID of a pod.
        skipped_documents: The file of each skipped document that is not a Kubernetes object.
        skipped_files: The files in directories that are not manifests.
        kustomizations: The kustomization files in directories. They are not applied.
    """

    replicas: bool = False
    strict: bool = False
    validate: FieldValidation = FieldValidation.WARN
    lines: bool = False
    desired_state: bool = False
    source_files: set[str] = Factory(set)
    amounts: list[StatedResources] = Factory(list)
    keep_pods: bool = False
    pod_objects: dict[str, list[Mapping[str, object]]] = Factory(dict)
    objects: int = 0
    nodes: list[NodeFacts] = Factory(list)
    unknown_kinds: Counter[str] = Factory(Counter)
    config_files: dict[str, FileKind] = Factory(dict)
    running_pod_files: set[str] = Factory(set)
    skipped_documents: list[str] = Factory(list)
    skipped_files: list[str] = Factory(list)
    kustomizations: list[str] = Factory(list)
    _workloads: dict[str, Workload] = Factory(dict)
    _repeated: set[str] = Factory(set)
    # The repeated workloads below each directory, which is keyed by the parts of its path.
    _repeated_in: dict[tuple[str, ...], set[str]] = Factory(dict)
    # These are keyed by name and then by file. LimitRanges are grouped by namespace first.
    _limit_ranges: dict[str, dict[str, dict[str, tuple[LimitRangeItem, ...]]]] = Factory(dict)
    _overheads: dict[str, dict[str, Resources]] = Factory(dict)
    _name_counts: Counter[tuple[str, str | None]] = Factory(Counter)
    # The rest is kept for `notes`.
    _custom_kinds: Counter[str] = Factory(Counter)
    _rejections: dict[str, InputError] = Factory(dict)
    _unknown_field_count: int = 0
    _unknown_field_notes: list[str] = Factory(list)
    _superseded: list[str] = Factory(list)
    _left_out: dict[str, list[str]] = Factory(dict)
    _missing_runtime_classes: set[str] = Factory(set)
    _node: NodeFacts = ANY_NODE

    def add(self, document: Document, *, source: str) -> None:
        """Add the objects in one document of the file named `source`.

        Raises:
            InputError: The document is not a Kubernetes object, or is not rendered. An invalid
                workload is not an error here; see `report` and `require_valid`.
        """
        embeds_memory = any(map(MEMORY_KEY.search, document.strings))
        try:
            for item in iterate_objects(document.data):
                self.objects += 1
                self._add_object(item, source, document, embeds_memory)
        except InputError as error:
            line = document.locate(error.path or "$") or document.line
            raise error.locate(source=source, document=document.number, line=line) from None

    def add_amounts(self, document: Document, *, source: str) -> None:
        """Add only the requests and limits of a document, such as Helm values or a patch."""
        try:
            items = list(iterate_objects(document.data)) if is_manifest(document.data) else []
        except InputError:
            items = []
        if not items:
            self.amounts += find_resources(document.data, document.locate, source)
        for item in items:
            with suppress(InputError):  # The tool that uses the file judges its metadata.
                self._add_amounts(self._find_amounts(item, source, document), item, document)

    def add_all(self, manifests: object, name: str) -> None:
        """Add the `ManifestInput` argument called `name`."""
        for document in as_documents(manifests, name):
            self.add(document, source=name)

    def workloads(self, node: NodeFacts = ANY_NODE) -> Iterator[Workload]:
        """Yield each active workload, with the API server's defaults applied.

        If the manifests have both a controller and its pods, only the controller is yielded. For
        a named node, the pods are yielded instead, because only they record where they run.

        Args:
            node: The target node. The API server is assumed to run the same version as the kubelet
                on this node. Workloads that it rejects are left out; `report` lists them.
        """
        self._node = node
        self._check_mirrors()
        self._left_out.clear()
        self._rejections.clear()
        minor_version = node.minor_version or DEFAULT_KUBELET
        replaced_by_pods = set() if node.name is None else self._controllers_of_bound_pods()
        for workload in self._workloads.values():
            if workload.error is not None:
                continue
            if reason := self._skip_reason(workload, replaced_by_pods):
                self._left_out.setdefault(reason, []).append(workload.pod.path)
                continue
            try:
                pod = self._admit(workload, minor_version)
            except InputError as error:
                self._rejections[workload.pod.path] = error
                continue
            replicas = workload.replicas if self.replicas else 1
            if pod is workload.pod and replicas == workload.replicas:
                yield workload
            else:
                yield evolve(workload, pod=pod, replicas=replicas)

    @property
    def definitions(self) -> Mapping[str, Workload]:
        """Every workload as it is written, even if it is invalid or inactive, by `Pod.path`."""
        return self._workloads

    @property
    def has_content(self) -> bool:
        """Whether something is checked even without pods: an invalid workload or amounts."""
        has_invalid = self._rejections or any(item.error for item in self._workloads.values())
        return bool(has_invalid) or any(not item.is_workload for item in self.amounts)

    def label_definitions(self, paths: Collection[str], target: str) -> None:
        """Add the name of a target to the given paths, which other targets define too."""

        def labeled(item: Workload) -> Workload:
            definition = ":".join(filter(None, [target, item.pod.definition])) or item.source
            return evolve(item, pod=evolve(item.pod, definition=definition))

        items = [
            labeled(item) if path in paths else item for path, item in self._workloads.items()
        ]
        self._workloads = {item.pod.path: item for item in items}

    def require_valid(self) -> None:
        """Raise InputError if a workload is invalid, or if `workloads` left out a rejected one."""
        for path, item in self._workloads.items():
            error = item.error or self._rejections.get(path)
            if error is not None:
                raise error.locate(source=item.source, document=item.document, line=item.line)

    def running(self) -> tuple[Pod, ...]:
        """Return the pods that have a UID, which shows that they were created in a cluster."""
        self.require_valid()
        self._check_mirrors()
        pods = (workload.pod for workload in self._workloads.values())
        return tuple(default_requests(pod) for pod in pods if _is_stored(pod))

    def require_running(self, *sources: str) -> tuple[Pod, ...]:
        """Return the `running` pods, and refuse the named `sources` if they would go unused.

        Raises:
            InputError: The input has objects but no running pod, or one of `sources` has
                workloads but no running pod.
        """
        pods = self.running()
        workloads = self._workloads.values()
        ignored = {item.source for item in workloads}
        ignored -= {item.source for item in workloads if _is_stored(item.pod)}
        if unused := [name for name in sources if name in ignored or (self.objects and not pods)]:
            raise InputError(
                "no pods with a UID found; pass the output of 'kubectl get pods -A -o json'",
                source=", ".join(unused),
            )
        return pods

    @property
    def pod_nodes(self) -> set[str]:
        """The names of the nodes that active pods are bound to."""
        pods = (workload.pod for workload in self._workloads.values())
        return {pod.node for pod in pods if pod.active and pod.node is not None}

    @property
    def pod_node(self) -> str | None:
        """The node that all scheduled pods run on. None if there are several nodes or none."""
        names = self.pod_nodes
        return names.pop() if len(names) == 1 else None

    def report(self, *, has_pods: bool = True, may_be_empty: bool = False) -> Report:
        """Report invalid workloads, and what was assumed or left out.

        Call this after exhausting `workloads`.

        Args:
            has_pods: False if there are no pods to check, which makes the report inconclusive.
            may_be_empty: Whether to omit the note about manifests without workloads.
        """
        no_pods = Note("the manifests define no pods to check", MissingInput.MANIFESTS_WITH_PODS)
        if self.pod_nodes and self._node.name not in (None, *self.pod_nodes):
            message = f"the manifests define no pods on node {self._node.name}"
            no_pods = Note(message, MissingInput.NODE_NAME)
        return Report(
            findings=self._findings(),
            skipped=self.skipped_checks(),
            notes=self._input_notes(has_totals=True, may_be_empty=may_be_empty),
            unchecked=() if has_pods or self.has_content else (no_pods,),
        )

    def notes(self, *, has_totals: bool = True) -> Iterator[str]:
        """Describe assumptions and skipped input. Call this after exhausting `workloads`.

        Args:
            has_totals: Whether the caller adds up the pods as if they were on one node.
        """
        yield from (note.message for note in self._input_notes(has_totals=has_totals))
        for workload in self._workloads.values():  # In `report`, these are findings.
            for error in workload.unknown_fields:
                yield str(error.locate(source=workload.source))

    def _input_notes(self, *, has_totals: bool, may_be_empty: bool = False) -> Iterator[Note]:
        if not self._workloads and not may_be_empty:
            yield Note("no pods or workloads in the manifests")
        yield from map(Note, self._object_notes())
        yield from map(Note, self._file_notes())
        yield from (Note(text, is_essential=True) for text in self._left_out_notes())
        if has_totals and self._node.name is None and len(self.pod_nodes) > 1:
            yield Note(
                f"the pods run on {len(self.pod_nodes)} nodes, but the plan treats them as "
                "if they were all on the same node; select one node"
            )
        yield from map(Note, self._admission_notes())

    def skipped_checks(self) -> Iterator[SkippedCheck]:
        """Yield a `SkippedCheck` for each reason why `workloads` may have missed some pods.

        Examples are objects of an unknown kind and kustomizations that were not applied.
        """
        if self.kustomizations:
            yield SkippedCheck("kustomizations", MissingInput.RENDERED_MANIFESTS)
        running = (item for item in self._workloads.values() if item.pod.active and item.pod.node)
        if self._node.name is None and any(map(self._controller, running)):
            # A running pod can differ from its template, for example after a resize.
            yield SkippedCheck("running-pods", MissingInput.NODE_NAME)
        if self.unknown_kinds:
            yield SkippedCheck("unknown-kinds", MissingInput.GENERATED_PODS)

    def _check_mirrors(self) -> None:
        pods = ignore_false_mirrors([workload.pod for workload in self._workloads.values()])
        for (path, workload), pod in zip(self._workloads.items(), pods):
            if pod is not workload.pod:
                self._workloads[path] = evolve(workload, pod=pod)

    def _add_object(
        self, item: APIObject, source: str, document: Document, embeds_memory: bool
    ) -> None:
        if self.desired_state:
            if item.kind == "Node" and is_supported(item.kind, item.group):
                return
            if item.kind == "Pod" and item.metadata.get("uid"):
                self.running_pod_files.add(source)
            item = item.desired_state()
        if templates := split_templates(item):
            self._custom_kinds[item.qualified_kind] += 1
            self._add_templates(item, templates, source, document)
            return
        if not is_supported(item.kind, item.group) or _is_rollout_reference(item):
            self._skip_object(item, source)
            self._add_amounts(self._find_amounts(item, source, document), item, document)
            return
        unknown = self._check_fields(item, source, document)
        if item.kind == "LimitRange":
            by_name = self._limit_ranges.setdefault(namespace_of(item.metadata, item.path), {})
            name = str(item.metadata.get("name") or f"#{len(by_name)}")
            items = parse_limit_range(item.body.get("spec"), f"{item.path}.spec")
            by_name.setdefault(name, {})[source] = items
        elif item.kind == "RuntimeClass":
            name = fields.string(item.metadata.get("name"), f"{item.path}.metadata.name")
            self._overheads.setdefault(name, {})[source] = parse_overhead(item.body, item.path)
        elif item.kind == "Node":
            self.nodes.append(parse_node(item.body, item.path))
        else:
            workload = parse_workload(item, source, document, lines=self.lines)
            if unknown or workload.error:
                names = {
                    item.path + path[1:]: str(body.get("name"))
                    for path, body in iterate_containers(item.body)
                }
                workload = evolve(workload, unknown_fields=unknown, container_names=names)
            if self._needs_search(item, workload, embeds_memory):
                workload = evolve(workload, amounts=self._find_amounts(item, source, document))
            if self.keep_pods and _is_stored(workload.pod):
                self.pod_objects.setdefault(source, []).append(item.body)
            self._add_workload(workload)

    def _add_templates(
        self, item: APIObject, templates: Iterable[APIObject], source: str, document: Document
    ) -> None:
        stated = self._find_amounts(item, source, document)
        for template in templates:
            prefix = f"{template.path.removeprefix(f'{item.path}.')}.template."
            own = tuple(entry for entry in stated if entry.field.startswith(prefix))
            stated = tuple(entry for entry in stated if entry not in own)
            workload = parse_workload(template, source, document, lines=self.lines)
            self._add_workload(evolve(workload, amounts=own))
        self._add_amounts(stated, item, document)

    def _needs_search(self, item: APIObject, workload: Workload, embeds_memory: bool) -> bool:
        """Return whether a workload can have a wrong amount. Searching every one is slow."""
        if "uid" in item.metadata:  # It is in a cluster, and no file states its amounts.
            return False
        if self.source_files or workload.error or workload.unknown_fields:
            return True
        return embeds_memory or not has_type(item.kind) or _has_tiny_amount(workload.pod)

    def _find_amounts(
        self, item: APIObject, source: str, document: Document
    ) -> tuple[StatedResources, ...]:
        if self.source_files and item.kind in ("ConfigMap", "Secret"):
            return ()  # It repeats the files that it was generated from.
        body = {**item.body, "status": None}  # The status repeats the spec.
        return tuple(
            find_resources(body, lambda path: document.locate(item.path + path[1:]), source)
        )

    def _add_amounts(
        self, stated: Iterable[StatedResources], item: APIObject, document: Document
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

    def _add_workload(self, workload: Workload) -> None:
        pod = workload.pod
        if pod.name.endswith("*"):  # With generateName, each object is a different pod.
            self._name_counts[pod.path, None] += 1
            if (number := self._name_counts[pod.path, None]) > 1:
                workload = evolve(workload, pod=evolve(pod, name=f"{pod.name}#{number}"))
        elif pod.path in self._repeated:
            workload = self._label_definition(workload)
        elif earlier := self._workloads.get(pod.path):
            if pod.uid is not None and pod.uid == earlier.pod.uid:
                self._superseded.append(pod.path)
            elif workload != earlier:  # Otherwise, the same file was passed twice.
                self._repeated.add(pod.path)
                earlier = self._label_definition(self._workloads.pop(pod.path))
                self._workloads[earlier.pod.path] = earlier
                workload = self._label_definition(workload)
        self._workloads[workload.pod.path] = workload

    def _label_definition(self, workload: Workload) -> Workload:
        """Give one of several definitions of an object a unique path, which names its file."""
        parts = tuple(workload.source.split("/"))
        for depth in range(1, len(parts)):
            self._repeated_in.setdefault(parts[:depth], set()).add(workload.pod.path)
        file = workload.origin or ("stdin" if workload.source == "-" else workload.source)
        self._name_counts[workload.pod.path, file] += 1
        number = self._name_counts[workload.pod.path, file]
        definition = file if number == 1 else f"{file}#{number}"
        return evolve(workload, pod=evolve(workload.pod, definition=definition))

    def _check_fields(
        self, item: APIObject, source: str, document: Document
    ) -> tuple[InputError, ...]:
        """Return a workload's unknown fields that concern resources, and note all others."""
        if not has_type(item.kind):
            return ()
        if not has_known_field(item.kind, item.body):
            raise InputError(f"the object has no {item.kind} fields", path=item.path)
        if self.validate is FieldValidation.IGNORE:
            return ()
        about_resources = []
        for error in unknown_fields(item.kind, item.body, item.path):
            if self.validate is FieldValidation.STRICT:
                raise error
            path = error.path or item.path
            if item.kind not in _OTHER_KINDS and _is_about_resources(path):
                about_resources.append(error.locate(line=document.locate(path)))
                continue
            self._unknown_field_count += 1
            if self._unknown_field_count <= _MAX_LISTED:
                line = document.locate(path)
                self._unknown_field_notes.append(str(error.locate(source=source, line=line)))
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
        if self.strict:
            raise InputError(f"unknown kind {item.qualified_kind}", path=path)
        self.unknown_kinds[item.qualified_kind] += 1

    def _skip_reason(self, workload: Workload, replaced_by_pods: set[str]) -> str | None:
        pod = workload.pod
        if not pod.active:
            return "finished, scaled to zero, or Windows-only"
        if pod.node is not None and self._node.name not in (None, pod.node):
            return f"pods on other nodes, not on {self._node.name}"
        if pod.path in replaced_by_pods:
            return "controllers whose pods are in the manifests"
        controller = self._controller(workload)
        if controller is not None and controller.pod.path not in replaced_by_pods:
            return "owned by a controller in the manifests"
        return None

    def _controller(self, workload: Workload) -> Workload | None:
        """Return a workload's controller if it is also in the manifests, or None."""
        for path in (workload.owner, workload.indirect_owner):
            owner = self._workloads.get(path or "")
            # The rank rules out cycles, and pods that own other pods, as Spark drivers do.
            if owner is not None and _rank(owner) > _rank(workload):
                return owner
        return None

    def _controllers_of_bound_pods(self) -> set[str]:
        paths = set()
        for workload in self._workloads.values():
            controller = self._controller(workload) if workload.pod.node else None
            while controller is not None:
                paths.add(controller.pod.path)
                controller = self._controller(controller)
        return paths

    def _admit(self, workload: Workload, minor_version: int) -> Pod:
        pod = workload.pod
        if _is_stored(pod):
            return default_requests(pod, minor_version=minor_version)
        if pod.runtime_class is not None and pod.runtime_class not in self._overheads:
            self._missing_runtime_classes.add(pod.runtime_class)
        limit_ranges = self._limit_ranges.get(pod.namespace, {}).values()
        items: list[LimitRangeItem] = []
        for by_file in limit_ranges:
            files = [file for file in by_file if not self._are_alternatives(file, workload.source)]
            if files:
                items += _nearest({file: by_file[file] for file in files}, workload.source)
        overheads = {
            name: _nearest(by_file, workload.source) for name, by_file in self._overheads.items()
        }
        return admit(pod, items, overheads, minor_version=minor_version)

    def _findings(self) -> Iterator[Finding]:
        for path, workload in self._workloads.items():
            if error := workload.error or self._rejections.get(path):
                yield _finding(INVALID_WORKLOAD, workload, error)
            for error in workload.unknown_fields:
                yield _finding(UNKNOWN_RESOURCES_FIELD, workload, error)

    def _are_alternatives(self, first: str, second: str) -> bool:
        """Return whether two files are in sibling directories that define the same workload.

        Such directories are different environments, so they do not share LimitRanges.
        """
        depth = _shared_depth(first, second)
        one, other = (tuple(file.split("/")[:-1][: depth + 1]) for file in (first, second))
        if not len(one) == len(other) == depth + 1:
            return False
        return not self._repeated_in.get(one, set()).isdisjoint(self._repeated_in.get(other, ()))

    def _object_notes(self) -> Iterator[str]:
        for kinds in _format_counts(self._custom_kinds):
            yield f"used the pod templates of {kinds}; their operators may change the pods"
        for kinds in _format_counts(self.unknown_kinds):
            yield (
                f"skipped unknown kinds: {kinds}; if they create "
                "pods, pass the output of 'kubectl get pods -o yaml' or 'oc process'"
            )
        yield from self._unknown_field_notes
        if self._unknown_field_count > _MAX_LISTED:
            yield counted(self._unknown_field_count - _MAX_LISTED, "more unknown field")

    def _left_out_notes(self) -> Iterator[str]:
        reasons = {**self._left_out, "listed again later with the same UID": self._superseded}
        for reason, paths in reasons.items():
            if paths:
                yield f"skipped {counted(len(paths), 'object')}: {reason} ({format_names(paths)})"

    def _file_notes(self) -> Iterator[str]:
        if names := [
            name for name, kind in self.config_files.items() if kind is FileKind.KUBELET_CONFIG
        ]:
            files = format_names(names)
            yield f"ignored the kubelet configuration in {files}, which was passed as a manifest"
        if self.skipped_documents:
            documents = counted(len(self.skipped_documents), "document")
            files = format_names(set(self.skipped_documents))
            yield f"skipped {documents} without a Kubernetes object in {files}"
        if self.skipped_files:
            yield (
                f"skipped {counted(len(self.skipped_files), 'file')} without Kubernetes "
                f"manifests: {format_names(self.skipped_files)}"
            )
        if self.kustomizations:
            files = format_names(self.kustomizations)
            yield (
                f"kustomization not applied: {files}; pass the output of 'kustomize build' instead"
            )

    def _admission_notes(self) -> Iterator[str]:
        pods = [item.pod for item in self._workloads.values() if item.pod.uid is None]
        if paths := [pod.path for pod in pods if pod.has_null_amount]:
            yield f"{format_names(paths)}: {NULL_AMOUNT_HINT}"
        paths = [
            pod.path for pod in pods if pod.overhead != NO_RESOURCES and not pod.runtime_class
        ]
        if paths:
            yield (
                f"{format_names(paths)}: the API server rejects overhead without a "
                "RuntimeClass; assuming that the pod is static or that a webhook sets "
                "runtimeClassName"
            )
        if paths := [pod.path for pod in pods if pod.status_qos and pod.node is None]:
            yield (
                f"{format_names(paths)}: using status.qosClass, although the API server "
                "ignores this field when it creates a pod. To have memqos compute the QoS "
                "class, remove the status"
            )
        if self._missing_runtime_classes:
            names = format_names(self._missing_runtime_classes)
            yield (
                f"assuming no overhead for RuntimeClass {names}; add the RuntimeClass object to "
                "the manifests"
            )


def _config_kind(item: APIObject) -> FileKind | None:
    data = item.body.get("data") if item.kind == "ConfigMap" else None
    is_kubeadm = isinstance(data, Mapping) and "KubeletConfiguration" in str(data.get("kubelet"))
    if is_kubeadm or (item.kind, item.group) == ("NodeConfig", "node.eks.aws"):
        return FileKind.KUBELET_CONFIG
    return _CONFIG_KINDS.get(item.kind)


def _has_tiny_amount(pod: Pod) -> bool:
    owners: tuple[Pod | Container, ...] = (pod, *pod.containers)
    sides = (side for owner in owners for side in (owner.requests, owner.limits) if side)
    return any(side.memory and side.memory < _LARGEST_PAGE_NANOS for side in sides)


def _is_stored(pod: Pod) -> bool:
    return pod.kind == "Pod" and pod.uid is not None


def _nearest(by_file: Mapping[str, _T], source: str) -> _T:
    """Return the definition that is closest to a file. Among equally close ones, the last wins.

    With one directory per environment, this is the definition for the file's environment.
    """
    file = max(reversed(list(by_file)), key=lambda name: _shared_depth(name, source))
    return by_file[file]


def _shared_depth(first: str, second: str) -> int:
    return sum(takewhile(bool, map(eq, first.split("/"), second.split("/"))))


def _rank(workload: Workload) -> int:
    return _OWNER_RANKS.get(workload.pod.kind, _HIGHEST_RANK)


def _is_rollout_reference(item: APIObject) -> bool:
    """Return whether an object is an Argo Rollout that uses the template of a Deployment."""
    spec = item.body.get("spec")
    return item.kind == "Rollout" and isinstance(spec, dict) and "template" not in spec


def _is_about_resources(path: str) -> bool:
    parent, _, name = path.rpartition(".")
    return (
        parent.endswith(".resources") or nearest(name.lower(), _RESOURCE_FIELDS, 0.8) is not None
    )


def _finding(rule: Rule, workload: Workload, error: InputError) -> Finding:
    # In a list of objects, the object's position is of no use to the reader.
    field = re.sub(r"^\$(\.items)?(\[\d+\])?\.?", "", error.path or "")
    message = (
        f"{field}: {error.message}" if field else error.message[:1].upper() + error.message[1:]
    )
    finding = Finding(
        rule=rule,
        message=message if message.endswith("?") else f"{message}.",
        pod=workload.pod.path,
        container=workload.container_at(error.path),
        location=Location(workload.source, error.line or workload.line),
        evidence={"field": field} if field else {},
    )
    if rule is INVALID_WORKLOAD:  # Accepting the finding does not make the workload run.
        return finding
    return evolve(
        finding, advice=evolve(finding.advice, annotation=accepting_annotation(rule.code))
    )


def _format_counts(kinds: Counter[str]) -> Iterator[str]:
    entries = [f"{kind} ({count})" for kind, count in sorted(kinds.items())]
    for start in range(0, len(entries), _KINDS_PER_NOTE):
        yield ", ".join(entries[start : start + _KINDS_PER_NOTE])
