"""Parse workloads: pods, and the controllers that have a pod template."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from attrs import evolve, field, frozen

from memqos.base.quantity import MAX_INT32
from memqos.errors import InputError, UnrenderedError
from memqos.formats import fields
from memqos.formats.documents import Document
from memqos.manifests.documents.kinds import is_supported
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.documents.objects import APIObject, iterate_containers
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.pods.counts import UNKNOWN_COUNT, DefaultCount, surges_up_to
from memqos.manifests.pods.owners import STATIC_ANNOTATIONS, controller_of
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.spec import name_of, namespace_of, parse_pod, shared
from memqos.manifests.pods.taints import Toleration, parse_tolerations
from memqos.manifests.runtimes.launches import OPTION_FIELDS


MEMORY_REQUEST = "resources.requests.memory"
#: Set by kustomize with ``buildMetadata: [originAnnotations]``.
_ORIGIN_ANNOTATION = "config.kubernetes.io/origin"
_IGNORE_ANNOTATION = "memqos/ignore"
_MAX_REPLICAS = 100_000
#: All workloads share this to save memory. A MappingProxyType could not be pickled.
_EMPTY: Mapping[Any, Any] = {}


@frozen(kw_only=True)
class Workload:
    """A pod or a controller's pod template, with its position in the manifests.

    Attributes:
        pod: The pod.
        replicas: The number of pods that the manifest requests; 1 for a DaemonSet. It can be
            `UNKNOWN_COUNT` or a `DefaultCount`.
        surges_up_to: The most replicas with which its updates need an extra pod.
        source: The name of the file, or ``-`` for standard input.
        document: The 1-based position of the document in the file.
        line: The 1-based line on which the object starts.
        has_namespace: Whether the object states its namespace. If not, `pod` is in ``default``.
            If memqos rendered the object from a chart, ``default`` does not count.
        is_exported: Whether the object has a UID, and so comes from a cluster.
        priority_class: The pod's ``priorityClassName``, by which a quota can select it.
        has_deadline: Whether the pod has ``activeDeadlineSeconds``, for the same purpose.
        distant_limit_ranges: The LimitRanges that were not applied because a deployer may put
            them in another namespace, by name.
        tolerations: Those of a DaemonSet. They are not read for other kinds.
        owner: The ``Kind/namespace/name`` of the object's controller, or None.
        lines: The lines of ``resources`` and `MEMORY_REQUEST` by container name and field, if
            recorded. The pod-level request has an empty name. The size of a runtime or a volume
            is listed by its text instead of a field.
        origin: The file that Helm or kustomize rendered the object from, or None.
        error: Why the API server rejects the object, or None. If set, `pod` has no containers,
            and `line` is the line of the invalid field.
        other_errors: The invalid requests and limits that neither `error` nor `amounts` has.
        unknown_fields: The unknown fields that were probably meant to set requests or limits.
        container_names: The name of each container by JSON path, if the object was rendered, or
            any field is invalid or unknown.
        amounts: The requests and limits as they are written.
        rendered_resources: If there is an `origin`, the unparsed ``resources`` of each container,
            by its name.
        config_map_users: Until `ConfigMaps` has read them, the options and variables of each
            container that refers to a ConfigMap, by its name.
    """

    pod: Pod
    replicas: int
    source: str
    document: int
    line: int
    surges_up_to: int = 0
    has_namespace: bool = True
    is_exported: bool = False
    tolerations: tuple[Toleration, ...] = ()
    priority_class: str | None = None
    has_deadline: bool = False
    distant_limit_ranges: tuple[str, ...] = ()
    owner: str | None = None
    lines: Mapping[tuple[str, str], int] = _EMPTY
    origin: str | None = None
    error: InputError | None = None
    other_errors: tuple[InputError, ...] = ()
    unknown_fields: tuple[InputError, ...] = ()
    container_names: Mapping[str, str] = _EMPTY
    amounts: tuple[ResourcesBlock, ...] = field(default=(), eq=False)
    rendered_resources: Mapping[str, object] = field(default=_EMPTY, eq=False)
    config_map_users: Mapping[str, Mapping[str, Any]] = field(default=_EMPTY, repr=False)

    @property
    def is_stored(self) -> bool:
        """Whether it is a pod that was created in a cluster, which its UID shows."""
        return self.pod.kind == "Pod" and self.pod.uid is not None

    def locate(self, error: InputError) -> InputError:
        """Return an error with the position of the workload."""
        return error.locate(source=self.source, document=self.document, line=self.line)

    def container_at(self, path: str | None) -> str | None:
        """Return the name of the container that an error with this JSON path is about, if any."""
        if path is None:  # Admission reports no path.
            return self.pod.containers[0].name if len(self.pod.containers) == 1 else None
        names = (name for prefix, name in self.container_names.items() if path.startswith(prefix))
        return next(filter(is_object_name, names), None)


def accepting_annotation(code: str) -> str:
    """Return the line of YAML that accepts a workload's findings with the given code."""
    return f'{_IGNORE_ANNOTATION}: "{code}: REASON"'


