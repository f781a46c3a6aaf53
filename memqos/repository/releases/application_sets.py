"""Generate the Applications of an ApplicationSet, as far as the repository states them.

That covers a list, and the directories of this repository. memqos fills in a parameter only where
the template merely names it. Any other action becomes a placeholder, and so do all parameters of
any other generator.

Source: ``applicationset/generators`` in Argo CD.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain, islice
from typing import Any

from attrs import define

from memqos.errors import InputError
from memqos.formats.fields import list_at, lookup, map_strings, text_at
from memqos.formats.helm_values import merge
from memqos.repository.files.facts import RepositoryFiles
from memqos.repository.releases.placeholders import without_parameters


_MAX_ELEMENTS = 2000
# A pull request can repeat a long parameter in many places, and again for each element.
_MAX_GROWTH = 32 << 20
# {{name}} without goTemplate, and otherwise {{ .path.basename }} or {{ .file | default "a.yaml" }}
_PLAIN_PARAMETER = re.compile(r"\{\{ *(?P<name>[\w.\[\]-]+) *\}\}")
_GO_PARAMETER = re.compile(
    r"""\{\{ *\.(?P<name>\w+(?:\.\w+)*) *(?:\| *default +"(?P<default>[^"\\]*)" *)?\}\}"""
)
# Inside these blocks, the dot no longer stands for the element.
_CHANGES_DOT = re.compile(r"\{\{-?\s*(?:range|with)\b")

#: The text of each parameter, by its dotted name.
type _Element = Mapping[str, str]


def generate(spec: object, files: RepositoryFiles) -> tuple[list[Any], Any]:
    """Return the stated Applications, and then one that stands for any others, or else None.

    Raises:
        InputError: They exceed a limit, or the values of a generator refer to each other.
    """
    filler = _Filler(is_go=lookup(spec, "goTemplate") is True)
    results = [_elements(generator, files, filler) for generator in list_at(spec, "generators")]
    elements = list(islice(chain.from_iterable(filter(None, results)), _MAX_ELEMENTS + 1))
    if len(elements) > _MAX_ELEMENTS:
        raise InputError(f"memqos checks at most {_MAX_ELEMENTS:,} elements. Split the set")
    template = lookup(spec, "template")
    stated = [
        without_parameters(map_strings(template, partial(filler.fill_in, element)))
        for element in elements
    ]
    is_complete = bool(stated) and None not in results
    return stated, None if is_complete else without_parameters(template)


def generator_templates(spec: object) -> Iterator[Mapping[str, Any]]:
    """Yield the common template as each generator that has its own overrides it."""
    common = lookup(spec, "template")
    for generator in list_at(spec, "generators"):
        for settings in generator.values() if isinstance(generator, dict) else ():
            if isinstance(template := lookup(settings, "template"), dict):
                yield merge(
                    common if isinstance(common, dict) else {}, _without_empty_text(template)
                )


def _without_empty_text(template: Mapping[str, Any]) -> dict[str, Any]:
    """Drop the fields that the API requires, but that override nothing."""
    return {
        key: _without_empty_text(value) if isinstance(value, dict) else value
        for key, value in template.items()
        if value not in ("", None)
    }


def finds_no_directory(spec: object, files: RepositoryFiles) -> bool:
    """Return whether all generators look for directories, and this repository has none of them."""
    lists = [list_at(generator, "git", "directories") for generator in list_at(spec, "generators")]
    return bool(lists) and all(entries and not _directories(entries, files) for entries in lists)


def _elements(
    generator: object, files: RepositoryFiles, filler: _Filler
) -> Iterator[_Element] | None:
    """Return the elements of a generator, or None if the repository does not state them."""
    if _has_only(generator, "list") and _has_only(lookup(generator, "list"), "elements"):
        return (dict(_flattened(item)) for item in list_at(generator, "list", "elements"))
    git = lookup(generator, "git")
    fields = ("directories", "repoURL", "revision", "requeueAfterSeconds", "values")
    if not (_has_only(generator, "git") and _has_only(git, *fields)):
        return None
    directories = _directories(list_at(git, "directories"), files)
    if not directories:  # The URL is probably that of another repository.
        return None
    values = dict(_flattened(lookup(git, "values"), "values."))
    if any(name in values for text in values.values() for name in filler.names_in(text)):
        raise InputError(
            "the values of a generator refer to each other, but Argo CD fills in only the "
            "parameters of the directory there"
        )
    elements = (_directory_element(item, is_go=filler.is_go) for item in directories)
    return (
        element | {name: filler.fill_in(element, text) for name, text in values.items()}
        for element in elements
    )


def _has_only(value: object, *keys: str) -> bool:
    """Return whether a mapping has nothing else, such as a selector or a template of its own."""
    return isinstance(value, dict) and all(key in keys for key in value if value[key])


def _flattened(value: object, prefix: str = "") -> Iterator[tuple[str, str]]:
    for key, item in value.items() if isinstance(value, dict) else ():
        name = f"{prefix}{key}"
        if isinstance(item, bool):
            yield name, str(item).lower()
        elif isinstance(item, (str, int, float)):
            yield name, str(item)
        elif item:  # A template can only print such a value in Go's own notation.
            yield name, "{{}}"
            yield from _flattened(item, f"{name}.")


def _directories(entries: list[Any], files: RepositoryFiles) -> list[str]:
    excluded = [text_at(entry, "path") for entry in entries if lookup(entry, "exclude") is True]
    included = (
        text_at(entry, "path") for entry in entries if lookup(entry, "exclude") is not True
    )
    found = {directory for pattern in included for directory in files.directories(pattern)}
    return sorted(item for item in found if not any(_matches(item, each) for each in excluded))


def _matches(directory: str, pattern: str) -> bool:
    names, globs = directory.split("/"), pattern.split("/")
    return len(names) == len(globs) and all(map(fnmatchcase, names, globs, strict=True))


def _directory_element(directory: str, *, is_go: bool) -> dict[str, str]:
    name = posixpath.basename(directory)
    normalized = re.sub(r"[^a-z0-9.-]", "-", name.lower()).strip("-.")
    element = {"path.basename": name, "path.basenameNormalized": normalized}
    if is_go:
        return {**element, "path.path": directory}
    segments = {f"path[{index}]": item for index, item in enumerate(directory.split("/"))}
    return {**element, **segments, "path": directory}


@define(kw_only=True)
class _Filler:
    """Fills in the parameters of one ApplicationSet, up to `_MAX_GROWTH` characters in all."""

    is_go: bool
    _growth: int = 0

    @property
    def _parameter(self) -> re.Pattern[str]:
        return _GO_PARAMETER if self.is_go else _PLAIN_PARAMETER

    def names_in(self, text: str) -> Iterator[str]:
        return (match["name"] for match in self._parameter.finditer(text))

    def fill_in(self, element: _Element, text: str) -> str:
        if self.is_go and _CHANGES_DOT.search(text):
            return text
        return self._parameter.sub(partial(self._value_of, element), text)

    def _value_of(self, element: _Element, match: re.Match[str]) -> str:
        value, default = element.get(match["name"]), match.groupdict().get("default")
        if default is not None and value in (None, ""):
            return default
        if value is None:
            return match[0]
        self._growth += len(value)
        if self._growth > _MAX_GROWTH:
            limit = f"{_MAX_GROWTH >> 20} MiB"
            raise InputError(f"its parameters add more than {limit}, which is memqos' limit")
        return value
