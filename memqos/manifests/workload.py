"""Pods and the workloads that make them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence

from attrs import Factory, evolve, frozen

from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import Document
from memqos.manifests.pod import Pod
from memqos.manifests.pod_spec import parse_pod


#: kustomize sets it with ``buildMetadata: [originAnnotations]``
_ORIGIN_ANNOTATION = "config.kubernetes.io/origin"
_IGNORE_ANNOTATION = "memqos/ignore"
_MAX_INT32 = 2**31 - 1
_MAX_PODS = 100_000


@frozen(kw_only=True)
class Workload:
    """A pod, or a workload's pod template.

    Attributes:
        pod: as the API server stores it.
        replicas: how many of it the manifest asks for; 1 for a DaemonSet, which has one a node.
        source: file name, ``-`` for standard input.
        document: 1-based number in the stream.
        line: 1-based line of the document.
        owner: ``Kind/namespace/name`` of the object that controls it, None without one.
        indirect_owner: the controller of `owner`, inferred from its generated name, or None.
        lines: the line of each container's resources, if the reader has `lines`.
        origin: the file that Helm or kustomize made it of, None if they do not say.
    """

    pod: Pod
    replicas: int
    source: str
    document: int
    line: int
    owner: str | None = None
    indirect_owner: str | None = None
    lines: Mapping[str, int] = Factory(dict)
    origin: str | None = None


def replicate(workloads: Sequence[Workload]) -> list[Pod]:
    """Return a pod for each replica; the second of a workload is called ``NAME#2``.

    Raises:
        InputError: they are more than any node can have.
    """
    if sum(workload.replicas for workload in workloads) > _MAX_PODS:
        raise InputError(
            f"the replicas are more than {_MAX_PODS} pods", source=workloads[0].source
        )
    return [
        workload.pod if number == 1 else evolve(workload.pod, name=f"{workload.pod.name}#{number}")
        for workload in workloads
        for number in range(1, workload.replicas + 1)
    ]


def _template(spec: Mapping[str, object], path: str) -> tuple[Mapping[str, object], str]:
    return fields.mapping(spec.get("template"), f"{path}.template"), f"{path}.template"


def _cron_template(spec: Mapping[str, object], path: str) -> tuple[Mapping[str, object], str]:
    job = fields.mapping(spec.get("jobTemplate"), f"{path}.jobTemplate")
    inner = fields.mapping(job.get("spec"), f"{path}.jobTemplate.spec")
    return _template(inner, f"{path}.jobTemplate.spec")


_TEMPLATES: Mapping[
    str, Callable[[Mapping[str, object], str], tuple[Mapping[str, object], str]]
] = {
    "Deployment": _template,
    "StatefulSet": _template,
    "DaemonSet": _template,
    "ReplicaSet": _template,
    "ReplicationController": _template,
    "Job": _template,
    "CronJob": _cron_template,
    "Rollout": _template,
    "DeploymentConfig": _template,
}


def owners_of_templates(
    body: object, path: str
) -> Iterator[tuple[str, object, Mapping[str, object]]]:
    """Find what has a pod template, at any depth: its JSON path, its name, and itself."""
    todo = [(path, body)]  # JSON can be nested deeper than Python calls functions
    while todo:
        path, body = todo.pop()
        inner: list[tuple[str, object]] = []
        if isinstance(body, list):
            inner = [(f"{path}[{index}]", item) for index, item in enumerate(body)]
        elif isinstance(body, dict):
            template = body.get("template")
            spec = template.get("spec") if isinstance(template, dict) else None
            if isinstance(spec, dict) and "containers" in spec:
                key = path.rpartition(".")[2]
                yield path, body.get("name") or body.get("groupName") or key, body
                continue
            inner = [(fields.member(path, str(key)), item) for key, item in body.items()]
        todo += reversed(inner)


def parse_workload(
    kind: str,
    body: Mapping[str, object],
    path: str,
    source: str,
    document: Document,
    *,
    lines: bool,
) -> Workload:
    """Read a pod, or the object that makes pods.

    Args:
        kind: of the object.
        body: the object.
        path: its JSON path in the document.
        source: the document's file.
        document: where it stands.
        lines: whether to say in which line each container has its resources.

    Raises:
        InputError: a field cannot be understood.
    """
    spec: Mapping[str, object] = {}
    spec_path = f"{path}.spec"
    if kind == "Pod":
        template, inner_path = body, path
        pod = parse_pod(kind, body.get("metadata"), body.get("spec"), body.get("status"), path)
    else:
        if kind in _TEMPLATES:
            spec = fields.mapping(body.get("spec"), spec_path)
        else:  # a PodTemplate, or a part of a custom resource
            spec, spec_path = body, path
        template, inner_path = _TEMPLATES.get(kind, _template)(spec, spec_path)
        # The metadata is the workload's, which has the name.
        meta = fields.mapping(body.get("metadata"), f"{path}.metadata")
        try:
            pod = parse_pod(kind, {**meta, "uid": None}, template.get("spec"), path=inner_path)
        except InputError as error:
            if error.path is not None and error.path.startswith(f"{inner_path}.metadata"):
                error.path = path + error.path.removeprefix(inner_path)
            raise
        is_idle = meta.get("uid") is not None and spec.get("replicas") == 0
        if is_idle or (kind == "Job" and _has_ended(body.get("status"), f"{path}.status")):
            pod = evolve(pod, active=False)
    # Those of the template are the pods' own, which an API server has.
    ignores = [_annotation(body, path, _IGNORE_ANNOTATION)]
    if template is not body:
        ignores.append(_annotation(template, inner_path, _IGNORE_ANNOTATION))
    if ignore := "\n".join(filter(None, ignores)):
        pod = evolve(pod, ignore=ignore)
    owner = _owner(body.get("metadata"), pod.namespace, f"{path}.metadata")
    return Workload(
        pod=pod,
        replicas=_replicas(kind, spec, spec_path),
        source=source,
        document=document.number,
        line=(document.locate(path) if lines else None) or document.line,
        owner=owner,
        indirect_owner=owner and _indirect_owner(owner, body.get("metadata"), f"{path}.metadata"),
        lines=_lines(template.get("spec"), f"{inner_path}.spec", document) if lines else {},
        origin=_origin(_annotation(body, path, _ORIGIN_ANNOTATION)) or document.template,
    )


def _annotation(body: Mapping[str, object], path: str, name: str) -> str | None:
    """Return the text of an annotation, None without one.

    Raises:
        InputError: it is no text.
    """
    path = f"{path}.metadata"
    annotations = fields.mapping(body.get("metadata"), path).get("annotations")
    value = annotations.get(name) if isinstance(annotations, dict) else None
    return (
        None if value is None else fields.string(value, fields.member(f"{path}.annotations", name))
    )


def _lines(spec: object, path: str, document: Document) -> dict[str, int]:
    """Return the line of each container's resources, else that of the container."""
    body = fields.mapping(spec, path)
    return {
        str(container.get("name")): document.locate(f"{path}.{name}[{index}].resources")
        or document.line
        for name in ("initContainers", "containers", "ephemeralContainers")
        for index, container in enumerate(fields.items(body.get(name), f"{path}.{name}"))
        if isinstance(container, dict)
    }


