"""Apply patches to an object whose other content is unknown, and keep only what is certain.

A strategic merge patch knows a container by its name, and a JSON patch by its index. Without the
object, nothing tells whether both mean the same one. A patch therefore erases each field that it
may have changed, and sets only those that it certainly has.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from attrs import Factory, define, field, frozen

from memqos.base._util import parse_int
from memqos.formats.documents import Document
from memqos.formats.fields import member, strings_in, text_at
from memqos.manifests.tracing.patches import Patch


# The lists of a pod that can have a size, and that a strategic merge joins by name.
_NAMED_LISTS = ("containers", "initContainers", "volumes", "env")
_INDEX = re.compile("[0-9]{1,3}")
# Matches "spec", "0" and "[name=a.b]" in the field path of a replacement.
_FIELD_PATH_STEP = re.compile(r"\[[^]]*\]|[^.]+")
# Each step of a path becomes a level of recursion, and no size is nested this deeply.
_MAX_POINTER_STEPS = 32


class WrittenPatch(NamedTuple):
    """One document of a patch."""

    patch: Patch
    document: Document


class PatchLine(NamedTuple):
    """A line in the text of a patch."""

    patch: Patch
    line: int


@frozen
class _Item:
    """An item of a list whose index is unknown. `key` is its name, or else a unique object."""

    key: object
    is_appended: bool = field(default=False, eq=False)


class _Index(NamedTuple):
    """The item that had an index after so many merges of lists, each of which can reorder."""

    number: int
    merges: int


type _Step = str | _Item | _Index
type _Path = tuple[_Step, ...]
#: The JSON path of a value in a patch, in pieces: ``("$[0].value", ".limits", ".memory")``.
type _Pieces = tuple[str, ...]
_ANY_ITEM = _Index(0, merges=-1)


class _Value(NamedTuple):
    """A scalar, and where it is written."""

    content: object
    written: WrittenPatch
    pieces: _Pieces

    def line_of_ancestor(self, levels: int) -> PatchLine:
        """Return the line of the value, or of the key that is some levels above it."""
        patch, document = self.written
        json_path = "".join(self.pieces[: max(len(self.pieces) - levels, 1)])
        return PatchLine(patch, document.locate(json_path) or document.line)


class _Change(NamedTuple):
    """What a patch does to one field. Without `content`, it erases all that is there."""

    path: _Path
    content: object = None
    pieces: _Pieces = ()
    is_certain: bool = True


type _Tree = dict[_Step, _Tree | _Value]


@define
class KnownFields:
    """The fields that patches have certainly given to an object.

    Attributes:
        uncertain_patches: The patches with a value that was erased, but may still be there.
    """

    _tree: _Tree = Factory(dict)
    _merges: int = 0
    uncertain_patches: list[Patch] = Factory(list)

    def __bool__(self) -> bool:
        return bool(self._tree)

    def copy(self) -> KnownFields:
        """Return the same fields for another object."""
        return KnownFields(_copy_of(self._tree), self._merges)

    def apply(self, written: WrittenPatch, *, merges_lists: bool, is_certain: bool) -> None:
        """Apply a patch, which may have missed the object unless it `is_certain`.

        `merges_lists` says that Kustomize has the schema of the kind. It otherwise replaces lists.
        """
        data = written.document.data
        if isinstance(data, dict):
            if any(text in _NAMED_LISTS for text in strings_in(data)):
                self._merges += 1
            changes = _changes_of_merge(data, merges_lists=merges_lists)
        else:
            changes = _changes_of_operations(data, self._merges)
        for change in changes:
            is_sure = is_certain and change.is_certain
            self._erase(self._tree, change.path, change.content, is_certain=is_sure)
            if is_certain and change.content is not None:
                *parents, last = change.path
                parent: Any = self._tree
                for step in parents:
                    parent = parent.setdefault(step, {})
                parent[last] = _Value(change.content, written, change.pieces)

    def forget(self, field_path: str) -> None:
        """Erase what a replacement may have written at a path. An empty one erases everything."""
        path = tuple(map(_step_of_field_path, _FIELD_PATH_STEP.findall(field_path)))
        self._erase(self._tree, path, None, is_certain=False)

    def parts(self) -> Iterator[KnownFields]:
        """Split the fields so that no list has two items that their patches call by one index.

        The last part has all other fields, such as the annotations that accept a finding.
        """
        tree = _copy_of(self._tree)
        if repeated := _pop_repeated_indexes(tree):
            yield from KnownFields(repeated).parts()
        yield KnownFields(tree)

    def as_data(self) -> dict[str, Any]:
        """Return the fields. An empty mapping stands for an unknown item before a known index."""
        return {str(key): _as_data(node) for key, node in self._tree.items()}

    def lines(self) -> dict[str, PatchLine]:
        """Return where each field is written, by its JSON path in `as_data`."""
        lines = {}
        for pieces, value in _values_in(self._tree):
            for levels in range(len(pieces) + 1):
                json_path = "".join(("$", *pieces[: len(pieces) - levels]))
                lines[json_path] = value.line_of_ancestor(levels)
        return lines

    def _erase(self, tree: _Tree, path: _Path, content: object, *, is_certain: bool) -> None:
        """Remove each field that new content at a path can change."""
        for step in _possible_steps(tree, path):
            node = tree[step]
            is_same = is_certain and (not path or step == path[0])
            if isinstance(node, dict):
                self._erase(node, path[1:], content, is_certain=is_same)
                if not node:
                    del tree[step]
            elif len(path) != 1 or node.content != content:
                del tree[step]
                if not is_same:
                    self.uncertain_patches.append(node.written.patch)


def _possible_steps(tree: _Tree, path: _Path) -> list[_Step]:
    """Return the keys of a tree that the first step of a path can mean."""
    if not path:
        return list(tree)
    first = path[0]
    if isinstance(first, str) or (isinstance(first, _Item) and first.is_appended):
        return [first] if first in tree else []
    return [step for step in tree if _may_be_same_item(step, first)]


def _may_be_same_item(one: _Step, other: _Step) -> bool:
    if isinstance(one, _Index) and isinstance(other, _Index):
        return one.number == other.number or one.merges != other.merges
    return one == other or {type(one), type(other)} == {_Index, _Item}


# The changes in a patch


def _changes_of_merge(patch: Mapping[str, object], *, merges_lists: bool) -> Iterator[_Change]:
    body = {key: value for key, value in patch.items() if key not in ("apiVersion", "kind")}
    return _merged((), body, ("$",), merges_lists=merges_lists)


def _merged(
    path: _Path, value: object, pieces: _Pieces, *, merges_lists: bool
) -> Iterator[_Change]:
    """Yield the changes that a strategic merge of a value makes."""
    if isinstance(value, dict):
        directive = value.get("$patch")
        if directive in ("delete", "replace"):
            yield _Change(path)
        for key, item in value.items() if directive != "delete" else ():
            if not str(key).startswith("$"):
                inner = (*pieces, member("", str(key)))
                yield from _merged((*path, str(key)), item, inner, merges_lists=merges_lists)
    elif isinstance(value, list):
        has_names = merges_lists and path[-1] in _NAMED_LISTS
        items = {index: item for index, item in enumerate(value) if not _is_directive(item)}
        if len(items) < len(value) or not has_names:
            yield _Change(path)
        for index, item in items.items():
            step = _item_for(item) if has_names else _Item(object())
            inner = (*pieces, f"[{index}]")
            yield from _merged((*path, step), item, inner, merges_lists=merges_lists)
    else:
        yield _Change(path, value, pieces)


def _is_directive(item: object) -> bool:
    """Return whether an item is such as ``{$patch: replace}``, which is about its whole list."""
    return isinstance(item, dict) and list(item) == ["$patch"]


def _item_for(value: object, *, is_appended: bool = False) -> _Item:
    return _Item(text_at(value, "name") or object(), is_appended)


def _changes_of_operations(operations: Any, merges: int) -> Iterator[_Change]:
    for number, operation in enumerate(operations if isinstance(operations, list) else ()):
        action, path = text_at(operation, "op"), _pointer(text_at(operation, "path"), merges)
        if action == "test" or len(path) > _MAX_POINTER_STEPS:
            continue
        if action == "move":
            source = _pointer(text_at(operation, "from"), merges)
            yield _Change(source[:-1], is_certain=False)
        if not path:
            yield _Change(path, is_certain=False)
            continue

        value = operation.get("value") if action in ("add", "replace") else None
        if path[-1] == "-":
            path = (*path[:-1], _item_for(value, is_appended=True))
        else:
            yield from _erased_by(action, path)
        if value is not None:
            yield from _merged(path, value, (f"$[{number}].value",), merges_lists=True)


def _erased_by(action: str, path: _Path) -> Iterator[_Change]:
    """Yield what an operation erases at its path, and in the list that it changes."""
    yield _Change(path)
    for length in range(1, len(path) + 1):
        item, rest = path[:length], path[length:]
        if isinstance(item[-1], _Index):
            moves_others = not rest and action != "replace"
            # A later patch uses the new name for an item that is known by its old one.
            if moves_others or rest == ("name",):
                yield _Change((*item[:-1], _ANY_ITEM), is_certain=False)


def _pointer(text: str, merges: int) -> _Path:
    """Parse a path such as ``/spec/containers/0/resources``."""
    keys = (key.replace("~1", "/").replace("~0", "~") for key in text.split("/")[1:])
    return tuple(_Index(parse_int(key), merges) if _INDEX.fullmatch(key) else key for key in keys)


def _step_of_field_path(text: str) -> _Step:
    if text.startswith("[name=") and text[6:-1].replace("-", "_").isidentifier():
        return _Item(text[6:-1])
    if "=" in text or text == "*" or text.isdecimal():
        return _ANY_ITEM
    return text.strip("[]")


# The tree as plain data


def _copy_of(tree: _Tree) -> _Tree:
    return {key: _copy_of(node) if isinstance(node, dict) else node for key, node in tree.items()}


def _pop_repeated_indexes(tree: _Tree) -> _Tree:
    """Remove and return the items with an index that an earlier one of their list has too."""
    popped: _Tree = {}
    numbers = set()
    for step, node in list(tree.items()):
        if isinstance(step, _Index) and step.number in numbers:
            popped[step] = tree.pop(step)
        elif isinstance(node, dict) and (inner := _pop_repeated_indexes(node)):
            popped[step] = inner
        if isinstance(step, _Index):
            numbers.add(step.number)
    return popped


def _is_list(tree: _Tree) -> bool:
    return not all(isinstance(step, str) for step in tree)


def _items_of(tree: _Tree) -> list[_Tree | _Value]:
    """Put each item at its index. Those without one of their own come last."""
    by_index: dict[int, _Tree | _Value] = {}
    others = []
    for step, node in tree.items():
        if isinstance(step, _Index) and step.number not in by_index:
            by_index[step.number] = node
        else:
            others.append(node)
    count = max(by_index, default=-1) + 1
    return [*(by_index.get(index, {}) for index in range(count)), *others]


def _as_data(node: _Tree | _Value) -> Any:
    if isinstance(node, _Value):
        return node.content
    if _is_list(node):
        return list(map(_as_data, _items_of(node)))
    return {key: _as_data(child) for key, child in node.items()}


def _values_in(node: _Tree | _Value, pieces: _Pieces = ()) -> Iterator[tuple[_Pieces, _Value]]:
    """Yield each value with the pieces of its JSON path."""
    if isinstance(node, _Value):
        yield pieces, node
    elif _is_list(node):
        for index, item in enumerate(_items_of(node)):
            yield from _values_in(item, (*pieces, f"[{index}]"))
    else:
        for key, child in node.items():
            yield from _values_in(child, (*pieces, member("", str(key))))
