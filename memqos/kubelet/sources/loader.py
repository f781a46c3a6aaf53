"""Load a kubelet configuration from any supported format.

The input is first parsed as YAML or JSON, and `distribution_formats` extracts the kubelet
settings. If that finds no settings, the `text_formats` module tries formats such as command lines
and systemd units. Input that neither module recognizes is an error. The `unread` module
then finds the settings that the input names in any other place.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial, reduce
from itertools import chain
from typing import Any, Final

from attrs import evolve

from memqos.base.versions import match_talos_version
from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import UnknownFieldError, has_known_field, unknown_fields
from memqos.formats.documents import Document, parse_documents, wrap_mapping
from memqos.formats.talos import active_resources, installer_tag, is_machine_resource
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.sources.clusters import stated_version, tool_defaults
from memqos.kubelet.sources.distribution_formats import (
    Field,
    RefusedSettingError,
    extract,
    require_one_pool,
    unrelated_talos_patch,
)
from memqos.kubelet.sources.field_types import Decoding, check_types
from memqos.kubelet.sources.flags import FlagError
from memqos.kubelet.sources.fragment import (
    CONFIGZ_HINT,
    KIND,
    SETTINGS_HINT,
    ConfigFragment,
    apply_overlay,
    reserialize,
)
from memqos.kubelet.sources.talos_patch import TalosPatchError
from memqos.kubelet.sources.unread import first_setting, settings_in_data


_FLAGS_ONLY_NOTE: Final = (
    "this result assumes kubelet's defaults for settings that the flags do not specify"
)
#: The ConfigMap keys of kubeadm and k0s, and common file names.
_KUBELET_KEYS: Final = (
    "kubelet",
    "kubeletConfiguration",
    "kubelet.yaml",
    "kubelet.conf",
    "kubelet-config.yaml",
)
#: ConfigMap keys that HyperShift uses for kubelet, but other programs use too.
_GENERIC_KEYS: Final = ("config", "config.yaml")
_TOP_LEVEL_KIND: Final = rb"""(?m)^(?:kind|[{ ]{1,4}"kind"): *["']?(\w+)"""
#: Node pools whose kubelet settings can be in an object of another kind.
_INHERITING_KINDS: Final = ("EC2NodeClass", "NodePool")
#: Top-level keys of unsupported formats that are valid YAML.
_UNSUPPORTED_KEYS: Final = {
    "write_files": "cloud-init user data",
    "bootcmd": "cloud-init user data",
    "runcmd": "cloud-init user data",
    "ignition": "Ignition",
    "variant": "Butane",
    "MIME-Version": "MIME user data",
    "REVISION": "Helm release output",
}


def parse_kubelet(config: str | Mapping[str, Any]) -> KubeletConfig:
    """Parse a kubelet configuration in any format listed in ``docs/inputs.md``.

    Source: ``SetDefaults_KubeletConfiguration`` and ``AddKubeletConfigFlags`` in kubelet.

    >>> from memqos import plan_cgroups
    >>> config = parse_kubelet({"memoryThrottlingFactor": 1.5})
    >>> plan_cgroups(config, kubelet_version="1.37").kubelet_starts
    False

    Args:
        config: The content of a file, or a decoded document. A mapping of KubeletConfiguration
            fields does not need a ``kind``.

    Returns:
        The effective configuration, to pass to a check. The check's report lists the assumptions.

    Raises:
        InputError: The format is not supported, a field is invalid, or the input names a
            setting in a place that memqos does not read.
        TypeError: The argument is neither a string nor a mapping.
    """
    if isinstance(config, str):
        return _parse_checked(parse_fragment(config.encode("utf-8", "replace"), "text"), "text")
    document = wrap_mapping(config, "config")
    documents = _unwrap_talosctl([document])
    fragment = _extract_all(documents)
    if fragment is None and "kind" in config:
        raise InputError(f"{_describe([document])}. {CONFIGZ_HINT}")
    fragment = fragment or ConfigFragment(fields=document.data)
    return _parse_checked(_with_unread(fragment, documents), "mapping")


def _parse_checked(config: ConfigFragment, source: str) -> KubeletConfig:
    """Parse the settings that memqos uses, and record the faults of the others for the checks."""
    return with_source(config.parse(source), faults=check_passed_types(config, source).faults)


def check_passed_types(
    config: ConfigFragment, source: str, *, is_drop_in: bool = False
) -> ConfigFragment:
    """Apply `check_types` to the result of `parse_fragment`.

    The settings count as a patch unless they are a file of their own that has an ``apiVersion``.
    """
    is_whole_file = "apiVersion" in (config.fields or ()) and not config.fields_setting
    return check_types(config, source, Decoding(is_patch=is_drop_in or not is_whole_file))


def parse_fragment(
    data: bytes, source: str, *, is_drop_in: bool = False, follows_talos: bool = False
) -> ConfigFragment:
    """Return the kubelet settings in a file, ready to be merged with those of other files.

    Args:
        data: The content of the file.
        source: Its name, for error messages.
        is_drop_in: Whether kubelet reads the file as a drop-in, which must not repeat a key.
        follows_talos: Whether the file follows a Talos configuration, and so can be any patch.

    Raises:
        InputError: The format is not supported, or the settings are ambiguous. For example, the
            file has node pools with different settings.
    """
    try:
        config = _parse(data, source, is_drop_in=is_drop_in, follows_talos=follows_talos)
    except RecursionError:
        raise InputError("the file is nested too deeply", source=source) from None
    except InputError as error:
        says_what_to_do = isinstance(error, (FlagError, UnknownFieldError, TalosPatchError))
        if not says_what_to_do:
            separator = " " if error.message.endswith("?") else ". "
            error.message += f"{separator}{_what_to_pass(error, data)}"
        raise error.locate(source=source) from None
    config = evolve(config, unread=tuple(place._replace(source=source) for place in config.unread))
    if config.fields is None and not (config.notes or config.referenced_files or config.is_talos):
        return evolve(config, notes=(_FLAGS_ONLY_NOTE,))
    return config


def _what_to_pass(error: InputError, data: bytes) -> str:
    """Say what to pass instead of a refused file. Only a kubelet that runs serves configz."""
    if isinstance(error, RefusedSettingError):
        return SETTINGS_HINT
    is_own_format = re.findall(_TOP_LEVEL_KIND, data) == [KIND.encode()]
    if is_own_format and error.line:
        return CONFIGZ_HINT
    place = first_setting(data)
    if place is None:
        return CONFIGZ_HINT
    return f"The file mentions {place.name} on line {place.line}. {SETTINGS_HINT}"


def _parse(data: bytes, source: str, *, is_drop_in: bool, follows_talos: bool) -> ConfigFragment:
    try:
        documents = _unwrap_talosctl(parse_documents(data, source))
    except InputError as error:
        failure = error
        if (config := _parse_leniently(data, source)) is not None:
            if not is_drop_in:
                return config
            failure.message += " in a drop-in, or kubelet refuses to start"
    else:
        if (config := _extract_all(documents, follows_talos=follows_talos)) is not None:
            return _with_unread(config, documents)
        if follows_talos and any(map(_is_json_patch, documents)):
            raise TalosPatchError("is a list of JSON Patch operations")
        failure = InputError(_describe(documents))
    from memqos.kubelet.sources.text_formats import parse_text  # noqa: PLC0415 - slow to import

    config = parse_text(data.decode("utf-8-sig", "replace"))
    if config is None:
        raise failure
    return config


def _is_json_patch(document: Document) -> bool:
    data = document.data
    return isinstance(data, list) and any(fields.lookup(item, "op") for item in data)


def _unwrap_talosctl(documents: Sequence[Document]) -> list[Document]:
    """Move the active configuration out of the resources of ``talosctl get machineconfig``."""
    unwrapped = [
        evolve(item, data={**item.data, "spec": None}) if is_machine_resource(item.data) else item
        for item in documents
    ]
    for index in active_resources([item.data for item in documents]).values():
        unwrapped += _spec_documents(documents[index])
    return unwrapped


def _spec_documents(resource: Document) -> list[Document]:
    """Return the documents in a resource's ``spec``, with line numbers of the enclosing file."""
    spec = resource.data.get("spec")
    if not isinstance(spec, str):
        return [
            evolve(resource, data=spec, locate=lambda path: resource.locate(f"$.spec{path[1:]}"))
        ]

    def locate(document: Document, path: str) -> int | None:
        return resource.locate(f"$.spec[{document.locate(path) or 1}]")

    try:
        documents = parse_documents(spec.encode("utf-8", "replace"), "")
    except InputError as error:
        raise InputError(error.message, path="$.spec", line=resource.locate("$.spec")) from None
    return [evolve(item, locate=partial(locate, item)) for item in documents]


def _parse_leniently(data: bytes, source: str) -> ConfigFragment | None:
    """Read a KubeletConfiguration that repeats a key; None if the data is anything else.

    Source: ``DecodeKubeletConfiguration`` falls back to lenient decoding. Drop-ins do not.
    """
    try:
        (document,) = parse_documents(data, source, allow_repeated_keys=True)
        if fields.lookup(document.data, "kind") != KIND:
            return None
        if data.lstrip().startswith(b"{"):
            document = evolve(document, data=json.loads(data, object_pairs_hook=merge_members))
    except (InputError, ValueError):
        return None
    config = _extract_all([document])
    notes = repeated_key_notes(document, source)
    return config and _with_unread(evolve(config, notes=(*config.notes, *notes)), [document])


def repeated_key_notes(document: Document, source: str) -> tuple[str, ...]:
    """Return a note if a document of the file `source` repeats a key."""
    keys = dict.fromkeys(
        str(key) for _, key in document.repeated_keys if fields.is_field_name(key)
    )
    note = f"{source} repeats a key ({', '.join(keys)}). Later values override earlier ones"
    return (note,) if document.repeated_keys else ()


def merge_members(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object as Go does: a repeated object is merged, whereas YAML replaces it."""
    members: dict[str, Any] = {}
    for key, value in pairs:
        earlier = members.get(key)
        if isinstance(earlier, dict) and isinstance(value, dict):
            members[key] = merge_members([*earlier.items(), *value.items()])
        elif earlier is not None and type(earlier) is not type(value):
            raise ValueError("Go also decodes the earlier value, which can have the wrong type")
        elif earlier in (None, value) or isinstance(value, (str, int, float)):
            members[key] = value
        else:
            raise ValueError("the effect of a repeated list depends on its Go type")
    return members


def _with_unread(config: ConfigFragment, documents: Sequence[Document]) -> ConfigFragment:
    stated = config.stated_settings
    places = (settings_in_data(item.data, item.locate, skip=stated) for item in documents)
    return evolve(config, unread=tuple(chain.from_iterable(places)))


def _extract_all(
    documents: Sequence[Document], *, follows_talos: bool = False
) -> ConfigFragment | None:
    """Combine the settings in the documents of one file; None if there are none."""
    objects: list[Field] = []
    for document in documents:
        if isinstance(document.data, str):  # a prompt or a script above a document separator
            return None
        try:
            objects += _objects(document)
        except InputError as error:
            raise error.locate(line=document.locate(error.path or "$")) from None
    by_kind: dict[str, list[ConfigFragment]] = {}
    for item, pool in extract(objects):
        by_kind.setdefault(str(item.value.get("kind")), []).append(pool)
    configs = []
    for kind, pools in by_kind.items():
        if kind not in _INHERITING_KINDS or any(pool.fields for pool in pools):
            configs += pools
    if any(map(_is_kubeadm_input, documents)):
        configs = [reserialize(config) for config in configs]
    config_maps = [item for item in objects if item.value.get("kind") == "ConfigMap"]
    config = _select(configs, config_maps) or tool_defaults(objects)
    if config is None and follows_talos:
        config = unrelated_talos_patch(objects)
    elif config and config.is_talos and config.fields is None:
        # A WorkloadResourceConfig without a kubelet section is still a patch.
        patch = unrelated_talos_patch(objects)
        config = apply_overlay(patch, config) if patch else config
    tag = next(filter(None, (installer_tag(item.value) for item in objects)), "")
    return config and evolve(
        config, minor_version=stated_version(objects), talos_version=match_talos_version(tag)
    )


def _is_kubeadm_input(document: Document) -> bool:
    data = document.data
    return isinstance(data, dict) and str(data.get("apiVersion")).startswith("kubeadm.k8s.io/")


def _select(configs: list[ConfigFragment], config_maps: Sequence[Field]) -> ConfigFragment | None:
    """Combine a file's configurations, using its ConfigMaps only if no other object has fields."""
    # A ConfigMap can hold any text, so it never competes with a typed object.
    if all(config.fields is None for config in configs):
        keys = _KUBELET_KEYS if configs else _KUBELET_KEYS + _GENERIC_KEYS
        configs += [config for item in config_maps for config in _extract_config_map(item, keys)]
    elif any(item.get("data", "kubelet").value for item in config_maps):
        note = (
            "a ConfigMap with a kubelet key was ignored, "
            "because the file contains another kubelet configuration"
        )
        configs = [evolve(config, notes=(*config.notes, note)) for config in configs]
    if all(config.is_partial and not config.fields and not config.flags for config in configs):
        # Node pools without settings say nothing about kubelet.
        configs = [config for config in configs if config.fields is None or config.defaults]
    return _combine(configs) if configs else None


def _objects(document: Document) -> list[Field]:
    """Return the object in a document, or the items of a ``kubectl get`` list."""
    if not isinstance(document.data, dict):
        return []
    root = Field(document.data, "$", document.locate)
    kind = document.data.get("kind")
    for key, name in _UNSUPPORTED_KEYS.items():
        if kind is None and key in document.data:
            raise InputError(f"{name} is not supported")
    if str(kind).endswith("List") and isinstance(document.data.get("items"), list):
        return [item for item in root.get("items").elements() if isinstance(item.value, dict)]
    return [root]


def _extract_config_map(config_map: Field, keys: Sequence[str]) -> Iterator[ConfigFragment]:
    for key in keys:
        text = config_map.get("data", key)
        try:
            documents = text.documents() if text.value else []
        except InputError:
            if key in _KUBELET_KEYS:
                raise
            continue  # the configuration of another program
        typed = [item for item in documents if fields.lookup(item.value, "kind")]
        for _, config in extract(typed):
            # kubeadm and k0s decode the text, and write a new file for kubelet.
            is_rewritten = key in ("kubelet", "kubeletConfiguration")
            yield reserialize(config) if is_rewritten else config


def _combine(configs: Sequence[ConfigFragment]) -> ConfigFragment:
    """Merge a file's KubeletConfiguration with any kubelet flags in the same file."""
    parts = [config for config in configs if config.fields is not None]
    if len(parts) > 1:
        raise InputError(
            f"the file has {len(parts)} KubeletConfigurations or node pools. Pass only one"
        )
    if flag_sets := [config for config in configs if config.fields is None]:
        parts.append(require_one_pool(flag_sets))
    return reduce(apply_overlay, parts)


def _describe(documents: Sequence[Document]) -> str:
    """Describe an unsupported input for an error message, without revealing its values."""
    if not documents:
        return "the file is empty"
    data = documents[0].data
    if not isinstance(data, dict):
        return "the file contains neither an object nor kubelet's flags"
    kind = data.get("kind")
    if not fields.is_field_name(kind):
        keys = ", ".join([key for key in data if fields.is_field_name(key)][:4])
        problem = "the document is an object without a kind"
        problem += f" (its keys include {keys})" if keys else ""
        # With a kind, another tool's settings would pass for kubelet's complete configuration.
        if not has_known_field(KIND, data) or any(unknown_fields(KIND, data)):
            return problem
        return (
            f"{problem}. If it configures kubelet, add 'kind: {KIND}'. If it is a patch, also "
            "name the file *.conf"
        )
    if kind == "KubeletConfig":
        return "the KubeletConfig has no spec.kubeletConfig"
    if kind == "Status" and "message" in data:
        return f"the document is an API server error: {str(data['message'])[:80]!r}"
    if kind == "PerformanceProfile":
        return (
            "a PerformanceProfile is not supported. "
            "Use the KubeletConfig that it generates, kubeletconfig/performance-NAME"
        )
    if kind == KIND:
        return "there is unexpected plain text between the documents"
    hint = f" (did you mean {KIND}?)" if nearest(str(kind), [KIND], 0.8) else ""
    return f"memqos found no kubelet configuration in an object of kind {kind!r}{hint}"
