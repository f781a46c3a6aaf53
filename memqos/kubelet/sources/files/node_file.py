"""Decode a file that a node's kubelet loads: its main configuration file, or a drop-in.

kubelet accepts one format only, unlike the `loader` of the files that a user passes.

Source: ``DecodeKubeletConfiguration`` in pkg/kubelet/kubeletconfig/util/codec, and
``mergeKubeletConfigurations`` in cmd/kubelet/app/server.go.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from attrs import evolve

from memqos.errors import (
    DuplicateKeyError,
    InputError,
    JSONSyntaxError,
    YAMLKeyError,
    YAMLSyntaxError,
)
from memqos.formats.documents import SYNTAX_HINTS, Document, parse_documents
from memqos.kubelet.config import FIELDS
from memqos.kubelet.faults import OLDEST_DECODER, DecodeFault
from memqos.kubelet.sources.files.distribution_formats import openshift_reservations
from memqos.kubelet.sources.files.loader import parse_fragment
from memqos.kubelet.sources.files.repeated_keys import merge_members, repeated_key_notes
from memqos.kubelet.sources.settings.field_types import Decoding, check_types
from memqos.kubelet.sources.settings.fragment import API_VERSION, KIND, ConfigFragment


_HEADER: Final = {"apiVersion": API_VERSION, "kind": KIND}
_KUBECONFIG_KIND: Final = "Config"
#: The errors on which kubelet exits. Any other InputError means only that memqos cannot read on.
_KUBELET_REJECTIONS: Final = (DuplicateKeyError, JSONSyntaxError, YAMLKeyError, YAMLSyntaxError)


def parse_node_file(
    data: bytes,
    file: str,
    *,
    is_drop_in: bool,
    is_guessed: bool = False,
    is_passed: bool = False,
    is_on_node: bool = True,
) -> ConfigFragment:
    """Return the settings in a file that kubelet loads, and the faults that make kubelet exit.

    Args:
        data: The content of the file.
        file: Its name, for messages.
        is_drop_in: Whether kubelet reads the file as a drop-in.
        is_guessed: Whether only the file's location suggests that kubelet loads it. A kubeconfig
            or a saved configz is then read like a file that the user passed.
        is_passed: Whether the user passed the file, which can still be decrypted for the node.
        is_on_node: False for a file that is checked without a node. A value can then be a
            template, which a tool replaces.

    Raises:
        InputError: memqos cannot read the file, although kubelet might.
    """
    is_json = is_read_as_json(data)
    try:
        document = (_parse_json if is_json else _parse_yaml)(data, is_drop_in=is_drop_in)
    except _KUBELET_REJECTIONS as error:
        return ConfigFragment(fields={}, faults=(_syntax_fault(error, file),))
    except InputError as error:
        raise error.locate(source=file) from None
    body = document.data if isinstance(document.data, dict) else {}
    if is_guessed and (body.get("kind") == _KUBECONFIG_KIND or "kubeletconfig" in body):
        return evolve(parse_fragment(data, file), unread=())
    header_keys = {name: _header_keys(body, name, is_drop_in=is_drop_in) for name in _HEADER}
    skipped = [key for keys in header_keys.values() for key in keys]
    settings = {key: value for key, value in body.items() if key not in skipped}
    notes = repeated_key_notes(document, file)
    if document.odd_space_problem:  # kubelet takes such a key for an unknown field, and starts.
        notes += (f"{file}: {document.odd_space_problem}",)
    config = ConfigFragment(
        fields=_HEADER | settings,
        faults=tuple(_header_faults(document, header_keys, file, is_drop_in=is_drop_in)),
        locate=document.locate,
        added_reservations=openshift_reservations(body),
        notes=notes,
    )
    # kubelet decodes a main JSON file directly, so it rejects 110.0 for an integer. YAML and
    # drop-ins are first written out as JSON, which turns that number into 110.
    keeps_decimals = is_json and not is_drop_in
    decoding = Decoding(
        is_patch=is_drop_in,
        is_on_node=is_on_node,
        keeps_decimals=keeps_decimals,
        is_passed=is_passed,
    )
    config = check_types(config, file, decoding)
    if config.fatal_faults:
        return config
    for name, keys in header_keys.items():
        if any(body[key] != _HEADER[name] for key in keys):
            message = f"{name} appears in two spellings with different values. Remove one"
            raise InputError(message, source=file, line=document.locate(f"$.{keys[-1]}"))
    if is_drop_in:
        _require_exact_names(document, file)
    _require_go_values(data, file, is_json=is_json)
    return config


def _require_go_values(data: bytes, file: str, *, is_json: bool) -> None:
    """Raise InputError if a file has a value that only Python's parsers accept, such as NaN."""

    def refuse(constant: str) -> None:
        raise InputError(f"{constant} is not valid JSON", source=file)

    if is_json:
        # parse_int=str avoids Python's limit on the number of digits in an integer.
        json.loads(data.decode("utf-8", "replace"), parse_constant=refuse, parse_int=str)
        return
    from memqos.formats import goyaml  # noqa: PLC0415 - slow to import

    try:
        goyaml.require_go_values(data)
    except InputError as error:
        raise error.locate(source=file) from None


def _require_exact_names(drop_in: Document, file: str) -> None:
    """Raise InputError if a drop-in spells a setting that memqos uses in another letter case.

    kubelet applies such a setting, but does not merge it with the correctly spelled one as usual.
    """
    names = {name.lower(): name for name in FIELDS if name not in _HEADER}
    for key in drop_in.data:
        name = names.get(str(key).lower(), key)
        if name != key:
            message = f"kubelet may apply {key} in a drop-in despite its spelling. Write {name}"
            raise InputError(message, source=file, line=drop_in.locate(f"$.{key}"))


