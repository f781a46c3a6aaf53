"""Find the objects of Flux that a HelmRelease or a Kustomization depends on."""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice, product

from attrs import evolve

from memqos.formats.fields import list_at, lookup, text_at
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.repository.releases.model import Declaration, OutOfScopeError


# How the name of an object ends if Kustomize has generated it, as in "web-values-7c2f9m4hd5".
_NAME_HASH = re.compile(r"-[2456789bcdfghkmt]{10}$")
#: The parts of a path.
type _Folder = tuple[str, ...]


class References:
    """The objects that a deployer can name."""

    def __init__(
        self,
        items: Iterable[Declaration],
        deployers: Mapping[str, Sequence[Declaration]] | None = None,
    ) -> None:
        """`deployers` has those that take a file as it is written, by its real path."""
        self._deployers = deployers or {}
        self._by_kind_and_name: dict[tuple[str, str], list[Declaration]] = defaultdict(list)
        self._indexes: dict[tuple[str, str], _Namesakes] = {}  # built on demand
        # The kind, namespace and name of each object, with where it is defined.
        self._definitions: set[tuple[str, str, str, str]] = set()
        # Likewise, with each of its `_folders_to`.
        self._folders: set[tuple[str, str, str, _Folder]] = set()
        # For one of the `DATA_KINDS`, a source and a namespace, the objects by their names.
        self._holders: dict[tuple[str, str, str], dict[str, Declaration]] = defaultdict(dict)
        # The objects of a kind, by where they are defined.
        self._neighbors: dict[tuple[str, str], list[Declaration]] = defaultdict(list)
        for item in items:
            self._neighbors[item.qualified_kind, _place_of(item)].append(item)
            for deployed in self.as_deployed(item):
                self._add(deployed)

    def as_deployed(self, item: Declaration) -> list[Declaration]:
        """Give an object the routes that it would have if its folder had needed a build."""
        origin = item.provenance
        if origin.route.names or origin.route.origin not in self._deployers:
            return [item]
        deployers = self._deployers[origin.route.origin]
        routes = (origin.route._replace(names=(*each.names, item.source)) for each in deployers)
        return [evolve(item, provenance=origin._replace(route=route)) for route in routes]

    def _add(self, item: Declaration) -> None:
        self._by_kind_and_name[item.kind, item.name].append(item)
        self._definitions.add((item.kind, item.namespace, item.name, _place_of(item)))
        if item.kind in DATA_KINDS:
            self._holders[item.kind, item.source, item.namespace][item.name] = item
        else:
            folders = _folders_to(item)
            self._folders.update((item.kind, item.namespace, item.name, each) for each in folders)

    def beside(self, item: Declaration, qualified_kind: str) -> Sequence[Declaration]:
        """Return the objects of a kind that are in the same target or plain folder as another."""
        return self._neighbors.get((qualified_kind, _place_of(item)), ())

    def find_renamed(self, entry: object, release: Declaration) -> Declaration | None:
        """Return the object in a release's valuesFrom, if its kustomization has renamed that."""
        # Kustomize updates a reference only within a namespace. If the two differ, Flux may move
        # both objects to its targetNamespace first.
        holders = self._holders.get(
            (text_at(entry, "kind"), release.source, release.namespace), {}
        )
        wanted = text_at(entry, "name")
        if wanted in holders:
            return None
        used = {text_at(other, "name") for other in list_at(release.body, "spec", "valuesFrom")}
        unused = {without_hash(name): item for name, item in holders.items() if name not in used}
        # Only the cluster may have an optional one, so a similar name proves nothing.
        if release.source == release.file or lookup(entry, "optional") is True:
            return unused.get(wanted)
        for name, item in unused.items():
            # A namePrefix or a nameSuffix changes the release's name too.
            prefix, found, suffix = name.rpartition(wanted)
            if found and release.name.startswith(prefix) and release.name.endswith(suffix):
                return item
        return None

    def find(self, reference: object, referrer: Declaration) -> Declaration | None:
        """Return the object for a kind, name and namespace, or None if there is none.

        Raises:
            OutOfScopeError: Several objects differ, and are equally likely to be meant.
        """
        results = (self._find(reference, each) for each in self.as_deployed(referrer))
        found = {_content(item): item for item in results if item}
        if len(found) > 1:
            raise _ambiguous(text_at(reference, "kind"))
        return next(iter(found.values()), None)

    def _find(self, reference: object, referrer: Declaration) -> Declaration | None:
        kind, name = text_at(reference, "kind"), text_at(reference, "name")
        namespace = text_at(reference, "namespace") or referrer.namespace
        if (kind, name) not in self._indexes:
            self._indexes[kind, name] = _Namesakes(self._by_kind_and_name.get((kind, name), ()))
        # Each cluster of a repository can have its own object of this name.
        for variants in self._indexes[kind, name].from_nearest(namespace, referrer):
            usable = (
                next((item for item in items if not self._is_rival(item, referrer)), None)
                for items in variants
            )
            found = list(islice(filter(None, usable), 2))
            if len(found) > 1:
                raise _ambiguous(kind)
            if found:
                return found[0]
        return None

    def _is_rival(self, item: Declaration, referrer: Declaration) -> bool:
        """Return whether a ConfigMap or a Secret is for another definition of its referrer.

        If two overlays define the same release, they cannot go to one cluster. A deployed
        one goes to the cluster of the definition whose deployers are nearest to its own.
        """
        place = _place_of(item)
        if item.kind not in DATA_KINDS or place == _place_of(referrer):
            return False
        name = referrer.kind, referrer.namespace, referrer.name
        if (*name, place) in self._definitions:
            return True
        nearer = set(_folders_to(item)).difference(_folders_to(referrer))
        is_deployed = bool(item.provenance.route.names)
        return is_deployed and any((*name, folder) in self._folders for folder in nearer)


