"""Find what a kustomization refers to, so that it can be checked before Kustomize runs.

Source: ``types.Kustomization`` and the built-in plugins in sigs.k8s.io/kustomize/api.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from memqos.formats.api_fields import POD_SPECS
from memqos.formats.fields import lookup


#: The names that Kustomize looks for in a directory.
KUSTOMIZATIONS = ("kustomization.yaml", "kustomization.yml", "Kustomization")


class Use(StrEnum):
    """How Kustomize uses a reference.

    Attributes:
        RESOURCE: A file with objects, or the directory of a base or component.
        PLUGIN: The configuration of generators or transformers: a file, a directory or YAML.
        PATCH: A file with patches.
        SECRET: A file of a ``secretGenerator``.
        DATA: Any other file.
    """

    RESOURCE = "resource"
    PLUGIN = "plugin"
    PATCH = "patch"
    SECRET = "secret"
    DATA = "data"


class Reference(NamedTuple):
    """A path, URL or inline YAML as it is written.

    In an invalid kustomization, the location can be any value.
    """

    location: object
    use: Use


class PatchEntry(NamedTuple):
    """One use of a patch in a kustomization."""

    json_path: str
    text: str  # the name of a file, or inline YAML
    selector: Mapping[str, Any]  # its ``target``


_PLUGIN_FIELDS = ("generators", "transformers", "validators")
PATCH_FIELDS = ("patchesstrategicmerge", "patches", "patchesjson6902")  # in the order of use
# Fields with names of files, in a kustomization or a plugin's configuration.
_FILE_FIELDS = (
    *("configurations", "crds", "env", "envs", "path", "paths", "targetfilepath"),
    *("additionalvaluesfiles", "charthome", "valuesfile"),
)
# Fields with mappings that have such fields.
_NESTED_FIELDS = (
    *("configmapgenerator", "helmcharts", "helmglobals"),
    *("items", "openapi", "replacements"),
)
_HELM_FIELDS = ("helmcharts", "helmchartinflationgenerator")  # The second is deprecated.
_LISTING_FIELDS = {"apiversion", "bases", "kind", "metadata", "resources"}
_NEED_SELECTOR = ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")
# The start of "https://example.com/a.yaml", "git::...", any other "scheme://",
# "github.com/org/repo/base?ref=v1" or "git@example.com:org/repo.git".
_REMOTE = re.compile(
    r"(?i)\s*(?:https?:|git::|[a-z][a-z0-9+.-]*://|github\.com[/:]"
    r"|[a-z][a-z0-9-]*@[^/.:]*[.:][^/]*/)"
)


def is_remote(location: str) -> bool:
    """Return whether Kustomize would treat a location as a URL or a Git repository.

    >>> is_remote("github.com/org/repo/base?ref=v1"), is_remote("../base")
    (True, False)
    """
    return _REMOTE.match(location) is not None


def is_component(data: object) -> bool:
    """Return whether a kustomization is a component, which is not meant to be built by itself."""
    return ("kind", "Component") in flattened_fields(data)


def is_empty(data: object) -> bool:
    """Return whether a kustomization has no content besides its type."""
    if not isinstance(data, dict):
        return data is None
    return all(
        key in ("apiversion", "kind") or value is None for key, value in flattened_fields(data)
    )


def has_helm_charts(data: object) -> bool:
    """Return whether a kustomization or a plugin's configuration makes Kustomize run Helm."""
    return any(
        (key in _HELM_FIELDS and value) or (key, value) == ("kind", "HelmChartInflationGenerator")
        for key, value in flattened_fields(data)
    )


def is_flux_object(data: object) -> bool:
    """Return whether a document is Flux's Kustomization, which is an ordinary object."""
    # The apiVersion alone proves nothing: Kustomize ignores the case of keys, so a second key
    # "apiversion" could override it. But Kustomize cannot build a file that has a spec.
    has_spec = isinstance(data, dict) and "spec" in data
    return has_spec and "toolkit.fluxcd.io/" in str(lookup(data, "apiVersion"))


def forward_to(location: str, base: object) -> dict[str, object]:
    """Return a kustomization that can stand in for the kustomization `base` at `location`."""
    if is_component(base):
        version = "kustomize.config.k8s.io/v1alpha1"
        return {"apiVersion": version, "kind": "Component", "components": [location]}
    return {"resources": [location]}


