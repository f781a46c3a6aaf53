"""Find the Kustomize patch that gave a container its request or limit.

Kustomize records the file that defines an object, its *base*, but not the patches that changed it.
memqos does not evaluate a patch's label or annotation selector either. It compares values instead:
a patch whose value differs from the output was for another workload, or was overridden.

A *field* is a path in a container, such as ``resources.limits.memory``.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Any, NamedTuple

from attrs import frozen

from memqos.formats.documents import Document
from memqos.formats.fields import lookup
from memqos.manifests.documents.objects import iterate_containers
from memqos.manifests.documents.template_syntax import has_template_syntax
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.workload import Workload
from memqos.reporting.findings import Location


# Captures "web|api" in "(web|api)-prod" or "(?:web|api)-prod".
_INNERMOST_GROUP = re.compile(r"\((?:\?:)?([^()]*)\)")
_MAX_ADDED_CHARACTERS = 2000


class Patch(NamedTuple):
    """A patch file or an inline patch.

    Attributes:
        location: The file. For an inline patch, the kustomization and the line of its key.
        selector: The ``target`` of its entry.
        text: An inline patch, or None for a file.
        is_block: Whether `text` is a literal block, whose lines follow `location`.
    """

    location: Location
    selector: Mapping[str, Any]
    text: str | None = None
    is_block: bool = False

    def includes(self, file: str, line: int | None) -> bool:
        """Return whether a line of a file is part of the patch."""
        if file != self.location.file or self.text is None:
            return file == self.location.file
        first = self.location.line or 0
        return first <= (line or 0) <= first + self.text.count("\n") + 1

    def locate(self, line: int) -> Location:
        """Return where a line of the patch is written."""
        if self.text is not None and not self.is_block:
            return self.location
        return Location(self.location.file, (self.location.line or 0) + line)


class _Assignment(NamedTuple):
    """A value that a patch gives to a field."""

    field: str
    value: object  # None if the patch removes the field
    location: Location


class _Candidate(NamedTuple):
    """A patch that may apply to the container."""

    assignments: Sequence[_Assignment]
    is_certain: bool  # whether it is known to select the workload


class _Container(NamedTuple):
    """A container of a rendered workload, at one step between the base and the output."""

    workload: Workload
    name_in_output: str
    name: str  # at this step


def trace_patches(
    workload: Workload,
    name: str,
    fields: Sequence[str],
    base: Document | None,
    patches: Sequence[tuple[Patch, Document]],
) -> PatchTrace:
    """Trace the container `name` through `patches`, which Kustomize applies in the given order."""
    base_data = base.data if base else None
    container = _Container(workload, name_in_output=name, name=name)
    candidates = []
    # A patch can rename the container, and only its final name is known, so start at the end.
    for patch, document in reversed(patches):
        selector = patch.selector or _implied_selector(document.data)
        if not _may_select(selector, workload.pod, base_data):
            continue
        if assignments := _read_assignments(patch, document, container, fields):
            is_certain = _is_certain(selector, workload.pod.namespace)
            candidates.append(_Candidate(assignments, is_certain))
        container = _before_patch(container, document.data, base_data)
    rendered = {"resources": workload.rendered_resources.get(name)}
    return PatchTrace(container.name, fields, base_data, rendered, candidates)


@frozen
class PatchTrace:
    """What the base and the patches of a workload say about some fields of a container."""

    name_in_base: str  # the container's name before any patch has renamed it
    _fields: Sequence[str]
    _base: object
    _rendered_container: Mapping[str, object]
    _candidates: Sequence[_Candidate]  # The last patch comes first.

    def find_patch(self) -> Location | None:
        """Return the line of the last patch that has set one of the fields, if that is known."""
        candidates = self._candidates_in_output()
        if candidates and candidates[0].is_certain:
            return candidates[0].assignments[0].location
        # A patch with a label selector, for example, may be for other workloads. If the base has
        # 1Gi and only that patch has the output's 2Gi, it must have applied. If the base or
        # another patch has 2Gi too, the value proves nothing.
        for candidate in candidates:
            for assignment in candidate.assignments:
                if self._is_only_source(assignment):
                    return assignment.location
        return None

    def is_from_base(self) -> bool:
        """Return whether the base has the rendered values, and no patch may have set them."""
        if self._candidates_in_output():
            return False
        if not any(iterate_containers(self._base)):
            return True  # There is nothing to compare, as in a custom resource's nested template.
        return all(self._is_in_output(name, self._base_value(name)) for name in self._fields)

    def _candidates_in_output(self) -> list[_Candidate]:
        return [
            candidate
            for candidate in self._candidates
            if all(self._is_in_output(item.field, item.value) for item in candidate.assignments)
        ]

    def _is_only_source(self, assignment: _Assignment) -> bool:
        """Return whether neither the base nor another patch has the same value."""
        field, value, location = assignment
        for candidate in self._candidates:
            for other in candidate.assignments:
                if (other.field, other.value) == (field, value) and other.location != location:
                    return False
        return self._base_value(field) != value

    def _is_in_output(self, field: str, value: object) -> bool:
        if isinstance(value, str) and has_template_syntax(value.encode("utf-8", "replace")):
            return True  # A later tool, such as envsubst, can make anything of ${LIMIT}.
        return bool(value == lookup(self._rendered_container, *field.split(".")))

    def _base_value(self, field: str) -> object:
        for _, item in iterate_containers(self._base):
            if item.get("name") == self.name_in_base:
                return lookup(item, *field.split("."))
        return None


def _implied_selector(data: object) -> dict[str, object]:
    """Return what a patch without a ``target`` selects."""
    return {
        "kind": lookup(data, "kind"),
        "name": lookup(data, "metadata", "name"),
        "namespace": lookup(data, "metadata", "namespace"),
    }


def _may_select(selector: Mapping[str, object], pod: Pod, base: object) -> bool:
    """Return whether a selector matches a workload's kind, and its name in the output or base."""
    names = {pod.name, str(lookup(base, "metadata", "name") or pod.name)}
    kind = pod.kind.partition(".")[0]
    return selects(selector.get("kind"), [kind]) and selects(selector.get("name"), names)


