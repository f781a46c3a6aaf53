"""Parse the text of a Talos configuration, even if some of its documents are templates.

A repository often holds the configuration as a Jinja or Go template, which is not valid YAML until
it is rendered. Such a document is skipped if it cannot be or include an OOMConfig. Any other is
refused, because memqos would check a policy that the node does not get.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.kubelet.talos_resources import PARTITION_KIND, WORKLOAD_KIND
from memqos.oom.config_fields import EXPRESSIONS, KIND, POLICY_FIELDS


_FORMAT_HINT = "pass the output of 'talosctl get machineconfig -o yaml'"
#: A sign that unparsed text is about the OOM handler, such as `kind: OOMConfig`.
OOM_KEYWORD = re.compile("oom_?config|triggerExpression|cgroupRanking", re.IGNORECASE)
#: The documents that divide a node's resources.
RESOURCE_KINDS = (WORKLOAD_KIND, PARTITION_KIND)
#: The documents that concern memory, apart from kubelet's own settings.
TALOS_KINDS = (KIND, *RESOURCE_KINDS)
# `kind: OOMConfig`, at any indentation.
_KIND_LINE = re.compile(rf"""^[ -]*kind: *["']?({"|".join(TALOS_KINDS)})\b""", re.MULTILINE)
# The position before a `---` line.
_DOCUMENT_START = re.compile(rb"^(?=---(?:\s|$))", re.MULTILINE)
_TEMPLATE_SYNTAX = re.compile(r"\{[{%]")  # `{{` or `{%`
# A variable of Jinja, Go templates or envsubst. Such a value can still be valid YAML.
# For example, `{{ trigger }}`, `{{ .Data.threshold }}`, `${INTERVAL}`, `$LIMIT` or `<%= limit %>`.
_PLACEHOLDER = re.compile(r"\{\{-? *[A-Za-z_.$]|\{%|\$[{(]?[A-Za-z_]|<%=")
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


class SkippedDocument(NamedTuple):
    """A document that is not valid YAML, and what its lines still show."""

    first_line: int
    text: str

    @property
    def is_machine_config(self) -> bool:
        """Whether it has the top-level keys of a machine configuration."""
        return all(re.search(rf"(?m)^{key}:", self.text) for key in ("version", "machine"))

    def version_fields(self) -> Iterator[object]:
        """Yield each line that can state the Talos version, as a document with only that field."""
        for key, value in _VERSION_LINE.findall(self.text):
            if key == "talosVersion":
                yield {key: value.strip()}
            elif "installer" in value:
                yield {"machine": {"install": {"image": value.strip()}}}


def parse_leniently(text: str | bytes) -> tuple[list[object], list[SkippedDocument]]:
    """Return the valid documents and the skipped ones.

    Raises:
        InputError: A malformed document could be an OOMConfig.
    """
    try:
        return parse_strictly(text), []
    except InputError:
        remainder, skipped = _blank_malformed_documents(_to_bytes(text))
        return parse_strictly(remainder), skipped


def parse_strictly(text: str | bytes) -> list[object]:
    """Return all YAML or JSON documents as plain data, or raise InputError."""
    documents = parse_documents(_to_bytes(text), "", raw_keys=EXPRESSIONS, hint=_FORMAT_HINT)
    return [document.data for document in documents]


def kinds_in(text: str) -> list[str]:
    """Return the `TALOS_KINDS` in text that need not be valid YAML."""
    return _KIND_LINE.findall(text)


def reject_placeholders(configs: Sequence[Mapping[str, Any]]) -> None:
    """Raise InputError if an OOMConfig is valid YAML, but has a template's variable in a field."""
    for name in POLICY_FIELDS:
        for config in configs:
            value = config.get(name)
            if isinstance(value, str) and _PLACEHOLDER.search(value):
                raise InputError(f"{name} is a template; render it first, or {_FORMAT_HINT}")


def _to_bytes(text: str | bytes) -> bytes:
    return text.encode("utf-8", "surrogatepass") if isinstance(text, str) else text


def _blank_malformed_documents(source: bytes) -> tuple[bytes, list[SkippedDocument]]:
    """Replace the documents to skip with empty lines, so that errors keep their line numbers."""
    parts = []
    skipped = []
    template_lines = []
    line = 1
    for part in _DOCUMENT_START.split(source):
        text, newlines = part.decode("utf-8", "replace").replace("\r", ""), part.count(b"\n")
        if _is_yaml(part):
            parts.append(part)
        elif not _could_be_oom_config(text):
            skipped.append(SkippedDocument(line, text))
            parts.append(b"\n" * newlines)
        elif _TEMPLATE_SYNTAX.search(text):
            template_lines.append(line)
        else:
            parts.append(part)  # Parsing it again reports the error at its line in the file.
        line += newlines
    if template_lines:
        lines = ", ".join(map(str, template_lines))
        raise InputError(
            f"a template that could be an {KIND} starts at line {lines}; render it first, or "
            f"{_FORMAT_HINT}"
        )
    return b"".join(parts), skipped


def _is_yaml(document: bytes) -> bool:
    try:
        parse_strictly(document)
    except InputError:
        return False
    return True


def _could_be_oom_config(text: str) -> bool:
    if OOM_KEYWORD.search(text) or any(name in text for name in POLICY_FIELDS):
        return True
    content = _CONTROL_STATEMENT.sub("", text).strip()
    if _MAY_INCLUDE_CONFIG.search(content):
        return True
    return bool(content) and not _OTHER_DOCUMENT.search(content)
