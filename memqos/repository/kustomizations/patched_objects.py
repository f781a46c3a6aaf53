"""Work out what the patches of a kustomization state about the objects that its build lacks.

Kustomize cannot do this with a stand-in for a remote object. A patch for every Deployment would
fail on the stand-in, and with it the build of the local objects. So this module follows the bases,
components and patches in the order of Kustomize, and decides which object each patch is for.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from attrs import Factory, define, field, frozen

from memqos.formats.api_fields import POD_SPECS
from memqos.formats.documents import iterate_output
from memqos.formats.fields import lookup, strings_in, text_at
from memqos.manifests.config_maps import config_map_references
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.documents.objects import iterate_containers
from memqos.manifests.tracing.patches import Patch, is_supported_pattern, selects
from memqos.reporting.findings import Location
from memqos.repository.kustomizations.fields import has_helm_charts, is_component, key_in
from memqos.repository.kustomizations.known_fields import KnownFields, PatchLine, WrittenPatch
from memqos.repository.kustomizations.kustomize_output import split_objects
from memqos.repository.kustomizations.model import Kustomization


#: The location of a patch that a deployer has added to a kustomization.
OF_DEPLOYER = Location("")
# The end of a generated name, such as "runtime-7ht6th2cg6".
_HASH = re.compile("-[a-z0-9]{10}$")


class Transformations(NamedTuple):
    """What one kustomization does to its objects.

    Attributes:
        patches: Its patches, in order.
        last_patches: Those of its ``transformers``, which see the new names and namespace.
        overwritten: The paths at which something else may write afterward, such as a replacement.
            An empty one stands for every field.
    """

    patches: Sequence[WrittenPatch]
    last_patches: Sequence[WrittenPatch]
    overwritten: Sequence[str]


class PatchedObject(NamedTuple):
    """The fields that an object certainly has, and the line of each by its JSON path.

    Its kind and its name are those in its first patch. They are empty if that names none.
    """

    data: Mapping[str, Any]
    lines: Mapping[str, PatchLine]


class PatchedObjects(NamedTuple):
    """The objects that a build lacks, and the patches of which they may have further values."""

    objects: Sequence[PatchedObject] = ()
    uncertain_patches: Sequence[Patch] = ()


class _Selector(NamedTuple):
    """What a patch is for. An empty part selects anything, and in a target each is a pattern."""

    kind: str
    name: str
    namespace: str
    labels: str  # the selectors for labels and annotations, which only the whole object answers
    is_target: bool

    @classmethod
    def of(cls, written: WrittenPatch) -> _Selector:
        """Take the ``target`` of a patch, or else what the patch itself names."""
        target, data = written.patch.selector, written.document.data
        if not target:
            name, namespace = (text_at(data, "metadata", key) for key in ("name", "namespace"))
            return cls(text_at(data, "kind"), name, namespace, labels="", is_target=False)
        keys = ("kind", "name", "namespace", "labelSelector", "annotationSelector")
        kind, name, namespace, *labels = (text_at(target, key_in(target, key)) for key in keys)
        return cls(kind, name, namespace, " ".join(labels).strip(), is_target=True)

    @property
    def names_one_object(self) -> bool:
        return is_object_name(self.name) and not self.labels

    @property
    def is_for_whole_kind(self) -> bool:
        return self.name in ("", ".*") and not (self.namespace or self.labels)

    @property
    def namespaces(self) -> list[str]:
        """The namespace, unless it is missing or a pattern."""
        return [self.namespace] if is_object_name(self.namespace) else []


@define
class _Selected:
    """The object that a patch names, or all those that its ``target`` selects."""

    selector: _Selector  # that of its first patch
    api_version: str
    names: list[str]  # those that it has had, in order; none for a whole selection
    namespaces: list[str]  # likewise, as far as they are known
    is_complete: bool  # whether it stands for every missing object that its selector matches
    fields: KnownFields = Factory(KnownFields)

    @property
    def kind(self) -> str:
        """The kind, unless it is a pattern."""
        return self.selector.kind if self.selector.kind.isalnum() else ""


@frozen(slots=False)
class PatchedBuild:
    """A build that may lack objects.

    Attributes:
        top: The kustomization that was built.
        lacking_charts: The opened paths of the kustomizations with a chart that is missing.
        output: What Kustomize has printed.
    """

    top: Kustomization
    lacking_charts: set[str]
    output: bytes
    _objects_by_kind: dict[str, list[object]] = field(factory=dict, init=False)

    def missing_objects(self, steps: Mapping[str, Transformations]) -> PatchedObjects:
        """Return what the output lacks, given the `steps` of each kustomization by directory."""
        objects, uncertain = [], []
        for item in self._build(self.top, [], steps):
            data = item.fields.as_data()
            has_size = _may_have_size(item.kind, data)
            if (has_size or item.fields.uncertain_patches) and item.names and self._is_local(item):
                continue  # The output shows what its patches do.
            uncertain += item.fields.uncertain_patches
            if has_size and (item.names or not self._has_local_example(item, data)):
                for part in item.fields.parts():
                    known = part.as_data() | _identity(data, item)
                    self._rename_config_maps(known)
                    objects.append(PatchedObject(known, part.lines()))
        return PatchedObjects(objects, uncertain)

    def _build(
        self, item: Kustomization, objects: list[_Selected], steps: Mapping[str, Transformations]
    ) -> list[_Selected]:
        """Return the objects after a kustomization. A component gets those of its user."""
        components = [base for base in item.bases.values() if is_component(base.data)]
        for base in item.bases.values():
            if base.lacks_objects(self.lacking_charts) and not is_component(base.data):
                objects = [*objects, *self._build(base, [], steps)]
        if self._has_several_sources(item):
            for each in objects:  # Their patches have not reached the objects that join here.
                each.is_complete = False
        for component in components:
            objects = self._build(component, objects, steps)

        patches, last_patches, overwritten = steps[item.real]
        for patch in patches:
            objects = self._patched(objects, patch)
        prefix, suffix = _setting(item, "namePrefix"), _setting(item, "nameSuffix")
        for each in objects:
            if each.names:
                each.names.append(prefix + each.names[-1] + suffix)
            if namespace := _setting(item, "namespace"):
                each.namespaces.append(namespace)
        for patch in last_patches:
            objects = self._patched(objects, patch)
        for each in objects:
            for field_path in overwritten:
                each.fields.forget(field_path)
        return objects

    def _has_several_sources(self, item: Kustomization) -> bool:
        """Return whether a kustomization adds missing objects to those of a base or its user."""
        sources = sum(base.lacks_objects(self.lacking_charts) for base in item.bases.values())
        sources += item.lists_remote_objects or has_helm_charts(item.data)
        return sources + is_component(item.data) > 1

    def _patched(self, objects: list[_Selected], patch: WrittenPatch) -> list[_Selected]:
        """Apply a patch. If it is for an object that no earlier one was for, add that."""
        selector = _Selector.of(patch)
        if not any(self._is_for(selector, item) for item in objects):
            new = _first_selected(selector, patch)
            for earlier in objects:
                if self._includes(earlier, new):
                    new.fields = earlier.fields.copy()
            objects = [*objects, new]
        for item in objects:
            is_certain = self._certainly_selects(selector, item)
            if is_certain or self._may_select(selector, item):
                has_schema = item.kind in POD_SPECS
                item.fields.apply(patch, merges_lists=has_schema, is_certain=is_certain)
            if is_certain and item.names:
                item.names += _new_names(patch)
                item.namespaces = item.namespaces or selector.namespaces
        return objects

    def _is_for(self, selector: _Selector, item: _Selected) -> bool:
        """Return whether a patch is for exactly the object or the selection of an earlier one."""
        if selector.names_one_object:
            return bool(item.names) and self._certainly_selects(selector, item)
        return selector == item.selector

    def _includes(self, earlier: _Selected, new: _Selected) -> bool:
        """Return whether an object has got the patches of an earlier selection."""
        selector = earlier.selector
        if not earlier.is_complete or selector.kind != new.selector.kind:
            return False
        if selector.is_for_whole_kind:
            return True
        # The object can have got a prefix or a namespace after the selection was made.
        has_original_name = all(self._stem(name) == name for name in new.names)
        return (
            has_original_name and not selector.namespace and self._certainly_selects(selector, new)
        )

    def _certainly_selects(self, selector: _Selector, item: _Selected) -> bool:
        has_kind = selector.kind in ("", item.selector.kind)
        if not item.names:
            return selector == item.selector or (has_kind and selector.is_for_whole_kind)

        names = item.names
        if selector.is_target:  # It matches only the original name and the current one.
            is_original = self._stem(names[0]) == names[0]
            names = [names[0], names[-1]] if is_original else [names[-1]]
        has_name = selector.name in ("", *names) or (
            is_supported_pattern(selector.name) and selects(selector.name, names)
        )
        has_namespace = selector.namespace in ("", item.selector.namespace, *item.namespaces) or (
            selector.names_one_object and not item.namespaces
        )
        return has_kind and has_name and has_namespace and not selector.labels

    def _may_select(self, selector: _Selector, item: _Selected) -> bool:
        if selector.kind.isalnum() and item.kind not in ("", selector.kind):
            return False
        if item.names and is_object_name(selector.name):
            return self._stem(selector.name) in map(self._stem, item.names)
        return True

    def _is_local(self, item: _Selected) -> bool:
        """Return whether the output has the object that some patches name."""
        stems = set(map(self._stem, item.names))
        # A base can have moved a local object out of the namespace that its patch names.
        namespaces = {"", *item.namespaces, *self._settings("namespace")}
        for built in self._built_objects(item.kind):
            name, namespace = (text_at(built, "metadata", key) for key in ("name", "namespace"))
            if self._stem(name) in stems and (namespace in namespaces or not item.namespaces):
                return True
        return False

    def _has_local_example(self, item: _Selected, data: Mapping[str, object]) -> bool:
        """Return whether an object in the output has all that a whole selection has got."""
        specs = (lookup(built, "spec") for built in self._built_objects(item.kind))
        return any(_is_part_of(data.get("spec"), spec) for spec in specs)

    def _rename_config_maps(self, data: Mapping[str, object]) -> None:
        """Refer to the local ConfigMaps by their names in the output, as Kustomize would."""
        for _, container in iterate_containers(data):
            for reference in config_map_references(container):
                stem = self._stem(str(reference["name"]))
                built = (
                    text_at(item, "metadata", "name") for item in self._built_objects("ConfigMap")
                )
                names = [
                    name for name in built if stem in map(self._stem, (name, _HASH.sub("", name)))
                ]
                if len(names) == 1:
                    reference["name"] = names[0]

    def _built_objects(self, kind: str) -> list[object]:
        """Parse those objects in the output. An empty kind stands for any."""
        if kind not in self._objects_by_kind:
            line = f"\nkind: {kind}\n".encode() if kind else b""
            texts = [text for text in split_objects(self.output) if line in b"\n" + text]
            documents = iterate_output(b"---\n".join(texts), "kustomize", allow_repeated_keys=True)
            self._objects_by_kind[kind] = [document.data for document in documents]
        return self._objects_by_kind[kind]

    def _stem(self, name: str) -> str:
        """Remove every prefix and suffix that the build can have added to a name."""
        previous = None
        while name != previous:
            previous = name
            for prefix in self._settings("namePrefix"):
                name = name.removeprefix(prefix)
            for suffix in self._settings("nameSuffix"):
                name = name.removesuffix(suffix)
        return name

    def _settings(self, key: str) -> list[str]:
        return [_setting(item, key) for item in self._family]

    @cached_property
    def _family(self) -> list[Kustomization]:
        return list(self.top.family().values())


def _setting(item: Kustomization, key: str) -> str:
    return text_at(item.data, key_in(item.data, key))


def _first_selected(selector: _Selector, written: WrittenPatch) -> _Selected:
    """Return an object before its own first patch."""
    group, version = (text_at(written.patch.selector, key) for key in ("group", "version"))
    return _Selected(
        selector,
        api_version=f"{group}/{version}"
        if group
        else text_at(written.document.data, "apiVersion"),
        names=[selector.name] if selector.names_one_object else [],
        namespaces=selector.namespaces,
        is_complete=not selector.names_one_object,
    )


def _new_names(written: WrittenPatch) -> Iterator[str]:
    """Yield the names that a JSON patch gives to its object."""
    operations = written.document.data
    for operation in operations if isinstance(operations, list) else ():
        if lookup(operation, "path") == "/metadata/name":
            yield text_at(operation, "value")


def _may_have_size(kind: str, data: Mapping[str, object]) -> bool:
    if kind in POD_SPECS:
        return bool(data.keys() - {"metadata"})
    return any(text in ("memory", "containers") for text in strings_in(data))


def _identity(data: Mapping[str, Any], item: _Selected) -> dict[str, Any]:
    # An annotation can accept a finding. It or a label can turn off the variables of Flux.
    metadata = {key: lookup(data, "metadata", key) for key in ("annotations", "labels")}
    metadata["name"] = item.names[0] if item.names else ""
    metadata["namespace"] = item.namespaces[-1] if item.namespaces else ""
    return {"apiVersion": item.api_version, "kind": item.kind, "metadata": metadata}


def _is_part_of(part: object, whole: object) -> bool:
    """Return whether some data has all fields of a part. The order of lists does not count."""
    if isinstance(part, dict):
        return all(_is_part_of(value, lookup(whole, key)) for key, value in part.items())
    if isinstance(part, list) and isinstance(whole, list):
        return all(any(_is_part_of(item, other) for other in whole) for item in part)
    return part == whole
