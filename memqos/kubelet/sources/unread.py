"""Find the kubelet settings that an input names, wherever they are.

memqos cannot know every way to configure kubelet, but it can tell that an input names a setting
that no extractor returned. Comments, labels and the arguments of other components do not count.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Final, NamedTuple, Union

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import member
from memqos.kubelet.sources.setting_names import (
    OTHER_COMPONENT,
    OTHER_PROGRAM,
    SETTINGS_BY_NAME,
    find_setting_names,
)


#: A key, kind, name or path segment whose object is not about kubelet.
_UNRELATED_NAME: Final = rf"""(?ix)
    (?:kube-?)? (?:cloud-)? (?:{OTHER_COMPONENT})
      (?:-?(?:extra-?)?args?\+?|config(?:uration)?|\.yaml)?
    | (?:kube-)?api | kube-(?:cloud-)?controller(?:-arg\+?)?
    | (?:match|node-?)?(?:label|taint)s?\+? | nodeSelector | tags
    | description | managedFields | last-applied-configuration
"""

_Keys = tuple[Union[str, int], ...]


class NamedSetting(NamedTuple):
    """A place where an input names a setting that memqos models.

    Attributes:
        name: The field, flag or gate, as it is written.
        line: The 1-based line, if known.
        source: The name of the file, if known.
    """

    name: str
    line: int | None
    source: str | None = None

    @property
    def setting(self) -> str:
        """The KubeletConfiguration field, or `QOS_GATE`."""
        return SETTINGS_BY_NAME[self.name]


def settings_in_text(text: str, active: str | None = None) -> list[NamedSetting]:
    """Return the last place where a command line, unit, script or TOML file names each setting.

    Args:
        text: The file.
        active: The part of it that is in effect, if some lines are overridden.
    """
    places = {name: NamedSetting(name, line) for name, line in find_setting_names(text)}
    names = places if active is None else {name for name, _ in find_setting_names(active)}
    return [place for name, place in places.items() if name in names]


def settings_in_data(
    value: object,
    locate: Callable[[str], int | None],
    path: str = "$",
    *,
    skip: Container[str] = (),
) -> list[NamedSetting]:
    """Return the first place where plain data names each setting, in a key or inside a string.

    Args:
        value: The data.
        locate: Returns the line number of a JSON path.
        path: The JSON path of `value`.
        skip: The settings to leave out; see `NamedSetting.setting`.
    """
    return _locate_first_mentions(_walk(value, (), skip, parses_strings=True), locate, path)


def first_setting(data: bytes) -> NamedSetting | None:
    """Return the first setting that a file in any format names, or None."""
    # Terraform and RKE write the names of flags with underscores.
    text = data.decode("utf-8-sig", "replace").replace("_", "-")
    places = _scan_string(text, (), parses=True)
    return NamedSetting(*places[0]) if places else None


def _locate_first_mentions(
    places: Iterator[tuple[str, _Keys]], locate: Callable[[str], int | None], root: str
) -> list[NamedSetting]:
    found: dict[str, NamedSetting] = {}
    for name, keys in places:
        if name not in found:
            path = root
            for key in keys:
                path = f"{path}[{key}]" if isinstance(key, int) else member(path, key)
            found[name] = NamedSetting(name, locate(path))
    return list(found.values())


def _walk(
    value: object, keys: _Keys, skip: Container[str], *, parses_strings: bool
) -> Iterator[tuple[str, _Keys]]:
    """Yield each name with the keys that lead to it. In a string, the last key is its line."""
    children: Iterable[tuple[str | int, object]] = ()
    if isinstance(value, str):
        for name, line in _scan_string(value, skip, parses=parses_strings):
            yield name, (*keys, line)
    elif isinstance(value, list) and not _is_other_command(value):
        children = enumerate(value)
    elif isinstance(value, dict) and not _is_unrelated_object(value):
        if "value" in value and "name" in value:  # an argument of kubeadm, or a variable
            value = {**value, "name": f"{value['name']}="}
        children = [
            (str(key), child)
            for key, child in value.items()
            if child is not None and not _is_unrelated(key)
        ]
    for key, child in children:
        if isinstance(key, str):
            names = (
                name
                for name, _ in find_setting_names(f"{key}=")
                if SETTINGS_BY_NAME[name] not in skip
            )
            yield from ((name, (*keys, key)) for name in names)
        yield from _walk(child, (*keys, key), skip, parses_strings=parses_strings)


def _is_other_command(words: list[object]) -> bool:
    program = words[0] if words and isinstance(words[0], str) else ""
    return bool(re.fullmatch(rf"[\w/]*{OTHER_PROGRAM}", program))


def _is_unrelated_object(value: Mapping[str, object]) -> bool:
    """Return whether an object's kind, path or name shows that it does not configure kubelet."""
    # The name of a container or a variable says what it is for. A node pool can have any name.
    name = None if value.keys().isdisjoint(("args", "command", "value")) else value.get("name")
    return _is_unrelated(value.get("kind"), value.get("path"), name)


def _is_unrelated(*names: object) -> bool:
    """Return whether a name, or a segment of a path, is about something other than kubelet."""
    segments = (part for name in names if isinstance(name, str) for part in name.split("/"))
    return any(re.fullmatch(_UNRELATED_NAME, segment) for segment in segments)


def _scan_string(text: str, skip: Container[str], *, parses: bool) -> list[tuple[str, int]]:
    """Find the names in a string. If it holds YAML, its structure shows which are unrelated."""
    places = [
        (name, line)
        for name, line in find_setting_names(text)
        if SETTINGS_BY_NAME[name] not in skip
    ]
    if not places or not parses:
        return places
    try:
        documents = parse_documents(text.encode("utf-8", "replace"), "")
    except InputError:
        return places
    if not all(isinstance(document.data, (dict, list)) for document in documents):
        return places
    return [
        (place.name, place.line or 1)
        for document in documents
        for place in _locate_first_mentions(
            _walk(document.data, (), skip, parses_strings=False), document.locate, "$"
        )
    ]