def ignore_annotations(*owners: object) -> str | None:
    """Join the annotations with which an object and its pod template accept findings."""
    texts = (
        fields.text_at(item, "metadata", "annotations", _IGNORE_ANNOTATION) for item in owners
    )
    return "\n".join(dict.fromkeys(filter(None, texts))) or None


def replicate(workloads: Sequence[Workload]) -> list[Pod]:
    """Return one pod per replica. Additional replicas are named ``NAME#2``, ``NAME#3`` and so on.

    Args:
        workloads: The workloads that `admit` returns.

    Returns:
        The pods, in the order of their workloads.

    Raises:
        InputError: There are far more replicas than a node can run.
    """
    if sum(workload.replicas for workload in workloads if workload.replicas > 1) > _MAX_REPLICAS:
        raise InputError(
            f"the replicas add up to more than {_MAX_REPLICAS} pods", source=workloads[0].source
        )
    return [
        workload.pod if number == 1 else evolve(workload.pod, name=f"{workload.pod.name}#{number}")
        for workload in workloads
        for number in range(1, workload.replicas + 1)
    ]


def parse_workload(item: APIObject, source: str, document: Document, *, lines: bool) -> Workload:
    """Parse a pod or a controller.

    Args:
        item: The object.
        source: The name of its file.
        document: The document that contains it.
        lines: Record the line of each container's resources.

    Raises:
        InputError: The object is not rendered, or its name is invalid. For other invalid fields,
            see `Workload.error`.
    """
    workload = _parse_valid_or_invalid(item, source, document, lines=lines)
    if workload.origin is None:
        return workload
    resources = {
        str(container.get("name")): container.get("resources")
        for _, container in iterate_containers(item.body)
    }
    return evolve(workload, rendered_resources=resources)


def _parse_valid_or_invalid(
    item: APIObject, source: str, document: Document, *, lines: bool
) -> Workload:
    try:
        return _parse_valid(item, source, document, lines=lines)
    except InputError as error:
        # Raise instead of reporting an invalid workload in three cases. An object may be valid
        # once it is rendered or decrypted. One with a UID was accepted by the API server, so
        # memqos must have misread it. One without metadata has no name to report.
        if isinstance(error, UnrenderedError) or item.metadata.get("uid") or not item.metadata:
            raise
        path = item.path
        pod = Pod(
            kind=item.kind,
            namespace=namespace_of(item.metadata, path),
            name=name_of(item.metadata, path),
        )
        return Workload(
            pod=pod,
            replicas=1,
            source=source,
            document=document.number,
            line=document.locate(error.path or path) or document.line,
            origin=origin_of(item, document),
            error=error,
        )


def identify(item: APIObject) -> Pod | None:
    """Return the name and the ignore annotation of any object. None if it has no valid name."""
    try:
        return Pod(
            kind=item.kind if is_supported(item.kind, item.group) else item.qualified_kind,
            namespace=namespace_of(item.metadata, item.path),
            name=name_of(item.metadata, item.path),
            ignore=_annotation(item.body, item.path, _IGNORE_ANNOTATION),
        )
    except InputError:
        return None


