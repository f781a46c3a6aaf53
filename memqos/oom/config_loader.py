"""Find ``OOMConfig`` documents in Talos configuration files, and apply patches."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from attrs import frozen

from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import is_field_name, lookup
from memqos.formats.talos import active_resources, installer_tag, is_machine_resource
from memqos.reporting.findings import Note


KIND = "OOMConfig"
TRIGGER_FIELD = "triggerExpression"
RANKING_FIELD = "cgroupRankingExpression"
EXPRESSIONS = (TRIGGER_FIELD, RANKING_FIELD)
_POLICY_FIELDS = (*EXPRESSIONS, "strictCgroupClassOrdering", "sampleInterval")
FIELDS = ("apiVersion", "kind", *_POLICY_FIELDS)
_FORMAT_HINT = "pass the output of 'talosctl get machineconfig -o yaml'"
# The keys under which configuration generators store patches, as objects or as text.
_PATCH_KEYS = frozenset(
    {"patches", "configPatches", "config_patches", "strategicPatches", "inline", "data"}
)
# The kinds of Cluster API and Omni that have patches, such as `TalosConfigTemplate`.
_PATCH_OWNERS = re.compile(r"Talos\w+|Cluster|ControlPlane|Workers|Machine")
_OOM_KEYWORD = re.compile("oom_?config|triggerExpression|cgroupRanking", re.IGNORECASE)
# A reference to a patch: `a/oom.yaml`, or `@./a/oom.yaml` in talhelper.
_OOM_FILE_NAME = re.compile(r"@?\S{0,255}oom\S{0,255}\.ya?ml", re.IGNORECASE)
# The position before a `---` line.
_DOCUMENT_START = re.compile(rb"^(?=---(?:\s|$))", re.MULTILINE)
_TEMPLATE_SYNTAX = re.compile(r"\{[{%]")  # `{{` or `{%`
# A variable of Jinja, Go templates or envsubst. Such a value can still be valid YAML.
# For example, `{{ trigger }}`, `{{ .Data.threshold }}` or `${INTERVAL}`.
_PLACEHOLDER = re.compile(r"\{\{-? *[A-Za-z_.$]|\$\{[A-Za-z_]")
# What cannot produce content of its own: `{% if a %}`, `{% endif %}`, `---` or a comment.
_CONTROL_STATEMENT = re.compile(r"\{[{%]-? *(?:if|el|end|set)[^{}\n]*\}\}?|^---|#.*", re.MULTILINE)
# `{% include 'extra.yaml' %}`, an unindented `{{ extra_documents }}`, or a mention of OOM.
_MAY_INCLUDE_CONFIG = re.compile(
    r"\{[{%]-? *(?:include|template)\b|^\{\{|\boom", re.IGNORECASE | re.MULTILINE
)
# `machine:` or `kind: LinkConfig`, but not `kind: {{ kind }}`.
_OTHER_DOCUMENT = re.compile(r"""^(?:machine:|cluster:|kind: *["']?\w+["']? *$)""", re.MULTILINE)
# `talosVersion: v1.12.3`, or an indented `image: installer/{{ id }}:v1.12.3`.
_VERSION_LINE = re.compile(r"""^(talosVersion| +image): +["']?([^"'#\n]{1,999})""", re.MULTILINE)
_VERSION = re.compile(r"v?1\.[0-9]+(?:\.[0-9]+)?(?:-.+)?")  # `v1.12.3`, but not `${version}`


@frozen(kw_only=True)
class TalosFile:
    """What a Talos configuration file says about the OOM handler.

    Attributes:
        configs: Its OOMConfig documents. Empty for a machine configuration without one.
        versions: The distinct Talos versions that it states.
        notes: The documents that were skipped because they cannot be parsed.
        is_complete: Whether it is a complete machine configuration, and so cannot be a patch.
    """

    configs: tuple[Mapping[str, Any], ...] = ()
    versions: tuple[str, ...] = ()
    notes: tuple[Note, ...] = ()
    is_complete: bool = False


def load_source(source: str | bytes | Iterable[object]) -> TalosFile:
    """Read a configuration, skipping malformed documents that cannot be an OOMConfig.

    Raises:
        InputError: A malformed document could be an OOMConfig, a field is a template, or see
            `find_configs`.
    """
    if isinstance(source, str):
        source = source.encode("utf-8", "surrogatepass")
    skipped: dict[int, str] = {}
    try:
        documents = _documents(source)
    except InputError:
        if not isinstance(source, bytes):
            raise
        source, skipped = _blank_malformed_documents(source)
        documents = _documents(source)
    has_machine_config = any(
        "\nmachine:" in f"\n{text}" and "\nversion:" in f"\n{text}" for text in skipped.values()
    )
    notes = (
        Note(
            f"skipped the document at line {line}, which is not valid YAML and is not an {KIND}",
            is_essential=True,
        )
        for line in skipped
    )
    configs = find_configs(documents, is_machine_config=has_machine_config)
    for name in _POLICY_FIELDS:
        if any(_PLACEHOLDER.search(_text_at(config, name)) for config in configs):
            raise InputError(f"{name} is a template; render it first, or {_FORMAT_HINT}")
    version_sources = [
        *documents,
        *(item for embedded in _node_documents(documents).values() for item in embedded),
        *(item for text in skipped.values() for item in _version_fields(text)),
    ]
    return TalosFile(
        configs=tuple(configs),
        versions=tuple(dict.fromkeys(filter(None, map(_stated_version, version_sources)))),
        notes=tuple(notes),
        is_complete=any(
            lookup(item, "version") and lookup(item, "machine", "type") for item in documents
        ),
    )


def _blank_malformed_documents(source: bytes) -> tuple[bytes, dict[int, str]]:
    """Replace malformed documents with empty lines, and return their text by first line."""
    parts = []
    skipped = {}
    uncertain = []
    line = 1
    for part in _DOCUMENT_START.split(source):
        text, newlines = part.decode("utf-8", "replace").replace("\r", ""), part.count(b"\n")
        if _is_yaml(part):
            parts.append(part)
        elif not _could_be_oom_config(text):
            skipped[line] = text
            parts.append(b"\n" * newlines)
        elif _TEMPLATE_SYNTAX.search(text):
            uncertain.append(line)
        else:
            parts.append(part)  # Parsing it again reports the error at its line in the file.
        line += newlines
    if uncertain:
        lines = ", ".join(map(str, uncertain))
        raise InputError(
            f"a template that could be an {KIND} starts at line {lines}; render it first, or "
            f"{_FORMAT_HINT}"
        )
    return b"".join(parts), skipped


def _is_yaml(document: bytes) -> bool:
    try:
        _documents(document)
    except InputError:
        return False
    return True


def _could_be_oom_config(text: str) -> bool:
    if _OOM_KEYWORD.search(text) or any(name in text for name in _POLICY_FIELDS):
        return True
    content = _CONTROL_STATEMENT.sub("", text).strip()
    if _MAY_INCLUDE_CONFIG.search(content):
        return True
    return bool(content) and not _OTHER_DOCUMENT.search(content)


def _version_fields(template: str) -> Iterator[object]:
    """Yield each line of a template that can state the Talos version, as a document."""
    for key, value in _VERSION_LINE.findall(template):
        if key == "talosVersion":
            yield {key: value.strip()}
        elif "installer" in value:
            yield {"machine": {"install": {"image": value.strip()}}}


def _stated_version(document: object) -> str | None:
    """Return the version in a talhelper file, an Omni template or a machine configuration."""
    version = _text_at(document, "talosVersion") or _text_at(document, "talos", "version")
    version = version or installer_tag(document)
    return version if _VERSION.fullmatch(version) else None


def _text_at(value: object, *keys: str) -> str:
    text = lookup(value, *keys)
    return text if isinstance(text, str) else ""


def _expand_documents(source: str | bytes | Iterable[object]) -> list[object]:
    """Return the top-level and embedded documents of the input.

    ``talosctl get machineconfig -o yaml`` embeds each node's configuration as text in ``spec``.
    talhelper, Omni and Cluster API embed patches.

    Raises:
        InputError: The input is not YAML, or its nodes or patches have different OOMConfigs.
    """
    documents = _documents(source)
    top_level = [document for document in documents if not is_machine_resource(document)]
    patch_owners = top_level
    if any(map(_is_talos_config, documents)):
        # Text in a document of another kind may quote an OOMConfig. It must not compete with
        # the configuration that the input really has.
        patch_owners = [document for document in top_level if not _is_unrelated(document)]
    return top_level + _find_patches(patch_owners, top_level) + _first_node_documents(documents)


def _find_patches(owners: Sequence[object], top_level: Sequence[object]) -> list[object]:
    """Return the patches in `owners`, without repeating an OOMConfig of theirs or `top_level`."""
    patches: list[object] = []
    for owner in owners:
        embedded = _embedded(owner, in_patch=isinstance(owner, list))
        patches += [item for item in embedded if item is not owner]
    oom_patches = [patch for patch in patches if _is_oom_config(patch)]
    other_patches = [patch for patch in patches if not _is_oom_config(patch)]
    if any(patch != oom_patches[0] for patch in oom_patches):
        raise InputError("the patches contain different OOMConfigs; pass only one patch")
    if oom_patches and oom_patches[0] not in top_level:
        return [*other_patches, oom_patches[0]]
    return other_patches


def _first_node_documents(documents: Sequence[object]) -> list[object]:
    """Return the documents of one node in talosctl's output, if all have the same OOMConfig."""
    by_node = _node_documents(documents)
    policies = [list(filter(_is_oom_config, embedded)) for embedded in by_node.values()]
    if any(policy != policies[0] for policy in policies):
        names = ", ".join(node or "unknown" for node in by_node)
        raise InputError(
            f"nodes {names} have different OOMConfigs; pass only one node's configuration"
        )
    return next(iter(by_node.values()), [])


def _is_talos_config(document: object) -> bool:
    is_machine_config = isinstance(document, dict) and "machine" in document
    return is_machine_config or _is_oom_config(document) or is_machine_resource(document)


def _is_unrelated(document: object) -> bool:
    """Return whether a document is of a kind that never holds Talos patches."""
    kind = document.get("kind") if isinstance(document, dict) else None
    return isinstance(kind, str) and not _PATCH_OWNERS.fullmatch(kind)


def _documents(source: str | bytes | Iterable[object]) -> list[object]:
    if isinstance(source, str):
        source = source.encode("utf-8", "surrogatepass")
    if isinstance(source, bytes):
        documents = parse_documents(source, "", raw_keys=EXPRESSIONS, hint=_FORMAT_HINT)
        return [document.data for document in documents]
    if not isinstance(source, Mapping):
        return list(source)
    # A mapping comes from Python code, not from a file that Talos must accept.
    is_policy = not source or any(name in source for name in _POLICY_FIELDS)
    if is_policy and "kind" not in source:
        return [{"apiVersion": "v1alpha1", "kind": KIND, **source}]
    return [dict(source)]


def _node_documents(documents: Sequence[object]) -> dict[str, list[object]]:
    """Return the documents of each node in the output of ``talosctl get machineconfig``."""
    nodes = {}
    for node, index in active_resources(documents).items():
        spec = lookup(documents[index], "spec")
        nodes[node] = _documents(spec) if isinstance(spec, str) else [spec]
    return nodes


def _embedded(value: object, *, in_patch: bool = False) -> Iterator[object]:
    """Search a document recursively, and yield the Talos patches embedded in it.

    The names of OOM patch files are yielded too, so that an error can point the user to them.
    """
    if isinstance(value, str):
        if in_patch and _OOM_FILE_NAME.fullmatch(value):
            yield value
        elif in_patch and _OOM_KEYWORD.search(value):  # Other text may not be YAML.
            yield from (document for document in _documents(value) if isinstance(document, dict))
    elif isinstance(value, dict):
        if _is_oom_config(value) or (in_patch and "kind" in value):
            yield value
        for key, item in value.items():
            yield from _embedded(item, in_patch=in_patch or key in _PATCH_KEYS)
    elif isinstance(value, list):
        for item in value:
            yield from _embedded(item, in_patch=in_patch)


def _is_oom_config(document: object) -> bool:
    return isinstance(document, dict) and document.get("kind") == KIND


def find_configs(
    source: str | bytes | Iterable[object], *, is_machine_config: bool = False
) -> list[Mapping[str, Any]]:
    """Return the OOMConfig documents in the input.

    The list is empty if the input is a complete machine configuration without an OOMConfig.
    `is_machine_config` says that it is one, although its main document was left out.

    Raises:
        InputError: The input has neither an OOMConfig nor a complete machine configuration, or
            an OOMConfig's kind is missing or misspelled.
    """
    configs: list[Mapping[str, Any]] = []
    others: list[str] = []
    for document in _expand_documents(source):
        if document is None:
            continue
        if not isinstance(document, dict):
            others.append(_describe_non_mapping(document))
            continue
        kind = document.get("kind")
        if kind == KIND:
            configs.append(document)
            continue
        if _is_misspelled_kind(kind):
            raise InputError(f"found kind {kind!r}, expected {KIND}; check the spelling")
        if kind is None and (present := [name for name in _POLICY_FIELDS if name in document]):
            raise InputError(f"{present[0]} is in a document without a kind; add kind: {KIND}")
        is_machine_config = is_machine_config or (
            kind is None and {"version", "machine"} <= document.keys()
        )
        others.append(_describe_mapping(document))
    if not configs and not is_machine_config:
        contents = ", ".join(dict.fromkeys(others)) or "nothing"
        raise InputError(
            f"there is no {KIND} in this input (found {contents}); pass a Talos machine "
            f"configuration or a document with kind: {KIND}"
        )
    return configs


def field_lines(source: bytes) -> dict[str, int]:
    """Find the line of each field in a configuration, for display in findings.

    Args:
        source: The YAML or JSON text.

    Returns:
        The 1-based line numbers, keyed by field name. Names that occur more than once are omitted.
    """
    lines: dict[str, list[int]] = {}
    for number, line in enumerate(source.split(b"\n"), start=1):
        # `kind:` at the start of a line, or `{"kind":` and `, "kind":` in JSON.
        for key in re.finditer(rb'(?:^|[{,])\s*"?(\w+)"?:', line):
            lines.setdefault(key[1].decode(), []).append(number)
    return {key: numbers[0] for key, numbers in lines.items() if len(numbers) == 1}


def _is_misspelled_kind(kind: object) -> bool:
    """Return whether a kind is probably a misspelling of OOMConfig."""
    name = str(kind).lower()
    return "oom" in name or bool(nearest(name, [KIND.lower()], 0.8))


def _describe_non_mapping(document: object) -> str:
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


def _merge(base: Mapping[str, object], patch: Mapping[str, object]) -> dict[str, object]:
    """Apply a patch to an OOMConfig as Talos does.

    If the patch omits the trigger or ranking expression, that expression is removed. Any other
    field that the patch omits keeps its value.
    """
    if patch.get("$patch") == "delete":
        return {}

    def is_set(key: str, value: object) -> bool:
        if key in EXPRESSIONS:
            return value not in (None, "")
        zeros = (None, 0, "0", "0s") if key == "sampleInterval" else (None,)
        return key not in base or value not in zeros

    kept = {key: value for key, value in base.items() if key not in EXPRESSIONS}
    return {**kept, **{key: value for key, value in patch.items() if is_set(key, value)}}


def set_expressions(document: Mapping[str, object]) -> list[str]:
    """Return the names of the expression fields that have a non-empty value."""
    return [name for name in EXPRESSIONS if document.get(name) not in (None, "")]


def load_patches(patches: Iterable[str | bytes | Iterable[object]]) -> list[Mapping[str, Any]]:
    """Return the OOMConfig documents of patches, or raise InputError if a patch has none."""
    documents = []
    for number, patch in enumerate(patches, start=1):
        try:
            documents += find_configs(patch)
        except InputError as error:
            raise error.locate(source=f"patch {number}") from None
    return documents


def apply_patches(
    changes: Iterable[Mapping[str, Any]],
) -> tuple[Mapping[str, object], list[str], list[str]]:
    """Merge an OOMConfig and its patches in order.

    Return three values: the patched document, the names of the expression fields that a patch
    reset to their defaults, and notes for the user.
    """
    document: Mapping[str, object] = {}
    notes = []
    ever_set: set[str] = set()
    for change in changes:
        document = _merge(document, change)
        ever_set.update(set_expressions(document))
        if change.get("$patch") == "delete":
            notes = [f"a patch removes the {KIND}, so Talos' defaults apply"]
            ever_set.clear()
        else:
            notes = []
    reset_fields = [name for name in EXPRESSIONS if name in ever_set and name not in document]
    return document, reset_fields, notes