def selects(pattern: object, names: Collection[str]) -> bool:
    """Match the usual forms of a selector's regular expression. Running it could hang."""
    globs = _as_globs(str(pattern or "*"))
    return any(fnmatchcase(name, glob) for glob in globs for name in names)


def is_supported_pattern(pattern: object) -> bool:
    """Return whether `selects` understands a pattern. It cannot tell what ``db-.+`` matches."""
    globs = _as_globs(str(pattern))
    # Each glob must be a name with wildcards, such as "web-*" or "db.v2".
    return bool(globs) and all(re.fullmatch(r"[\w*-]+(\.[\w*-]+)*", glob) for glob in globs)


@lru_cache(maxsize=256)
def _as_globs(pattern: str) -> frozenset[str]:
    """Convert a pattern such as ``(web|api)-.*`` to the globs ``web-*`` and ``api-*``.

    Each group multiplies their number, so a pull request could ask for billions in one line.
    A pattern that grows too much therefore has no globs, and matches nothing.
    """
    pending = [pattern.replace(".*", "*")]
    globs: set[str] = set()
    expanded_length = 0
    while pending:
        text = pending.pop()
        if group := _INNERMOST_GROUP.search(text):
            for choice in group[1].split("|"):
                expanded = text[: group.start()] + choice + text[group.end() :]
                expanded_length += len(expanded) + 1
                if expanded_length > len(pattern) + _MAX_ADDED_CHARACTERS:
                    return frozenset()
                pending.append(expanded)
        else:
            globs.update(choice.strip("^$") for choice in text.split("|"))
    return frozenset(globs)


def _is_certain(selector: Mapping[str, object], namespace: str) -> bool:
    """Return whether a selector must select a workload whose kind and name it matches."""
    if selector.get("labelSelector") or selector.get("annotationSelector"):
        return False
    # A patch that names no workload may belong to another base, and apply only there.
    return bool(selector.get("name")) and selects(selector.get("namespace"), [namespace])


def _read_assignments(
    patch: Patch, document: Document, container: _Container, fields: Sequence[str]
) -> list[_Assignment]:
    """Return the last value that a patch gives to each of the fields."""
    assignments = []
    for field in fields:
        if isinstance(document.data, list):
            values = list(_json_patch_values(document.data, container, field))
        else:
            values = list(_merge_patch_values(document.data, container.name, field))
        if values:
            json_path, value = values[-1]
            line = document.locate(json_path) or document.line
            assignments.append(_Assignment(field, value, patch.locate(line)))
    return assignments


def _json_patch_values(
    operations: Sequence[object], container: _Container, field: str
) -> Iterator[tuple[str, object]]:
    """Yield the JSON path and the value wherever a JSON Patch sets or removes a field."""
    keys = field.split(".")
    for index, operation in enumerate(operations):
        if lookup(operation, "op") == "test":
            continue
        path, value = _target_path(operation), lookup(operation, "value")
        is_whole_container = lookup(value, "name") == container.name
        if is_whole_container and lookup(value, *keys) is not None:
            yield f"$[{index}].value.{field}", lookup(value, *keys)
        name_at_path = container.workload.container_at(path)
        if name_at_path is not None and name_at_path != container.name_in_output:
            continue  # In the output, the index in the path is that of another container.
        # An operation can divide the field anywhere between its path and its value. For
        # example, it can have the path .../resources/limits and the value {memory: 1Gi}.
        for depth in range(1, len(keys) + 1):
            keys_in_path, keys_in_value = keys[:depth], keys[depth:]
            if path.split(".")[-depth:] != keys_in_path:
                continue
            amount = lookup(value, *keys_in_value)
            is_removal = not value
            if is_removal or amount is not None:
                yield ".".join([f"$[{index}].value", *keys_in_value]), amount


def _before_patch(container: _Container, patch: object, base: object) -> _Container:
    """Return the container with its name in the base, if this is a JSON Patch that renames it."""
    if not isinstance(patch, list):
        return container
    # A rename is {op: replace, path: /spec/containers/0/name, value: NEW}. It does not state the
    # old name, so take that from the container at the same index in the base.
    renamed = {_target_path(item) for item in patch if lookup(item, "value") == container.name}
    for path, item in iterate_containers(base):
        # If an earlier patch has inserted a container, the index means another one in the base. A
        # container whose name is still in the output is therefore not taken as renamed.
        keeps_its_name = item.get("name") in container.workload.container_names.values()
        if f"{path}.name" in renamed and not keeps_its_name:
            return container._replace(name=str(item.get("name")))
    return container


def _target_path(operation: object) -> str:
    """Convert the pointer in an operation of a JSON Patch to a JSON path."""
    # "/spec/containers/0/resources" becomes "$.spec.containers[0].resources".
    return "$" + re.sub("/([0-9]+)", r"[\1]", str(lookup(operation, "path"))).replace("/", ".")


def _merge_patch_values(data: object, container: str, field: str) -> Iterator[tuple[str, object]]:
    """Yield the JSON path and the value wherever a strategic merge patch sets a field."""
    *parents, key = field.split(".")
    for path, item in iterate_containers(data):
        amounts = lookup(item, *parents)
        if item.get("name") == container and isinstance(amounts, dict) and key in amounts:
            yield f"{path}.{field}", amounts[key]