def remote_keys(reference: object, holder: Declaration | None, referrer: Declaration) -> set[str]:
    """Return the keys of a ConfigMap or a Secret that may have been left out as remote.

    An empty string stands for any key, and `OTHER_KEYS` for any that the object does not have.
    `holder` is the object, if the repository has it.
    """
    kind = text_at(reference, "kind")
    if holder is None:
        may_be_in_base = any(part.has_any_objects for part in referrer.provenance.missing_parts)
        return {""} if kind == "ConfigMap" and may_be_in_base else set()
    parts = holder.provenance.missing_parts
    return {part.key for part in parts if (part.url or part.key) and part.is_in(kind, holder.name)}


def without_hash(name: str) -> str:
    """Return the name of a generated object without the suffix that changes with its content."""
    return _NAME_HASH.sub("", name)


def _ambiguous(kind: str) -> OutOfScopeError:
    return OutOfScopeError(f"the repository has several {kind} objects of the same name")


class _Namesakes:
    """The objects of one kind and name. A large repository has thousands, most of them equal."""

    def __init__(self, items: Iterable[Declaration]) -> None:
        # For a namespace and a folder, the objects below it, by their content.
        self._below: dict[tuple[str | None, _Folder], dict[str, list[Declaration]]] = {}
        for item in items:
            content = _content(item)
            for key in product((item.namespace, None), _folders_to(item)):
                self._below.setdefault(key, {}).setdefault(content, []).append(item)

    def from_nearest(
        self, namespace: str, referrer: Declaration
    ) -> Iterator[Iterator[list[Declaration]]]:
        """For each folder from an object outward, yield the groups of equal objects below it."""
        for folder in _folders_to(referrer):
            # A Flux Kustomization can supply the namespace of either object.
            first = self._below.get((namespace or None, folder), {})
            second = self._below.get(("", folder), {}) if namespace else {}
            yield chain(
                ([*first[key], *second[key]] if key in second else first[key] for key in first),
                (second[key] for key in second if key not in first),
            )


def _folders_to(item: Declaration) -> Iterator[_Folder]:
    """Yield an object's source by itself, and then each folder that has it, from the innermost.

    A deployed folder counts as if it were below its deployer, and so near the rest of its cluster.
    """
    parts = (*"/".join(item.names).split("/"), "")
    return (parts[:length] for length in range(len(parts), -1, -1))


def _place_of(item: Declaration) -> str:
    """Return the target that has rendered an object, or else the folder of its file."""
    return item.source if item.provenance.source_files else posixpath.dirname(item.source)


def _content(item: Declaration) -> str:
    """Return the fields that decide what an object contributes to a release."""
    fields = (lookup(item.body, "spec", key) for key in ("url", "ref", "chart", "version"))
    data = item.body.get("data"), item.body.get("stringData")
    return repr([_in_order(field) for field in (*data, *fields)])


def _in_order(value: object) -> object:
    return sorted(map(repr, value.items())) if isinstance(value, dict) else value