def _parse_valid(item: APIObject, source: str, document: Document, *, lines: bool) -> Workload:
    kind, _, body, path = item
    ignores = [_annotation(body, path, _IGNORE_ANNOTATION)]
    if kind == "Pod":
        template, template_path = body, path
        pod = parse_pod(kind, body.get("metadata"), body.get("spec"), body.get("status"), path)
        replicas = 1
    else:
        spec, spec_path = _controller_spec(item)
        template, template_path = _nested(spec, spec_path, "template")
        pod = _parse_template(item, template, template_path)
        replicas = _replicas(kind, spec, spec_path)
        is_scaled_to_zero = spec.get("replicas") == 0 and item.metadata.get("uid") is not None
        if is_scaled_to_zero or _is_finished_job(item):
            pod = evolve(pod, active=False)
        ignores.append(_annotation(template, template_path, _IGNORE_ANNOTATION))
    if ignore := "\n".join(filter(None, ignores)):
        pod = evolve(pod, ignore=ignore)

    # This raises if the references are not a list, which `controller_of` would overlook.
    fields.items(item.metadata.get("ownerReferences"), f"{path}.metadata.ownerReferences")
    controller = controller_of(item.metadata)

    # Nobody edits a cluster dump, so exact lines are not worth a second parse.
    is_cluster_dump = document.is_large and "uid" in item.metadata
    line, resource_lines = None, _EMPTY
    if lines and not is_cluster_dump:
        line = document.locate(path)
        resource_lines = _lines(pod, template.get("spec"), f"{template_path}.spec", document)
    priority_class = fields.lookup(template, "spec", "priorityClassName")
    return Workload(
        pod=pod,
        replicas=replicas,
        source=source,
        document=document.number,
        line=line or document.line,
        surges_up_to=surges_up_to(item),
        has_namespace=bool(item.metadata.get("namespace")),
        is_exported=bool(item.metadata.get("uid")),
        tolerations=parse_tolerations(template.get("spec")) if kind == "DaemonSet" else (),
        priority_class=shared(priority_class) if isinstance(priority_class, str) else None,
        has_deadline=fields.lookup(template, "spec", "activeDeadlineSeconds") is not None,
        owner=controller.name and shared(f"{controller.kind}/{pod.namespace}/{controller.name}"),
        lines=resource_lines,
        origin=origin_of(item, document),
    )


def _nested(body: Mapping[str, object], path: str, *keys: str) -> tuple[Mapping[str, object], str]:
    for key in keys:
        path = f"{path}.{key}"
        body = fields.mapping(body.get(key), path)
    return body, path


def _controller_spec(item: APIObject) -> tuple[Mapping[str, object], str]:
    """Return the mapping that contains a controller's ``template``, and its JSON path."""
    is_part_of_custom_resource = not is_supported(item.kind, item.group)
    if item.kind == "PodTemplate" or is_part_of_custom_resource:
        return item.body, item.path
    if item.kind == "CronJob":
        return _nested(item.body, item.path, "spec", "jobTemplate", "spec")
    return _nested(item.body, item.path, "spec")


def _parse_template(item: APIObject, template: Mapping[str, object], path: str) -> Pod:
    """Parse a template as a pod with its own labels and annotations, and its controller's name."""
    own = template.get("metadata")
    annotations = fields.lookup(own, "annotations")
    if isinstance(annotations, dict):  # A controller creates no static pod.
        annotations = {key: annotations[key] for key in annotations.keys() - STATIC_ANNOTATIONS}
    labels = fields.lookup(own, "labels")
    metadata = {**item.metadata, "uid": None, "labels": labels, "annotations": annotations}
    try:
        return parse_pod(item.kind, metadata, template.get("spec"), path=path)
    except InputError as error:
        # The name and namespace came from the controller, so an error must point at its metadata.
        if error.path is not None and error.path.startswith(f"{path}.metadata"):
            error.path = item.path + error.path.removeprefix(path)
        raise


