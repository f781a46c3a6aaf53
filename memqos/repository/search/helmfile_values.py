"""Read the requests and limits in Helmfile's values, which are Go templates.

A file such as ``web.yaml.gotmpl`` nearly always has literal sizes, and uses its *actions*, such as
``{{ .Values.host }}``, for other values. Without those, it is YAML with the same line numbers.
"""

from __future__ import annotations

import re

from memqos.errors import InputError
from memqos.formats.documents import Document, parse_documents
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.manifests.documents.objects import is_manifest
from memqos.manifests.pods.amounts import find_resources, seems_to_have_block
from memqos.repository.search.unread_text import may_affect_memory


HELMFILE_SUFFIX = ".gotmpl"
# An action, even an unclosed one. The group is its first word, such as "if" in "{{- if .A }}".
_ACTION = re.compile(r"\{\{-?\s*+(\w*+).*?(?:\}\}|\Z)", re.DOTALL)
_BLOCK_STARTS = ("block", "define", "if", "range", "with")
_CONTROL_WORDS = (*_BLOCK_STARTS, "else", "end")
# Matches "limits:", "memoryLimit:", "dbResources:" and "toYaml .resources".
_SIZE_WORD = re.compile(r"\bmemory|\b(?:limits|requests)\b|[rR]esources\b")


def parse_helmfile_values(path: str, text: str) -> list[Document]:
    """Return the documents of values that may affect memory, if no action can decide one.

    The template of a manifest has none, because only rendering shows its pods.
    """
    plain = _without_actions(text) if may_affect_memory(text) else None
    if plain is None:
        return []
    try:
        # Both branches of a condition remain, and can have the same key.
        documents = parse_documents(plain.encode(), path, allow_repeated_keys=True)
    except InputError:
        return []
    if any(is_manifest(item.data) for item in documents):
        return []
    has_sizes = any(any(find_resources(item.data, item.locate, path)) for item in documents)
    return documents if has_sizes or not seems_to_have_block(text) else []


def is_for_helmfile(path: str, text: str) -> bool:
    """Return whether a template probably gives Helmfile values, instead of being a manifest."""
    return path.endswith(HELMFILE_SUFFIX) and "\napiVersion:" not in f"\n{text}"


def _without_actions(text: str) -> str | None:
    """Return None if an action writes into a block of sizes, or has such a block in its branch.

    A block is a line with a `_SIZE_WORD`, and the lines that are indented below it. An action that
    is alone on its line can indent its output, so it does not end a block.
    """
    lines = []
    depth = 0  # how many conditions and loops are open
    block_indent = None
    for line in _ACTION.sub(_on_one_line, text).split("\n"):
        words = _ACTION.findall(line)
        content = f" {line}".partition(" #")[0]  # without a comment
        has_literal_text = bool(_ACTION.sub("", content).strip())
        indent = len(line) - len(line.lstrip())
        if has_literal_text and block_indent is not None and indent <= block_indent:
            block_indent = None
        if block_indent is None and _SIZE_WORD.search(content):
            block_indent = indent

        depth += sum(word in _BLOCK_STARTS for word in words)
        has_output = any(word not in _CONTROL_WORDS for word in _ACTION.findall(content))
        if block_indent is not None and (has_output or (has_literal_text and depth)):
            return None
        depth -= words.count("end")
        lines.append(_ACTION.sub(PLACEHOLDER, line) if has_literal_text else "")
    return "\n".join(lines)


def _on_one_line(action: re.Match[str]) -> str:
    """Move the line breaks of an action behind it, and drop a comment such as ``{{/* a */}}``."""
    is_comment = action[0].lstrip("{- ").startswith("/*")
    return ("" if is_comment else action[0].replace("\n", " ")) + "\n" * action[0].count("\n")
