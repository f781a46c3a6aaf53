"""Leave out the parts of a kustomization that memqos cannot have, so that the rest can be built.

That is safe only for a part that merely adds objects or keys: a remote resource or base, a remote
file of a generator, and the Secrets that KSOPS decrypts. A remote component, patch or transformer
can change the local objects, and so can any other plugin.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from attrs import frozen

from memqos.formats.fields import is_ciphertext, list_at, lookup, text_at
from memqos.manifests.documents.objects import is_secret
from memqos.repository.kustomizations.fields import is_remote, key_in


#: As a `MissingPart.key`, this stands for every key that the object does not have.
OTHER_KEYS = "*"
_GENERATED_KINDS = {"configmapgenerator": "ConfigMap", "secretgenerator": "Secret"}
# The path of a size, or of a field that can hold one: "spec.containers.[name=a].resources.limits",
# "spec.values.memoryLimit" or "spec.template.spec.containers.0".
_PATH_OF_SIZE = re.compile(
    r"(?i)memory|(?:^|\.)(?:spec|template|values|resources|requests|limits)$"
    r"|containers(?:\.[^.]*|\.\[[^]]*\])?$"
)


@frozen
class MissingPart:
    """Something that was left out of a build.

    Attributes:
        url: Where it is. That is empty for a Secret of KSOPS, and for `OTHER_KEYS`.
        kind: The kind of its object, or an empty string if it can have any objects.
        name: The name of that object, without any prefix or suffix.
        key: The key that the object lacks, or an empty string if that can be any.
        overrides: Whether it is a Secret of KSOPS that changes one of the same name in a base.
    """

    url: str
    kind: str = ""
    name: str = ""
    key: str = ""
    overrides: bool = False

    @property
    def has_any_objects(self) -> bool:
        """Whether it is a resource or a base."""
        return not self.kind

    def is_in(self, kind: str, name: str) -> bool:
        """Return whether it is part of an object, whose name can have a prefix and a suffix."""
        return self.kind == kind and self.name in name


def without_remote_parts(data: object) -> tuple[object, list[MissingPart]]:
    """Return a kustomization without its remote resources and files of generators, and then those.

    >>> without_remote_parts({"resources": ["a.yaml", "github.com/shop/base"]})[0]
    {'resources': ['a.yaml']}
    """
    if not isinstance(data, dict):
        return data, []
    rest = dict(data)
    parts: list[MissingPart] = []
    for key, items in data.items():
        field = str(key).casefold()  # Go ignores the case of keys.
        if not isinstance(items, list):
            continue
        if field in ("bases", "resources"):
            parts += map(MissingPart, filter(_is_download, items))
            rest[key] = [item for item in items if not _is_download(item)]
        elif field in _GENERATED_KINDS:
            rest[key] = [
                _without_remote_files(item, _GENERATED_KINDS[field], parts) for item in items
            ]
    return (rest, parts) if parts else (data, [])


def _without_remote_files(generator: Any, kind: str, parts: list[MissingPart]) -> object:
    """Return a generator without its remote files, and add those to `parts`."""
    for field in ("files", "envs"):
        key = key_in(generator, field)
        local = []
        for item in list_at(generator, key):
            # A file is written as URL or as KEY=URL.
            name, _, url = str(item).partition("=") if field == "files" else ("", "", item)
            if _is_download(url):
                parts.append(MissingPart(url, kind, text_at(generator, "name"), name))
            elif _is_download(item):
                last = item.rpartition("/")[2]
                parts.append(MissingPart(item, kind, text_at(generator, "name"), last))
            else:
                local.append(item)
        if local != list_at(generator, key):
            generator = {**generator, key: local}
    return generator


def _is_download(location: object) -> bool:
    # A file:// URL leaves the repository, so the loader must see it, and refuse it.
    return isinstance(location, str) and is_remote(location) and "file://" not in location.lower()


def ksops_files(configs: Sequence[object]) -> list[str] | None:
    """Return the files with the objects of some generators, or None unless all are KSOPS."""
    if not configs or not all(map(_is_ksops, configs)):
        return None
    return [str(file) for config in configs for file in list_at(config, "files")]


def _is_ksops(config: object) -> bool:
    return lookup(config, "kind") == "ksops" and text_at(config, "apiVersion").startswith(
        "viaduct.ai/"
    )


def ksops_secrets(
    configs: Sequence[object], objects: Sequence[object]
) -> list[MissingPart] | None:
    """Return what KSOPS generates, or None unless the objects in its files are plainly Secrets."""
    if not all(is_secret(item) and not lookup(item, "items") for item in objects):
        return None
    generated = [item for config in configs for item in list_at(config, "secretFrom")]
    return list(map(_secret_of, (*objects, *generated)))


def _secret_of(secret: object) -> MissingPart:
    behavior = lookup(secret, "metadata", "annotations", "kustomize.config.k8s.io/behavior")
    name = text_at(secret, "metadata", "name")
    name = "" if is_ciphertext(name) else name  # It can then be any Secret.
    return MissingPart("", "Secret", name, overrides=behavior not in (None, "create"))


def may_replace_size(replacements: Iterable[object]) -> bool:
    """Return whether one of some replacements can write a request or limit."""
    return any(map(_PATH_OF_SIZE.search, replaced_paths(replacements)))


def replaced_paths(replacements: Iterable[object]) -> Iterator[str]:
    """Yield the path of each field that some replacements write."""
    targets = (each for item in replacements for each in list_at(item, key_in(item, "targets")))
    return (str(path) for each in targets for path in list_at(each, key_in(each, "fieldPaths")))


def remote_urls(parts: Iterable[MissingPart]) -> Iterator[str]:
    """Yield the location of each part that is remote."""
    return (part.url for part in parts if part.url)
