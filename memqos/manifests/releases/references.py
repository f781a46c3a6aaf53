"""Find the objects of Flux that a HelmRelease depends on."""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict

from memqos.formats.fields import lookup
from memqos.manifests.releases.model import Declaration, OutOfScopeError, text_at


# The name of a ConfigMap that Kustomize has generated, as in "web-values-7c2f9m4hd5".
_GENERATED_NAME = re.compile(r"(?P<name>.+)-[2456789bcdfghkmt]{10}")


class References:
    """The objects that a HelmRelease can name, and the Flux Kustomizations that can deploy it."""

    def __init__(self) -> None:
        self._by_kind_and_name: dict[tuple[str, str], list[Declaration]] = defaultdict(list)
        self._generated: set[tuple[str, str]] = set()  # each source, and a name without its hash
        self._deployers_by_path: dict[str, list[Declaration]] = defaultdict(list)

    def add(self, item: Declaration) -> None:
        """Add a source, a ConfigMap or a Flux Kustomization."""
        self._by_kind_and_name[item.kind, item.name].append(item)
        if item.kind == "ConfigMap" and (match := _GENERATED_NAME.fullmatch(item.name)):
            self._generated.add((item.source, match["name"]))
        if item.kind == "Kustomization":
            path = posixpath.normpath(text_at(item.body, "spec", "path").lstrip("/"))
            self._deployers_by_path[path].append(item)

    def deployers_of(self, item: Declaration) -> list[Declaration]:
        """Return the Flux Kustomizations for the innermost folder around an object's source."""
        parts = item.source.split("/")
        for end in range(len(parts), 0, -1):
            # The root of the repository can be below the working directory.
            for start in range(end):
                if deployers := self._deployers_by_path.get("/".join(parts[start:end])):
                    return deployers
        return self._deployers_by_path.get(".", [])

    def has_renamed(self, config_map: str, referrer: Declaration) -> bool:
        """Return whether the referrer's kustomization has added a hash to a ConfigMap's name."""
        return (referrer.source, config_map) in self._generated

    def find(self, reference: object, referrer: Declaration) -> Declaration | None:
        """Return the object for a kind, name and namespace, or None if there is none.

        Raises:
            OutOfScopeError: Several objects differ, and are equally likely to be meant.
        """
        kind, name = text_at(reference, "kind"), text_at(reference, "name")
        namespace = text_at(reference, "namespace") or referrer.namespace
        # A Flux Kustomization can supply the namespace of either object.
        candidates = [
            item
            for item in self._by_kind_and_name.get((kind, name), ())
            if item.namespace == namespace or not (item.namespace and namespace)
        ]

        # Each cluster of a repository can have its own object of this name.
        def closeness(item: Declaration) -> tuple[bool, int]:
            return item.source == referrer.source, _shared_depth(item.source, referrer.source)

        best = max(map(closeness, candidates), default=None)
        closest = [item for item in candidates if closeness(item) == best]
        if any(_content(item) != _content(closest[0]) for item in closest):
            raise OutOfScopeError(f"the repository has several {kind} objects of the same name")
        return closest[0] if closest else None


def _shared_depth(path: str, other: str) -> int:
    return len(posixpath.commonprefix([path.split("/"), other.split("/")]))


def _content(item: Declaration) -> list[object]:
    """Return the fields that decide what an object contributes to a release."""
    fields = (lookup(item.body, "spec", key) for key in ("url", "ref", "chart", "version"))
    return [item.body.get("data"), *fields]
