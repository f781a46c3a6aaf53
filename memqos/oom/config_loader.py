"""Find the OOMConfig documents in whatever form a user keeps a Talos configuration.

An OOMConfig can be in three places: at the top level of a file, in a patch that is embedded in the
file of a generator (talhelper, Omni or Cluster API), or in the ``spec`` that
``talosctl get machineconfig`` prints for each node. A machine configuration without one means that
Talos' defaults apply. Any other input without one is probably the wrong file, and is refused.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, TypeIs

from attrs import frozen

from memqos.base.wording import nearest
from memqos.errors import EncryptedError, InputError
from memqos.formats.fields import (
    is_ciphertext,
    is_field_name,
    lookup,
    strings_in,
    without_sops_metadata,
)
from memqos.formats.talos import active_resources, installer_tag, is_deleted, is_machine_resource
from memqos.oom.config_fields import EXPRESSIONS, KIND, POLICY_FIELDS
from memqos.oom.config_text import (
    OOM_KEYWORD,
    RESOURCE_KINDS,
    SkippedDocument,
    kinds_in,
    parse_leniently,
    parse_strictly,
    reject_placeholders,
)
from memqos.reporting.findings import Note


# YAML or JSON text, a parsed document, or several parsed documents.
type _Source = str | bytes | Iterable[object]

# The keys under which configuration generators store patches, as objects or as text.
_PATCH_KEYS = frozenset(
    {"patches", "configPatches", "config_patches", "strategicPatches", "inline", "data"}
)
# The kinds of Cluster API and Omni that have patches, such as `TalosConfigTemplate`.
_PATCH_OWNERS = re.compile(r"Talos\w+|Cluster|ControlPlane|Workers|Machine")
# A reference to a patch: `a/oom.yaml`, or `@./a/oom.yaml` in talhelper.
_OOM_FILE_NAME = re.compile(r"@?\S{0,255}oom\S{0,255}\.ya?ml", re.IGNORECASE)
_VERSION = re.compile(r"v?1\.[0-9]+(?:\.[0-9]+)?(?:-.+)?")  # `v1.12.3`, but not `${version}`


@frozen(kw_only=True)
class TalosFile:
    """What a Talos configuration file says about the OOM handler.

    Attributes:
        configs: Its OOMConfig documents. Empty for a machine configuration without one.
        versions: The distinct Talos versions that it states.
        notes: The documents that were skipped because they cannot be parsed.
        is_complete: Whether it is a complete machine configuration, and so cannot be a patch.
        kubelet_parts: The names of its parts that decide kubelet's settings.
    """

    configs: tuple[Mapping[str, Any], ...] = ()
    versions: tuple[str, ...] = ()
    notes: tuple[Note, ...] = ()
    is_complete: bool = False
    kubelet_parts: tuple[str, ...] = ()


def load_source(source: _Source) -> TalosFile:
    """Read a configuration, skipping malformed documents that cannot be an OOMConfig.

    Raises:
        InputError: The input is not a Talos configuration, or its OOMConfig is malformed, is a
            template, is encrypted, or differs between its nodes or patches.
    """
    if isinstance(source, (str, bytes)):
        documents, skipped = parse_leniently(source)
    else:
        documents, skipped = _to_documents(source), []
    skipped_machine_config = any(document.is_machine_config for document in skipped)
    configs = find_configs(documents, is_machine_config=skipped_machine_config)
    reject_placeholders(configs)
    return TalosFile(
        configs=tuple(configs),
        versions=_stated_versions(documents, skipped),
        notes=tuple(map(_skipped_note, skipped)),
        is_complete=any(map(_is_complete_machine_config, documents)),
        kubelet_parts=_kubelet_parts(documents, skipped),
    )


def search_file(content: bytes) -> TalosFile:
    """Read any file of a repository. Its `configs` can be for different nodes, or be mistaken.

    Raises:
        InputError: A document that could be an OOMConfig is malformed, a template or encrypted.
    """
    documents, skipped = parse_leniently(content)
    configs = [
        document for document in _with_node_documents(documents) if _is_for_handler(document)
    ]
    for owner in filter(_may_hold_patches, documents):
        patches = _search_patches(owner, in_patch=isinstance(owner, list))
        # An object with only that kind can be a reference, such as the target of a patch.
        configs += (patch for patch in patches if _is_for_handler(patch) and _has_policy(patch))
    return TalosFile(
        configs=tuple(configs),
        versions=_stated_versions(documents, skipped),
        is_complete=any(map(_is_complete_machine_config, documents)),
        kubelet_parts=_kubelet_parts(documents, skipped),
    )


def load_patches(patches: Iterable[_Source | None]) -> TalosFile:
    """Read patches as if they were one file, or raise InputError if one has no OOMConfig."""
    configs: list[Mapping[str, Any]] = []
    kubelet_parts: list[str] = []
    for number, patch in enumerate(patches, start=1):
        if patch is None:  # This is how yaml.safe_load_all yields an empty document.
            continue
        try:
            documents = _to_documents(patch)
            configs += find_configs(documents)
            kubelet_parts += _kubelet_parts(documents)
        except InputError as error:
            raise error.locate(source=f"patch {number}") from None
    return TalosFile(configs=tuple(configs), kubelet_parts=tuple(kubelet_parts))


def find_configs(source: _Source, *, is_machine_config: bool = False) -> list[Mapping[str, Any]]:
    """Return the OOMConfig documents, of which only a machine configuration may have none.

    `is_machine_config` says that the input is one, although its main document was left out.

    Raises:
        InputError: An OOMConfig is missing or encrypted, or differs between nodes or patches.
    """
    documents = list(map(_require_plain_oom_config, _to_documents(source)))
    top_level = [document for document in documents if not is_machine_resource(document)]
    candidates = top_level + _embedded_patches(documents) + _first_node_documents(documents)

    configs: list[Mapping[str, Any]] = []
    for document in candidates:
        if not isinstance(document, dict):
            continue
        if _is_oom_config(document):
            configs.append(document)
        else:
            _reject_wrong_kind(document)
    if configs or is_machine_config or any(map(_is_machine_config, candidates)):
        return configs
    raise _wrong_input_error(candidates)


def _to_documents(source: _Source) -> list[object]:
    if isinstance(source, (str, bytes)):
        return parse_strictly(source)
    if not isinstance(source, Mapping):
        return list(source)
    # A mapping comes from Python code, so it may omit the header that Talos requires in a file.
    is_policy = not source or _has_policy(source)
    if is_policy and "kind" not in source:
        return [{"apiVersion": "v1alpha1", "kind": KIND, **source}]
    return [dict(source)]


def _is_oom_config(document: object) -> bool:
    return isinstance(document, dict) and document.get("kind") == KIND


def _is_for_handler(document: object) -> TypeIs[dict[str, Any]]:
    """Return whether a document is an OOMConfig, even if its kind is misspelled or encrypted."""
    if not isinstance(document, dict):
        return False
    version = document.get("apiVersion")
    is_kubernetes_object = "/" in str(version) and not is_ciphertext(version)
    has_expression = any(name in document for name in EXPRESSIONS)
    return not is_kubernetes_object and (_is_oom_config(document) or has_expression)


def _has_policy(document: Mapping[str, Any]) -> bool:
    return any(name in document for name in POLICY_FIELDS)


def _kubelet_parts(
    documents: Sequence[object], skipped: Sequence[SkippedDocument] = ()
) -> tuple[str, ...]:
    """Name the parts that the checks of kubelet read, also in templates and embedded patches."""
    candidates = _with_node_documents(documents)
    texts = [document.text for document in skipped]
    for owner in filter(_may_hold_patches, documents):
        if not _is_in_talos_format(owner):
            candidates += _search_patches(owner, in_patch=isinstance(owner, list))
            texts += strings_in(owner)
    parts = [kind for text in texts for kind in kinds_in(text) if kind in RESOURCE_KINDS]
    for document in candidates:
        kind, kubelet = lookup(document, "kind"), lookup(document, "machine", "kubelet")
        if kind in RESOURCE_KINDS and not is_deleted(document):
            parts.append(str(kind))
        elif kind == "KubeletConfig" and _sets_any(document, "config", "extraArgs"):
            parts.append("KubeletConfig")
        elif _sets_any(kubelet, "extraConfig", "extraArgs"):
            parts.append("machine.kubelet section")
    return tuple(parts)


def _sets_any(section: object, *keys: str) -> bool:
    return any(lookup(section, key) for key in keys)


def _require_plain_oom_config(document: Any) -> Any:
    """Return an OOMConfig as ``sops -d`` prints it, or raise InputError if that needs the key.

    The metadata must be removed before copies of an OOMConfig are compared.
    """
    if not _is_oom_config(document):
        return document
    if any(map(is_ciphertext, document.values())):
        raise EncryptedError(f"the {KIND} has an encrypted value")
    return without_sops_metadata(document)


def _is_machine_config(document: object) -> bool:
    if not isinstance(document, dict):
        return False
    return document.get("kind") is None and "version" in document and "machine" in document


def _is_complete_machine_config(document: object) -> bool:
    """Tell a machine configuration from a patch, which can repeat the version."""
    return bool(lookup(document, "version") and lookup(document, "machine", "type"))


# Patches in the file of a generator


def _embedded_patches(documents: Sequence[object]) -> list[object]:
    """Return the patches inside the documents. Copies of one OOMConfig count only once."""
    owners = [document for document in documents if not is_machine_resource(document)]
    if any(map(_is_in_talos_format, documents)):
        # The input has a real Talos configuration. An OOMConfig that is only quoted beside it, as
        # in the `data` of a ConfigMap, must not count as a second one.
        owners = [document for document in owners if _may_hold_patches(document)]
    patches: list[object] = []
    for owner in owners:
        is_list_of_patches = isinstance(owner, list)
        found = _search_patches(owner, in_patch=is_list_of_patches)
        # The search also yields a top-level OOMConfig itself, which the caller already has.
        patches += [_require_plain_oom_config(patch) for patch in found if patch is not owner]

    # A file can repeat one OOMConfig for several nodes, or also have it at the top level. Two
    # OOMConfigs would be rejected as duplicates, so only one copy may remain in all.
    oom_patches = [patch for patch in patches if _is_oom_config(patch)]
    other_patches = [patch for patch in patches if not _is_oom_config(patch)]
    if any(patch != oom_patches[0] for patch in oom_patches):
        raise InputError("the patches contain different OOMConfigs; pass only one patch")
    if oom_patches and oom_patches[0] not in documents:
        return [*other_patches, oom_patches[0]]
    return other_patches


def _is_in_talos_format(document: object) -> bool:
    """Return whether Talos itself reads or prints a document, unlike that of a generator."""
    has_machine_section = isinstance(document, dict) and "machine" in document
    return has_machine_section or _is_oom_config(document) or is_machine_resource(document)


def _may_hold_patches(document: object) -> bool:
    kind = lookup(document, "kind")
    return not isinstance(kind, str) or bool(_PATCH_OWNERS.fullmatch(kind))


def _search_patches(value: object, *, in_patch: bool) -> Iterator[object]:
    """Search a document recursively, and yield the Talos patches embedded in it.

    `in_patch` says that the value is where a generator keeps its patches, so its text is parsed.
    The names of OOM patch files are yielded too, so that an error can point the user to them.
    """
    if isinstance(value, str):
        if in_patch and _OOM_FILE_NAME.fullmatch(value):
            yield value
        elif in_patch and OOM_KEYWORD.search(value):  # Other text may not be YAML.
            yield from (
                document for document in parse_strictly(value) if isinstance(document, dict)
            )
    elif isinstance(value, dict):
        # Patches of other kinds are yielded too, so that a misspelled kind can be reported.
        if _is_oom_config(value) or (in_patch and "kind" in value):
            yield value
        for key, item in value.items():
            yield from _search_patches(item, in_patch=in_patch or key in _PATCH_KEYS)
    elif isinstance(value, list):
        for item in value:
            yield from _search_patches(item, in_patch=in_patch)


# The output of talosctl


def _first_node_documents(documents: Sequence[object]) -> list[object]:
    """Return the documents of one node in talosctl's output, if all have the same OOMConfig."""
    by_node = _documents_by_node(documents)
    policies = [list(filter(_is_oom_config, embedded)) for embedded in by_node.values()]
    if any(policy != policies[0] for policy in policies):
        names = ", ".join(node or "unknown" for node in by_node)
        raise InputError(
            f"nodes {names} have different OOMConfigs; pass only one node's configuration"
        )
    return next(iter(by_node.values()), [])


