"""Decide which workload a pod belongs to."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from memqos.formats import fields
from memqos.manifests.documents.names import is_object_name


MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
_SOURCE_ANNOTATION = "kubernetes.io/config.source"
TALOS_ANNOTATION = "talos.dev/config-version"
#: The annotations that mark a static pod.
STATIC_ANNOTATIONS = (MIRROR_ANNOTATION, _SOURCE_ANNOTATION, TALOS_ANNOTATION)
#: The `Owner.kind` of a static pod. No owner reference can have it.
STATIC_POD = "static-pod"
# The alphabet of generated suffixes (apimachinery, util/rand). It has no vowels.
_RANDOM = "[bcdfghjklmnpqrstvwxz2456789]"
# The end of web-5d8f7c9b6d. A hash never has a 2, so scan-29456789 is from a CronJob.
_TEMPLATE_HASH = rf"-(?!2[0-9]{{7}}\b){_RANDOM}{{6,10}}"
# A CronJob appends the minutes since 1970, as in scan-29123456. scan-20261229 has a date instead.
_SCHEDULED_MINUTE = r"-(?!20)[0-9]{8}"
# What follows "web" in web-5d8f7c9b6d-x2x7k, web-29345678-x2x7k, web-x2x7k and web-0.
_POD_SUFFIX = re.compile(rf"(?:(?:{_TEMPLATE_HASH}|{_SCHEDULED_MINUTE})?-{_RANDOM}{{5}}|-[0-9]+)$")
# The same suffixes, by the kind of workload whose pods have them.
_POD_SUFFIX_BY_KIND = {
    "Deployment": rf"{_TEMPLATE_HASH}-{_RANDOM}{{5}}",
    "Rollout": rf"{_TEMPLATE_HASH}-{_RANDOM}{{5}}",
    "CronJob": rf"{_SCHEDULED_MINUTE}-{_RANDOM}{{5}}",
    "ReplicaSet": rf"-{_RANDOM}{{5}}",
    "DaemonSet": rf"-{_RANDOM}{{5}}",
    "Job": rf"-{_RANDOM}{{5}}",
    "StatefulSet": "-[0-9]+",
}
#: The workloads that make all of their pods from one template. The pods of an operator or a
#: workflow can be unrelated, and each static pod has its own file.
REPLICATING_KINDS = frozenset(_POD_SUFFIX_BY_KIND)
_POD_SUFFIX_PATTERNS = {
    kind: re.compile(rf"{text}\Z") for kind, text in _POD_SUFFIX_BY_KIND.items()
}
#: The API server keeps this much of a generateName, and appends five random characters
#: (apiserver, storage/names). Only a StatefulSet names its pods itself.
MAX_NAME_PREFIX = 58
_KINDS_WITH_GENERATED_NAMES = sorted(REPLICATING_KINDS - {"StatefulSet"})
# What the cut can leave of a template's hash or a scheduled minute, such as "-5d8" or "-293".
_CUT_SUFFIX_BY_KIND = {
    "Deployment": rf"-{_RANDOM}{{0,10}}$",
    "Rollout": rf"-{_RANDOM}{{0,10}}$",
    "CronJob": "-[0-9]{0,8}$",
}


class Owner(NamedTuple):
    """The workload that defines a pod. Both fields are None for a standalone pod.

    A static pod has the kind `STATIC_POD` and its own full name.
    """

    kind: str | None = None
    name: str | None = None


def controller_of(metadata: Mapping[str, object]) -> Owner:
    """Return the controller in an object's owner references, such as a pod's ReplicaSet."""
    references = metadata.get("ownerReferences")
    for reference in references if isinstance(references, list) else ():
        if not isinstance(reference, dict) or reference.get("controller") is not True:
            continue
        kind, name = reference.get("kind"), reference.get("name")
        # The API server does not check the names in an owner reference.
        if (
            isinstance(kind, str)
            and isinstance(name, str)
            and kind.isalnum()
            and is_object_name(name)
        ):
            return Owner(kind, name)
    return Owner()


def is_static_pod(annotations: object) -> bool:
    """Return whether a pod's annotations are those of a static pod or of its mirror."""
    return isinstance(annotations, dict) and (
        MIRROR_ANNOTATION in annotations or annotations.get(_SOURCE_ANNOTATION, "api") != "api"
    )


def owner_of(metadata: Mapping[str, object]) -> Owner:
    """Decide which workload a pod belongs to, and therefore where its spec is changed.

    The Deployment, Rollout or CronJob follows from the name of the pod's ReplicaSet or Job.
    """
    kind, name = controller_of(metadata)
    if name is None or kind == "Node":
        is_static = is_static_pod(metadata.get("annotations"))
        return Owner(STATIC_POD, str(metadata.get("name"))) if is_static else Owner()
    stem, _, suffix = name.rpartition("-")
    labels = metadata.get("labels")
    if kind == "Job" and re.search(f"{_SCHEDULED_MINUTE}$", name):
        return Owner("CronJob", stem)
    if kind == "ReplicaSet" and stem:
        if fields.lookup(labels, "rollouts-pod-template-hash") == suffix:
            return Owner("Rollout", stem)
        is_generated = re.search(f"{_TEMPLATE_HASH}$", name)
        if is_generated or fields.lookup(labels, "pod-template-hash") == suffix:
            return Owner("Deployment", stem)
    return Owner(kind, name)


def possible_owners(pod_name: str, kinds: Iterable[str] = _POD_SUFFIX_BY_KIND) -> Iterator[Owner]:
    """Yield the workloads of some `REPLICATING_KINDS` that could have generated a pod's name."""
    for kind in kinds:
        if match := _POD_SUFFIX_PATTERNS[kind].search(pod_name):
            yield Owner(kind, pod_name[: match.start()])


def owners_of_shortened_name(pod_name: str) -> Iterator[Owner]:
    """Yield the further workloads that fit a name if it was cut, in the form `as_in_pod_names`."""
    prefix = pod_name[:MAX_NAME_PREFIX]
    if prefix == pod_name or not re.fullmatch(f"{_RANDOM}{{5}}", pod_name[MAX_NAME_PREFIX:]):
        return
    for kind in _KINDS_WITH_GENERATED_NAMES:
        yield Owner(kind, prefix)
    for kind, suffix in _CUT_SUFFIX_BY_KIND.items():
        if match := re.search(suffix, prefix):
            yield Owner(kind, prefix[: match.start()])


def as_in_pod_names(owner: Owner) -> Owner:
    """Drop the end of a workload's name that is too long for the names of its pods."""
    if (
        owner.name
        and len(owner.name) > MAX_NAME_PREFIX
        and owner.kind in _KINDS_WITH_GENERATED_NAMES
    ):
        return Owner(owner.kind, owner.name[:MAX_NAME_PREFIX])
    return owner


def has_random_name(pod: str) -> bool:
    """Return whether a pod's name has a generated suffix, so that no later pod will have it."""
    return any(owner.kind != "StatefulSet" for owner in possible_owners(pod))


def workload_name(pod: str, owner: str | None = None) -> str:
    """Return a ``namespace/name`` that is stable across a pod's replicas and replacements.

    Args:
        pod: The pod's ``namespace/name``.
        owner: The name from `owner_of`. Without it, the generated suffix or the StatefulSet
            ordinal is removed from the pod's name.

    Example:
        >>> workload_name("shop/web-5d8f7c9b6d-x2x7k"), workload_name("shop/db-0")
        ('shop/web', 'shop/db')
    """
    namespace, slash, name = pod.rpartition("/")
    return f"{namespace}{slash}{owner or _POD_SUFFIX.sub('', name)}"