def is_leftover_patch(data: object) -> bool:
    """Return whether a document is a workload without an image or a required selector.

    The API server would reject it, so below a kustomization it is a patch that is not in use.
    """
    kind = lookup(data, "kind")
    # kubectl applies the items of an object of any kind. A Deployment with items and no containers
    # can therefore hold real workloads, and must not be skipped as a patch.
    if not isinstance(kind, str) or kind not in POD_SPECS or lookup(data, "items"):
        return False
    if kind in _NEED_SELECTOR and lookup(data, "spec", "selector") is None:
        return True
    containers = lookup(data, *POD_SPECS[kind], "containers")
    if not isinstance(containers, list):
        return containers is None
    return not all(lookup(container, "image") for container in containers)


def only_lists_resources(data: object) -> bool:
    """Return whether a kustomization outputs its resources without changing them."""
    return all(key in _LISTING_FIELDS for key, _ in flattened_fields(data))


def references(data: object) -> Iterator[Reference]:
    """Yield what a kustomization or a plugin's configuration makes Kustomize load."""
    for key, value in flattened_fields(data):
        if key in PATCH_FIELDS:
            yield from _patch_files(value)
        elif key == "secretgenerator":
            for entry in references(value):
                yield entry._replace(use=Use.SECRET) if entry.use is Use.DATA else entry
        elif key in _NESTED_FIELDS:
            yield from references(value)
        elif value in (None, ""):
            continue
        elif key in ("bases", "components", "resources"):
            yield Reference(value, Use.RESOURCE)
        elif key in _PLUGIN_FIELDS:
            yield Reference(value, Use.PLUGIN)
        elif key == "files" and isinstance(value, str):  # [KEY=]PATH
            yield Reference(value.split("=", 1)[-1], Use.DATA)
        elif key == "files" or key in _FILE_FIELDS:
            yield Reference(value, Use.DATA)


def plugin_references(data: object) -> Iterator[Reference]:
    """Yield the files that a document with plugin configurations makes Kustomize load."""
    for item in data if isinstance(data, list) else [data]:
        yield from (entry for entry in references(item) if entry.use in (Use.DATA, Use.SECRET))


def replaceable_files(missing: Collection[tuple[str, Use]]) -> list[str]:
    """Return the missing files that an empty file can stand in for, given each use of each path.

    Secrets are usually not committed, and do not affect memory. Any other file can, because even
    a ConfigMap can be the source of a replacement. A hostile path, such as one with a NUL,
    stays missing.
    """
    needed = {path for path, use in missing if use is not Use.SECRET}
    return sorted(path for path, _ in missing if path not in needed and path.isprintable())


def patch_entries(data: object) -> Iterator[PatchEntry]:
    """Yield the patches of a kustomization, in the order in which Kustomize applies them."""
    for field in PATCH_FIELDS:
        key = key_in(data, field)
        entries = lookup(data, key)
        for index, entry in enumerate(entries if isinstance(entries, list) else ()):
            json_path = f"$.{key}[{index}]"
            if isinstance(text := lookup(entry, "patch"), str):
                yield PatchEntry(f"{json_path}.patch", text, _selector(entry))
            for file in _patch_files(entry):
                if isinstance(file.location, str):
                    yield PatchEntry(json_path, file.location, _selector(entry))


def _patch_files(entry: object) -> Iterator[Reference]:
    paths = [value for key, value in flattened_fields(entry) if key == "path"]
    for path in paths if isinstance(entry, dict) else [entry]:
        if path not in (None, ""):
            yield Reference(path, Use.PATCH)


def _selector(entry: object) -> Mapping[str, Any]:
    selector = lookup(entry, "target")
    return selector if isinstance(selector, dict) else {}


def is_inline(text: str) -> bool:
    """Return whether a string is YAML instead of a location. A URL is never taken for YAML."""
    is_yaml = "\n" in text or ": " in text or text.lstrip().startswith(("{", "["))
    return is_yaml and not re.match(r"(?i)https?:", text)


def key_in(data: object, field: str) -> str:
    """Return how a kustomization spells a field, or else the field itself."""
    keys = map(str, data) if isinstance(data, dict) else ()
    return next((key for key in keys if key.casefold() == field.casefold()), field)


def with_items(data: object, field: str, items: Sequence[object]) -> dict[str, object]:
    """Return a copy of a kustomization that has more items in a list."""
    copy = dict(data) if isinstance(data, dict) else {}
    key = key_in(data, field)
    if items and isinstance(written := copy.get(key) or [], list):  # Kustomize rejects any other.
        copy[key] = [*written, *items]
    return copy


def flattened_fields(data: object) -> Iterator[tuple[str, object]]:
    """Yield each key with its value, or with each item of a list. Go ignores the case of keys."""
    for key, value in data.items() if isinstance(data, dict) else ():
        for item in value if isinstance(value, list) else [value]:
            yield str(key).casefold(), item