def _with_node_documents(documents: Sequence[object]) -> list[object]:
    """Return the documents, followed by those of every node in talosctl's output."""
    return [*documents, *chain.from_iterable(_documents_by_node(documents).values())]


def _documents_by_node(documents: Sequence[object]) -> dict[str, list[object]]:
    """Return the documents of each node in the output of ``talosctl get machineconfig``."""
    nodes = {}
    for node, index in active_resources(documents).items():
        spec = lookup(documents[index], "spec")
        embedded = parse_strictly(spec) if isinstance(spec, str) else [spec]
        nodes[node] = list(map(_require_plain_oom_config, embedded))
    return nodes


# The Talos version


def _stated_versions(
    documents: Sequence[object], skipped: Sequence[SkippedDocument]
) -> tuple[str, ...]:
    """Return the distinct versions in the input. Its nodes need not run the same one."""
    candidates = _with_node_documents(documents)
    for document in skipped:
        candidates += document.version_fields()
    versions = [version for item in candidates if (version := _stated_version(item))]
    return tuple(dict.fromkeys(versions))


def _stated_version(document: object) -> str | None:
    """Return the version in a talhelper file, an Omni template or a machine configuration."""
    version = _text_at(document, "talosVersion") or _text_at(document, "talos", "version")
    version = version or installer_tag(document)
    return version if _VERSION.fullmatch(version) else None


