"""Find the kubelet settings that an input names, wherever they are.

memqos cannot know every way to configure kubelet. But if an input names a setting for which no
parser returned a value, memqos can refuse it instead of checking the wrong configuration. Such a
setting is *unread*. Comments, labels and the arguments of other components do not count.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterator, Mapping
from typing import Final, NamedTuple

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import member
from memqos.formats.text_encoding import decode_text
from memqos.kubelet.sources.settings.names import (
    OTHER_COMPONENT,
    OTHER_PROGRAM,
    SETTINGS_BY_NAME,
    find_setting_names,
)


#: The reader of kind's cluster file searches it by itself, because kind ignores some patches.
KIND_API_VERSION: Final = "kind.x-k8s.io/v1alpha4"
#: A key, kind, name or path segment whose object is not about kubelet.
_UNRELATED_NAME: Final = rf"""(?ix)
    # apiServer, kube-apiserver-arg, KubeProxyConfiguration, kube-apiserver.yaml
    (?:kube-?)? (?:cloud-)? (?:{OTHER_COMPONENT})
      (?:-?(?:extra-?)?args?\+?|config(?:uration)?|\.yaml)?
    # Short names of components: api in k0s, kube-controller-arg in k3s
    | (?:kube-)?api | kube-(?:cloud-)?controller(?:-arg\+?)?
    # labels and node-taint, which can hold cpu-manager-policy=static
    | (?:match|node-?)?(?:label|taint)s?\+? | nodeSelector | tags
    # Prose, and the records of earlier changes to an object
    | description | managedFields | last-applied-configuration
"""

#: The keys and list indexes that lead to a value.
type _Keys = tuple[str | int, ...]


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


class _Text(NamedTuple):
    """A key or a string value in plain data."""

    content: str
    keys: _Keys
    is_key: bool


def settings_in_text(text: str, active: str | None = None) -> list[NamedSetting]:
    """Return the last place where a command line, unit, script or TOML file names each setting.

    Args:
        text: The file.
        active: The part of it that is in effect, if some lines are overridden.
    """
    # A later assignment overrides an earlier one, so the last place is the one to report.
    places = {name: NamedSetting(name, line) for name, line in find_setting_names(text)}
    if active is None:
        return list(places.values())
    active_names = {name for name, _ in find_setting_names(active)}
    return [place for place in places.values() if place.name in active_names]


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
    return _first_mentions(value, locate, path, skip, scan_string=_scan_yaml_or_text)


def first_setting(data: bytes) -> NamedSetting | None:
    """Return the first setting that a file in any format names, or None."""
    # Terraform and RKE write the names of flags with underscores.
    text = decode_text(data).replace("_", "-")
    places = _scan_yaml_or_text(text, skip=())
    return places[0] if places else None


def _first_mentions(
    value: object,
    locate: Callable[[str], int | None],
    root: str,
    skip: Container[str],
    *,
    scan_string: Callable[[str, Container[str]], list[NamedSetting]],
) -> list[NamedSetting]:
    """Scan the keys of plain data as text, and its string values with `scan_string`."""
    found: dict[str, NamedSetting] = {}
    for content, keys, is_key in _relevant_texts(value, ()):
        # A key sets its value, so it is scanned as an assignment.
        mentions = _scan_text(f"{content}=", skip) if is_key else scan_string(content, skip)
        for mention in mentions:
            if mention.name in found:
                continue
            path = _json_path(root, keys)
            if not is_key:  # For `locate`, an index into a string selects one of its lines.
                path += f"[{mention.line}]"
            found[mention.name] = NamedSetting(mention.name, locate(path))
    return list(found.values())


def _json_path(root: str, keys: _Keys) -> str:
    path = root
    for key in keys:
        path = f"{path}[{key}]" if isinstance(key, int) else member(path, key)
    return path


def _scan_text(text: str, skip: Container[str]) -> list[NamedSetting]:
    return [
        NamedSetting(name, line)
        for name, line in find_setting_names(text)
        if SETTINGS_BY_NAME[name] not in skip
    ]


def _scan_yaml_or_text(text: str, skip: Container[str]) -> list[NamedSetting]:
    """Scan a string that may hold YAML, whose structure shows which names are unrelated.

    For example, kind embeds patches for kubeadm, which can set the scheduler's feature gates.
    Strings inside that YAML are not parsed again.
    """
    mentions = _scan_text(text, skip)
    if not mentions:
        return []
    try:
        documents = parse_documents(text.encode("utf-8", "replace"), "")
    except InputError:
        return mentions
    if not all(isinstance(document.data, (dict, list)) for document in documents):
        return mentions
    relevant = []
    for document in documents:
        relevant += _first_mentions(
            document.data, document.locate, "$", skip, scan_string=_scan_text
        )
    return [NamedSetting(mention.name, mention.line or 1) for mention in relevant]


# Which parts of plain data can be about kubelet


def _relevant_texts(value: object, keys: _Keys) -> Iterator[_Text]:
    """Yield the keys and strings in the value at `keys`, and skip the unrelated parts."""
    if isinstance(value, str):
        yield _Text(value, keys, is_key=False)
    elif isinstance(value, list) and not _is_other_command(value):
        for index, item in enumerate(value):
            yield from _relevant_texts(item, (*keys, index))
    elif isinstance(value, dict) and not _is_unrelated_object(value):
        if not keys and value.get("apiVersion") == KIND_API_VERSION:
            return
        if "name" in value and "value" in value:
            # {name: reserved-cpus, value: "0"} is an assignment, as in kubeadm's arguments.
            value = {**value, "name": f"{value['name']}="}
        for key, child in value.items():
            if child is not None and not _has_unrelated_name(key):
                child_keys = (*keys, str(key))
                yield _Text(str(key), child_keys, is_key=True)
                yield from _relevant_texts(child, child_keys)


def _is_other_command(words: list[object]) -> bool:
    """Return whether a list is a command such as ``[kube-controller-manager, --v=2]``."""
    program = words[0] if words and isinstance(words[0], str) else ""
    return bool(re.fullmatch(rf"[\w/]*{OTHER_PROGRAM}", program))


def _is_unrelated_object(value: Mapping[str, object]) -> bool:
    """Return whether an object's kind, path or name shows that it does not configure kubelet."""
    # The name of a container or a variable says what it is for. A node pool can have any name.
    name = None if value.keys().isdisjoint(("args", "command", "value")) else value.get("name")
    return _has_unrelated_name(value.get("kind"), value.get("path"), name)


def _has_unrelated_name(*names: object) -> bool:
    """Return whether a name, or a segment of a path, is about something other than kubelet."""
    segments = (part for name in names if isinstance(name, str) for part in name.split("/"))
    return any(re.fullmatch(_UNRELATED_NAME, segment) for segment in segments)