def _annotation(body: Mapping[str, object], path: str, name: str) -> str | None:
    annotations = fields.mapping(body.get("metadata"), f"{path}.metadata").get("annotations")
    if not isinstance(annotations, dict) or annotations.get(name) is None:
        return None
    return fields.string(annotations[name], fields.member(f"{path}.metadata.annotations", name))


def _lines(pod: Pod, spec: Any, path: str, document: Document) -> dict[tuple[str, str], int]:
    """Return `Workload.lines` for a pod and its PodSpec."""
    paths = {}
    if fields.lookup(spec, "resources", "requests"):
        paths["", MEMORY_REQUEST] = MEMORY_REQUEST
    for volume in pod.small_volumes:
        paths["", volume.text] = f"volumes[{volume.index_in_pod}].emptyDir.sizeLimit"
    runtime_sizes = {container.name: container.runtime_sizes for container in pod.containers}
    for key in ("initContainers", "containers", "ephemeralContainers"):
        for index, container in enumerate(spec.get(key) or ()):
            name = container["name"]
            for inner_path in ("resources", MEMORY_REQUEST):
                paths[name, inner_path] = f"{key}[{index}].{inner_path}"
            for size in runtime_sizes[name]:
                paths[name, size.text] = f"{key}[{index}].{option_path(container, size.text)}"
    return {
        part: document.locate(f"{path}.{inner_path}") or document.line
        for part, inner_path in paths.items()
    }


def option_path(container: Mapping[str, Any], text: str) -> str:
    """Return the path of a container's last variable or argument that has a text or name."""
    path = "env"
    for key in OPTION_FIELDS:
        items = container.get(key)
        for index, item in enumerate(items if isinstance(items, list) else ()):
            if isinstance(item, dict) and text in str(item.get("value")):
                path = f"{key}[{index}].value"
            elif text == fields.lookup(item, "name") or (isinstance(item, str) and text in item):
                path = f"{key}[{index}]"
    return path


def pop_origin(data: object) -> str | None:
    """Remove kustomize's origin annotation from an object, and return the file that it names."""
    annotations = fields.lookup(data, "metadata", "annotations")
    if not isinstance(annotations, dict):
        return None
    return _origin(str(annotations.pop(_ORIGIN_ANNOTATION, "")))


def origin_of(item: APIObject, document: Document) -> str | None:
    """Return the file that Helm or kustomize rendered an object from, or None."""
    # A manifest can forge the annotation, and memqos later opens the origin to find lines. If
    # memqos rendered the document, `template` is known to be one of the inputs, so it wins.
    return document.template or _origin(_annotation(item.body, item.path, _ORIGIN_ANNOTATION))


def _origin(annotation: str | None) -> str | None:
    """Return the source file named in kustomize's origin annotation.

    Return None if there is no annotation, or if the file is in a remote repository.
    """
    if not annotation:
        return None
    # The annotation has lines such as "path: base/web.yaml".
    origin = dict(re.findall(r"^(\w+): (.+)$", annotation, re.MULTILINE))
    return None if "repo" in origin else origin.get("path") or origin.get("configuredIn")


def _is_finished_job(item: APIObject) -> bool:
    if item.kind != "Job":
        return False
    status, path = _nested(item.body, item.path, "status")
    return any(
        isinstance(condition, dict)
        and condition.get("type") in ("Complete", "Failed")
        and condition.get("status") == "True"
        for condition in fields.items(status.get("conditions"), f"{path}.conditions")
    )


def _replicas(kind: str, spec: Mapping[str, object], path: str) -> int:
    """Return how many pods run at once. For a CronJob, `spec` is that of its Job."""

    def count(name: str, *, default: int) -> int:
        value = spec.get(name)
        if value is None:
            return default
        if value is UNKNOWN_COUNT:
            return UNKNOWN_COUNT
        if isinstance(value, DefaultCount):
            return value
        return fields.integer(value, f"{path}.{name}", low=0, high=MAX_INT32)

    if kind in ("DaemonSet", "PodTemplate"):
        return 1
    if kind in ("Job", "CronJob"):  # A Job starts no more pods than it has to complete.
        parallelism = count("parallelism", default=1)
        return min(parallelism, count("completions", default=parallelism))
    return count("replicas", default=1)