def is_kubeconfig(data: bytes) -> bool:
    """Return whether a file holds the address and the credentials for an API server."""
    try:
        bodies = [document.data for document in parse_documents(data, "")]
    except InputError:
        return False
    return any(isinstance(body, dict) and body.get("kind") == _KUBECONFIG_KIND for body in bodies)


def is_read_as_json(data: bytes) -> bool:
    """Return whether kubelet decodes a file as JSON, whatever its name. It does not try YAML."""
    return data.lstrip().startswith(b"{")


def mentions_header(data: bytes) -> bool:
    """Return whether a file, even a malformed one, names kubelet's API version or kind."""
    return any(value.encode() in data for value in _HEADER.values())


def _parse_json(data: bytes, *, is_drop_in: bool) -> Document:
    """Parse JSON twice: with `json` to merge repeated keys as Go does, and again for the lines.

    Raise one of `_KUBELET_REJECTIONS` only if kubelet rejects the file too.
    """
    try:
        content = json.loads(data.decode("utf-8", "replace"), object_pairs_hook=merge_members)
    except json.JSONDecodeError as error:
        raise JSONSyntaxError(error.msg, line=error.lineno) from None
    except RecursionError, ValueError:
        content = None  # The strict parser below names the duplicate key or the limit.
    is_lenient = content is not None and not is_drop_in
    try:
        document = parse_documents(data, "", allow_repeated_keys=is_lenient)[0]
    except InputError as error:
        if is_drop_in and isinstance(error, DuplicateKeyError):
            raise
        raise InputError(error.message, line=error.line) from None  # The JSON is valid.
    return evolve(document, data=content) if document.repeated_keys else document


def _parse_yaml(data: bytes, *, is_drop_in: bool) -> Document:
    """Parse the first document, which is all that kubelet reads. Raise as `_parse_json` does."""
    from memqos.formats import goyaml  # noqa: PLC0415 - slow to import

    documents = goyaml.decode_stream(
        data, allow_repeated_keys=not is_drop_in, allow_odd_spaces=True
    )
    try:
        first = next(documents, None)
    except YAMLSyntaxError as error:
        if goyaml.go_may_accept(data, error):
            message = f"memqos cannot read this YAML: {error.message}"
            raise InputError(message, line=error.line) from None
        raise
    if first is None:
        return Document(None, 1, 1, lambda _path: 1)
    if is_drop_in and first.overriding_line:
        raise DuplicateKeyError("<<", first.overriding_line)
    return Document(
        first.data,
        1,
        first.line,
        first.locate,
        repeated_keys=first.repeated_keys,
        odd_space_problem=first.odd_space_problem,
    )


def _syntax_fault(error: InputError, file: str) -> DecodeFault:
    # A `first_minor` of 0 means that every kubelet rejects the file. Only a drop-in must not
    # repeat a key, and memqos knows the rules for drop-ins only from the version OLDEST_DECODER
    # on.
    field, first_minor = "", 0
    if isinstance(error, DuplicateKeyError):
        field, first_minor = error.name, OLDEST_DECODER
        problem = f"{field or 'a key'} appears twice in a drop-in"
        fix = "Remove one of the two entries."
        if field == "<<":
            problem = "a '<<' merge sets a key twice in a drop-in"
            fix = "Replace the merge with the entries that you need, and write each key once."
    elif isinstance(error, JSONSyntaxError):
        problem = "the text starts with a brace but is not valid JSON"
        fix = (
            "At or just before this line, check the commas, quotes and brackets, and remove "
            "any comments or YAML."
        )
    elif isinstance(error, YAMLKeyError):
        problem = "a key is an object or a list, which is how YAML reads a {{ template }}"
        fix = "Replace the template with its value."
    else:
        problem = f"the text is not valid YAML ({error.message})"
        hint = SYNTAX_HINTS.get(error.message, "check the indentation, quotes and brackets")
        fix = f"At or just before this line, {hint}."
        if error.line is None:
            fix = "Save the file as UTF-8 text without control characters."
    return DecodeFault(
        file=file, line=error.line, field=field, problem=problem, fix=fix, first_minor=first_minor
    )


def _header_keys(body: Mapping[Any, object], name: str, *, is_drop_in: bool) -> list[str]:
    """Return the keys that kubelet reads as a header field. Only a drop-in is case-sensitive."""
    keys = [key for key in body if str(key).lower() == name.lower()]
    return [key for key in keys if key == name or not is_drop_in]


def _header_faults(
    document: Document, header_keys: Mapping[str, list[str]], file: str, *, is_drop_in: bool
) -> Iterator[DecodeFault]:
    for name, expected in _HEADER.items():
        keys = header_keys[name]
        if any(document.data[key] == expected for key in keys):
            continue
        yield DecodeFault(
            file=file,
            line=document.locate(f"$.{keys[-1]}") if keys else document.line,
            field=name,
            problem=f"{name} has the wrong value" if keys else f"{name} is missing",
            fix=f"Write '{name}: {expected}' in the same document as the settings, "
            "which must be the first document in the file.",
            # Every kubelet needs the main file's header. Older rules for drop-ins are unknown.
            first_minor=OLDEST_DECODER if is_drop_in else 0,
            hides_settings=name == "kind",
        )
