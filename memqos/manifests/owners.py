"""Derive a workload's name from its pods."""

from __future__ import annotations

import re
from collections.abc import Mapping


# The alphabet of generated suffixes (apimachinery, util/rand). It has no vowels.
_RANDOM = "[bcdfghjklmnpqrstvwxz2456789]"
_TEMPLATE_HASH = rf"-{_RANDOM}{{6,10}}"
_SCHEDULED_MINUTE = r"-[0-9]{8}"
_OWNER_SUFFIXES = {"ReplicaSet": _TEMPLATE_HASH, "Job": _SCHEDULED_MINUTE}
_POD_SUFFIX = re.compile(rf"(?:(?:{_TEMPLATE_HASH}|{_SCHEDULED_MINUTE})?-{_RANDOM}{{5}}|-[0-9]+)$")


def owner_name(metadata: Mapping[str, object]) -> str | None:
    """Return the name of the workload that controls a pod, or None for a standalone pod.

    A ReplicaSet resolves to its Deployment, and a scheduled Job to its CronJob.
    """
    references = metadata.get("ownerReferences")
    for reference in references if isinstance(references, list) else ():
        if not isinstance(reference, dict) or not reference.get("controller"):
            continue
        kind, name = reference.get("kind"), reference.get("name")
        if not isinstance(kind, str) or not isinstance(name, str) or kind == "Node":
            continue
        labels = metadata.get("labels")
        template_hash = labels.get("pod-template-hash") if isinstance(labels, dict) else None
        if isinstance(template_hash, str):
            return name.removesuffix(f"-{template_hash}")
        return re.sub(rf"{_OWNER_SUFFIXES[kind]}$", "", name) if kind in _OWNER_SUFFIXES else name
    return None


def workload_name(pod: str, owner: str | None = None) -> str:
    """Return a ``namespace/name`` that is stable across a pod's replicas and replacements.

    Args:
        pod: The pod's ``namespace/name``.
        owner: The result of `owner_name`. Without it, the generated suffix or the StatefulSet
            ordinal is removed from the pod's name.

    Example:
        >>> workload_name("shop/web-5d8f7c9b6d-x2x7k"), workload_name("shop/db-0")
        ('shop/web', 'shop/db')
    """
    namespace, slash, name = pod.rpartition("/")
    return f"{namespace}{slash}{owner or _POD_SUFFIX.sub('', name)}"