def _text_at(value: object, *keys: str) -> str:
    text = lookup(value, *keys)
    return text if isinstance(text, str) else ""


# Notes and errors


def _skipped_note(document: SkippedDocument) -> Note:
    return Note(
        f"skipped the document at line {document.first_line}, which is not valid YAML and is not "
        f"an {KIND}",
        is_essential=True,
    )


def _reject_wrong_kind(document: Mapping[Any, Any]) -> None:
    """Raise InputError if a document was probably meant to be an OOMConfig."""
    kind = document.get("kind")
    present = [name for name in POLICY_FIELDS if name in document]
    if is_ciphertext(kind):
        # By default, SOPS encrypts every value but no key, so only the keys show an OOMConfig.
        if present:
            raise EncryptedError(f"the {KIND} is encrypted")
        return
    spelling = str(kind).lower()
    if "oom" in spelling or nearest(spelling, [KIND.lower()], cutoff=0.8):
        raise InputError(f"found kind {kind!r}, expected {KIND}; check the spelling")
    if kind is None and present:
        raise InputError(f"{present[0]} is in a document without a kind; add kind: {KIND}")


def _wrong_input_error(documents: Sequence[object]) -> InputError:
    if any(is_ciphertext(lookup(document, "kind")) for document in documents):
        return EncryptedError("the input is encrypted")
    descriptions = [_describe(document) for document in documents if document is not None]
    contents = ", ".join(dict.fromkeys(descriptions)) or "nothing"
    return InputError(
        f"there is no {KIND} in this input (found {contents}); pass a Talos machine "
        f"configuration or a document with kind: {KIND}"
    )


def _describe(document: object) -> str:
    if isinstance(document, dict):
        return _describe_mapping(document)
    if isinstance(document, str) and _OOM_FILE_NAME.fullmatch(document):
        return f"a reference to the file {document.removeprefix('@')}"
    return "a list" if isinstance(document, list) else "plain text"


def _describe_mapping(document: Mapping[Any, Any]) -> str:
    if document.get("kind"):
        return f"kind {str(document['kind'])[:40]!r}"
    metadata = document.get("metadata")
    if isinstance(metadata, dict) and metadata.get("type"):
        return f"a resource of type {str(metadata['type'])[:40]!r}"
    names = ", ".join(key for key in list(document)[:3] if is_field_name(key))
    return f"an object with {names}" if names else "an empty object"
