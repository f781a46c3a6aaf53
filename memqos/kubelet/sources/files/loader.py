"""Load the kubelet configuration that a user passes, in any supported format.

Nothing says which format a file has, so the loader first tries YAML or JSON objects, and then text
such as a command line or a systemd unit. The result is a *fragment*, which can still be merged
with those of other files. It lists as *unread* the settings that the file names in a place that
memqos does not interpret, so that they are refused instead of silently ignored.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Any, Final

from attrs import evolve

from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import Document, parse_documents, wrap_mapping
from memqos.formats.text_encoding import decode_text
from memqos.kubelet.config import FIELDS, KubeletConfig, with_source
from memqos.kubelet.sources.files.objects import extract_settings
from memqos.kubelet.sources.files.refusals import (
    describe_unsupported,
    has_only_kubelet_fields,
    message_with_remedy,
    refuse_eks_user_data,
    unsupported_file,
)
from memqos.kubelet.sources.files.repeated_keys import merge_members, repeated_key_notes
from memqos.kubelet.sources.files.talosctl_output import unwrap_talosctl
from memqos.kubelet.sources.settings.effective import effective_config
from memqos.kubelet.sources.settings.field_types import Decoding, check_types
from memqos.kubelet.sources.settings.fragment import (
    CONFIGZ_HINT,
    KIND,
    NO_FILE_DEFAULTS,
    ConfigFragment,
    includes_flags,
)
from memqos.kubelet.sources.settings.merging import apply_proposed_patch
from memqos.kubelet.sources.settings.talos_patch import TalosPatchError
from memqos.kubelet.sources.settings.unread import settings_in_data


#: A kubelet configuration: parsed, as YAML or JSON text, or as a mapping of fields.
ConfigInput = KubeletConfig | str | Mapping[str, Any]

_FLAGS_ONLY_NOTE: Final = (
    "this result assumes kubelet's defaults for settings that the flags do not specify"
)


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
    return _parse_checked(*_read_argument(config, "config"))


def as_config(config: object) -> KubeletConfig:
    """Parse a `ConfigInput` unless it is already parsed."""
    if isinstance(config, KubeletConfig):
        return config
    return _parse_checked(*_read_argument(config, "config"))


def as_proposed_config(proposed: object, current: KubeletConfig | None) -> KubeletConfig:
    """Parse a `ConfigInput` that replaces `current`, or that is merged into it as a Talos patch.

    Raises:
        InputError: The input is malformed, or is a Talos patch that memqos cannot merge.
    """
    name = "proposed_config"
    base = ConfigFragment(is_partial=True) if current is None else _fragment_to_patch(current)
    if isinstance(proposed, KubeletConfig):
        patched = apply_proposed_patch(base, _fragment_to_patch(proposed))
        return effective_config(patched, name) if patched else proposed
    fragment, _ = _read_argument(proposed, name, follows_talos=base.is_talos)
    patched = apply_proposed_patch(base, check_passed_types(fragment, name))
    return effective_config(patched, name) if patched else _parse_checked(fragment, name)


def _fragment_to_patch(config: KubeletConfig) -> ConfigFragment:
    """Return as much of a parsed configuration as `apply_proposed_patch` needs."""
    source = config.source
    if isinstance(source.talos_fragment, ConfigFragment):
        return source.talos_fragment
    return ConfigFragment(is_partial=source.is_partial, distribution=source.distribution)


def _read_argument(
    config: object, name: str, *, follows_talos: bool = False
) -> tuple[ConfigFragment, str]:
    """Return the settings in the argument called `name`, and a word for them in messages."""
    if isinstance(config, str):
        data = config.encode("utf-8", "replace")
        return parse_fragment(data, "text", follows_talos=follows_talos), "text"
    if not isinstance(config, Mapping):
        raise TypeError(f"{name} is of type {type(config).__name__}; expected text or a mapping")
    document = wrap_mapping(config, name)
    documents = _unwrap([document])
    fragment = extract_settings(documents, follows_talos=follows_talos)
    if fragment is None and "kind" in config:
        raise InputError(f"{describe_unsupported([document])}. {CONFIGZ_HINT}")
    if fragment is None:  # The mapping holds the fields themselves.
        fields.require_decrypted([document.data.get(field) for field in FIELDS])
        fragment = ConfigFragment(fields=document.data)
    return _with_unread(fragment, documents), "mapping"


def _parse_checked(fragment: ConfigFragment, source: str) -> KubeletConfig:
    """Parse the settings that memqos uses, and record the faults of the others for the checks."""
    # A wrong type in a setting that memqos uses must raise InputError. Given `checked`,
    # `effective_config` would instead return defaults with the fault, so it gets the original.
    config = effective_config(fragment, source)
    checked = check_passed_types(fragment, source)
    if fragment.talos_settings is not None:
        # `locate` would keep the whole machine configuration, which has secrets.
        config = with_source(config, talos_fragment=evolve(checked, locate=None))
    return with_source(config, faults=checked.faults, shows_flags=includes_flags(fragment))


def check_passed_types(
    config: ConfigFragment, source: str, *, is_drop_in: bool = False
) -> ConfigFragment:
    """Record a fault for each value in a user's file whose type kubelet cannot decode.

    The settings count as a patch unless they are a file of their own that has an ``apiVersion``.
    In a patch, a null removes a field, and a later file can still replace a faulty value.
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
    refuse_eks_user_data(data, source)
    try:
        config = _parse_any_format(
            data, source, is_drop_in=is_drop_in, follows_talos=follows_talos
        )
    except RecursionError:
        raise InputError("the file is nested too deeply", source=source) from None
    except InputError as error:
        error.message = message_with_remedy(error, data)
        raise error.locate(source=source) from None
    config = evolve(
        config,
        unread=tuple(place._replace(source=source) for place in config.unread),
        talos_entries=tuple(entry._replace(file=source) for entry in config.talos_entries),
    )
    if is_drop_in and config.has_null_thresholds and not config.fields_setting:
        # The null removes every threshold, even if the main file is not among the inputs.
        config = evolve(config, defaults=NO_FILE_DEFAULTS, is_merged=True)
    # A note, a named file or Talos' defaults would already account for the other settings.
    explains_other_settings = config.notes or config.referenced_files or config.is_talos
    if not config.describes_file and not explains_other_settings:
        return evolve(config, notes=(_FLAGS_ONLY_NOTE,))
    return config


