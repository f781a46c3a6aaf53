"""Describe which values a template of a chart names, to trace a rendered size to its line."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from memqos.formats.documents import Document
from memqos.formats.fields import lookup


class NamedPaths(NamedTuple):
    """The paths that templates name, as one values file spells them.

    The path ``resources`` of the subchart db is ``db.resources`` in its parent's values. A pull
    request can put thousands of paths below hundreds of parents, and a copy for each parent would
    need gigabytes. All values files therefore share `paths`, and differ only in `prefix`.
    """

    paths: Sequence[str]  # They are sorted, so that a lookup need not compare all of them.
    prefix: str = ""  # "db." in the example

    def includes(self, path: str) -> bool:
        """Return whether `path` is one of the paths."""
        if not f"{path}.".startswith(self.prefix):
            return False
        in_subchart = path[len(self.prefix) :]  # This is "" for the path "db" itself.
        first = _first_from(self.paths, in_subchart)
        if first and self.prefix:
            # A subchart's comment can end in a path, as in "See .Values.resources.", which still
            # leads to the line in its parent's values.
            first = first.rstrip(".")
        return first == in_subchart

    def reaches(self, path: str) -> bool:
        """Return whether one of the paths is `path`, or is below it. "" is the whole file."""
        contains_subchart = not path or self.prefix.startswith(f"{path}.")
        if contains_subchart:
            return bool(self.paths)
        if not path.startswith(self.prefix):
            return False
        in_subchart = path.removeprefix(self.prefix)
        # A dot sorts before any character of a key, so "a.b" follows "a" and precedes "ab".
        first = _first_from(self.paths, in_subchart)
        return first is not None and f"{first}.".startswith(f"{in_subchart}.")


def _first_from(sorted_paths: Sequence[str], path: str) -> str | None:
    """Return the first of the paths that does not sort before `path`."""
    index = bisect_left(sorted_paths, path)
    return sorted_paths[index] if index < len(sorted_paths) else None


class Template(NamedTuple):
    """The text of a template, and the paths that it names in each values file."""

    text: str
    values: Mapping[str, NamedPaths]

    @property
    def has_several_pods(self) -> bool:
        """Whether it has several pod specs, any of which may use a value that it names."""
        return self.text.count("containers:") > 1

    @property
    def has_several_objects(self) -> bool:
        """Whether it has several objects, any of which may use a value that it names."""
        return self.text.count("apiVersion:") > 1

    def states(self, amount: str) -> bool:
        """Return whether it has an amount as a literal, as in ``memory: "512m"``."""
        return bool(re.search(rf"(memory|cpu): [\"']?{re.escape(amount)}\b", self.text))

    def names(self, file: str, path: str) -> bool:
        """Return whether it names a path in a values file."""
        return file in self.values and self.values[file].includes(path)

    def names_one_block(self, file: str) -> bool:
        """Return whether it names exactly one ``resources`` block for a values file."""
        paths = self.values[file].paths if file in self.values else ()
        return sum(path.lower().endswith("resources") for path in paths) == 1

    def names_section(self, file: str, path: str) -> bool:
        """Return whether it names the parent of a path in a values file, or anything below it."""
        parent = path.rpartition(".")[0]
        return file in self.values and self.values[file].reaches(parent)


def referenced_values(template: str) -> set[str]:
    """Return the paths of the values that a template names, up to ``requests`` or ``limits``.

    >>> referenced_values("memory: {{ .Values.db.resources.limits.memory }}")
    {'db.resources'}
    """
    paths = re.findall(r"\.Values(\.[\w.]+)", template)
    return {re.split(r"\.(?:requests|limits)\b", path)[0][1:] for path in paths}


def is_named_after(name: str, key: str) -> bool:
    """Return whether an object's name contains a key of the values, such as a dependency.

    >>> is_named_after("release-name-redis-master", "redis"), is_named_after("mongodb", "db")
    (True, False)
    """
    return f"-{key}-" in f"-{name}-"


def lacks_name(document: Document) -> bool:
    """Return whether the name of a rendered object, or its first part, is an unset value."""
    name = lookup(document.data, "metadata", "name")
    return name in (None, "") or str(name).startswith(("-", ".", "%!s(<nil>)"))
