"""Load a kubelet configuration from any supported format.

The input is first parsed as YAML or JSON, and `distribution_formats` extracts the kubelet
settings. If that finds no settings, the `text_formats` module tries formats such as command lines
and systemd units. Input that neither module recognizes is an error. The `unread` module
then finds the settings that the input names in any other place.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Any, Final

from attrs import evolve

from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.api_fields import UnknownFieldError, has_known_field, unknown_fields
from memqos.formats.documents import Document, parse_documents, wrap_mapping
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.sources.distribution_formats import RefusedSettingError
from memqos.kubelet.sources.field_types import Decoding, check_types
from memqos.kubelet.sources.file_objects import extract_settings
from memqos.kubelet.sources.flags import FlagError
from memqos.kubelet.sources.fragment import CONFIGZ_HINT, KIND, SETTINGS_HINT, ConfigFragment
from memqos.kubelet.sources.repeated_keys import merge_members, repeated_key_notes
from memqos.kubelet.sources.talos_patch import TalosPatchError
from memqos.kubelet.sources.talosctl_output import unwrap_talosctl
from memqos.kubelet.sources.unread import first_setting, settings_in_data


_FLAGS_ONLY_NOTE: Final = (
    "this result assumes kubelet's defaults for settings that the flags do not specify"
)
_TOP_LEVEL_KIND: Final = rb"""(?m)^(?:kind|[{ ]{1,4}"kind"): *["']?(\w+)"""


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
    documents = unwrap_talosctl([document])
    fragment = extract_settings(documents)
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
        documents = unwrap_talosctl(parse_documents(data, source))
    except InputError as error:
        failure = error
        if (config := _parse_leniently(data, source)) is not None:
            if not is_drop_in:
                return config
            failure.message += " in a drop-in, or kubelet refuses to start"
    else:
        if (config := extract_settings(documents, follows_talos=follows_talos)) is not None:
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
    config = extract_settings([document])
    notes = repeated_key_notes(document, source)
    return config and _with_unread(evolve(config, notes=(*config.notes, *notes)), [document])


def _with_unread(config: ConfigFragment, documents: Sequence[Document]) -> ConfigFragment:
    stated = config.stated_settings
    places = (settings_in_data(item.data, item.locate, skip=stated) for item in documents)
    return evolve(config, unread=tuple(chain.from_iterable(places)))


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