def _origin(text: str | None) -> str | None:
    """Read kustomize's annotation: the file, None for one of another repository."""
    found = dict(re.findall(r"^(\w+): (.+)$", text, re.MULTILINE)) if text else {}
    return None if "repo" in found else found.get("path") or found.get("configuredIn")


def _has_ended(status: object, path: str) -> bool:
    """Tell whether a Job makes no more pods."""
    body = fields.mapping(status, path)
    return any(
        isinstance(condition, dict)
        and condition.get("type") in ("Complete", "Failed")
        and condition.get("status") == "True"
        for condition in fields.items(body.get("conditions"), f"{path}.conditions")
    )


def _owner(metadata: object, namespace: str, path: str) -> str | None:
    meta = fields.mapping(metadata, path)
    for item in fields.items(meta.get("ownerReferences"), f"{path}.ownerReferences"):
        if isinstance(item, dict) and item.get("controller") is True:
            return f"{item.get('kind')}/{namespace}/{item.get('name')}"
    return None


def _indirect_owner(owner: str, metadata: object, path: str) -> str | None:
    """Infer the Deployment, Rollout or CronJob that generated the name of a pod's owner."""
    kind, _, name = owner.partition("/")
    stem, _, suffix = name.rpartition("-")
    if kind == "Job" and re.fullmatch(r"[0-9]{8}", suffix):  # the scheduled time, in minutes
        return f"CronJob/{stem}"
    if kind == "ReplicaSet":
        labels = fields.mapping(fields.mapping(metadata, path).get("labels"), f"{path}.labels")
        if labels.get("pod-template-hash") == suffix:
            return f"Deployment/{stem}"
        if labels.get("rollouts-pod-template-hash") == suffix:
            return f"Rollout/{stem}"
    return None


def _replicas(kind: str, spec: Mapping[str, object], path: str) -> int:
    name = {"Job": "parallelism"}.get(kind, "replicas")
    value = spec.get(name)
    if value is None or kind in ("DaemonSet", "CronJob", "PodTemplate"):
        return 1
    return fields.integer(value, f"{path}.{name}", low=0, high=_MAX_INT32)