def parse_patch(data: bytes, source: str) -> ConfigFragment:
    """Like `parse_fragment`, for a file that is merged into a node's complete configuration.

    Such a file cannot pass for the whole configuration, so kubelet's fields need no ``kind``.
    """
    with suppress(InputError, ValueError, RecursionError):  # `parse_fragment` explains the fault.
        (document,) = parse_documents(data, source)
        if has_only_kubelet_fields(document.data) and "kind" not in document.data:
            return ConfigFragment(fields=document.data, locate=document.locate)
    return parse_fragment(data, source)


def _parse_any_format(
    data: bytes, source: str, *, is_drop_in: bool, follows_talos: bool
) -> ConfigFragment:
    try:
        documents = _unwrap(parse_documents(data, source))
    except InputError as error:
        return _parse_invalid_yaml(data, source, error, is_drop_in=is_drop_in)
    if config := extract_settings(documents, follows_talos=follows_talos):
        return _with_unread(config, documents)
    if follows_talos and any(map(_is_json_patch, documents)):
        raise TalosPatchError("is a list of JSON Patch operations")
    if config := _parse_text(data):  # A command line is also a valid YAML string.
        return config
    raise unsupported_file(documents, data)


def _unwrap(documents: Sequence[Document]) -> list[Document]:
    """Remove what SOPS and talosctl put around a configuration."""
    plain = [evolve(item, data=fields.without_sops_metadata(item.data)) for item in documents]
    return unwrap_talosctl(plain)


def _parse_invalid_yaml(
    data: bytes, source: str, yaml_error: InputError, *, is_drop_in: bool
) -> ConfigFragment:
    """Read a file that only repeats a key, or is in a text format. Else raise `yaml_error`."""
    with_repeated_keys = _parse_with_repeated_keys(data, source)
    if with_repeated_keys and not is_drop_in:
        return with_repeated_keys
    if config := _parse_text(data):
        return config
    if with_repeated_keys:  # The message says that a key must not be repeated.
        yaml_error.message += " in a drop-in, or kubelet refuses to start"
    raise yaml_error


def _parse_text(data: bytes) -> ConfigFragment | None:
    from memqos.kubelet.sources.files.text_formats import parse_text  # noqa: PLC0415 - slow to import

    return parse_text(decode_text(data))


def _is_json_patch(document: Document) -> bool:
    data = document.data
    return isinstance(data, list) and any(fields.lookup(item, "op") for item in data)


def _parse_with_repeated_keys(data: bytes, source: str) -> ConfigFragment | None:
    """Read a KubeletConfiguration that repeats a key; None if the data is anything else.

    Source: ``DecodeKubeletConfiguration`` falls back to lenient decoding. Drop-ins do not.
    """
    try:
        (document,) = parse_documents(data, source, allow_repeated_keys=True)
        if fields.lookup(document.data, "kind") != KIND:
            return None
        if data.lstrip().startswith(b"{"):  # JSON merges a repeated object, unlike YAML.
            document = evolve(document, data=json.loads(data, object_pairs_hook=merge_members))
    except InputError, ValueError:
        return None
    config = extract_settings([document])
    if config is None:
        return None
    notes = repeated_key_notes(document, source)
    return _with_unread(evolve(config, notes=(*config.notes, *notes)), [document])


def _with_unread(config: ConfigFragment, documents: Sequence[Document]) -> ConfigFragment:
    """Record the settings that the documents name, but that `config` lacks."""
    stated = config.stated_settings
    places = (settings_in_data(item.data, item.locate, skip=stated) for item in documents)
    return evolve(config, unread=tuple(chain.from_iterable(places)))
