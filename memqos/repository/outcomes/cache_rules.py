"""Recognize the content that keeps a run of Helm or Kustomize out of the cache."""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import is_ciphertext, lookup, strings_in


# These two select the documents to parse. They match `kind: Secret` and `data:`, also as JSON in
# a string. The first alone would match each reference to a Secret. It starts with
# the word instead of "\b", so that the search can skip ahead to that.
_SECRET_KIND = re.compile(rb"Secret\b(?<!\wSecret)")
_SECRET_FIELD = re.compile(rb"(?:stringData|(?<!meta)data|target)\W{0,8}:")
_GENERATOR = "secretgenerator"
# A patch in a string can have values in a string, which can have a manifest in a string.
_MAX_NESTING = 5
# The functions in `{{ now | date "2006" }}` and `{{ ago .Values.start }}`, outside a comment.
_CLOCK = re.compile(rb"\{\{(?!-? ?/\*)[^{}]*?(?<![\w.$])(?:now|ago)\b")


def has_plain_secret(content: bytes, *, if_invalid: bool, depth: int = 0) -> bool:
    """Return whether YAML has a Secret that is not encrypted, or generates or patches a Secret.

    `if_invalid` is the answer for a document that looks like that, but cannot be parsed.
    """
    for text in filter(_may_have_secret, content.split(b"\n---")):
        if depth > _MAX_NESTING:
            return True
        try:
            data = [item.data for item in parse_documents(text, "-", allow_repeated_keys=True)]
        except InputError:
            if if_invalid:
                return True
            continue
        if any(map(_states_secret, _mappings_in(data))):
            return True
        # A document that is only one string has no other in it.
        for string in strings_in([item for item in data if not isinstance(item, str)]):
            inner = string.encode("utf-8", "replace")
            if has_plain_secret(inner, if_invalid=if_invalid, depth=depth + 1):
                return True
    return False


def reads_clock(template: bytes) -> bool:
    """Return whether the output of a Helm template can depend on the time."""
    return _CLOCK.search(template) is not None


def _may_have_secret(text: bytes) -> bool:
    if _SECRET_KIND.search(text) and _SECRET_FIELD.search(text):
        return True
    return _GENERATOR.encode() in text.lower()  # Kustomize ignores the case of keys.


def _states_secret(mapping: dict[object, object]) -> bool:
    has_generator = any(str(key).lower() == _GENERATOR and mapping[key] for key in mapping)
    is_generator = mapping.get("kind") == "SecretGenerator"
    if has_generator or is_generator or lookup(mapping, "target", "kind") == "Secret":
        return True
    if mapping.get("kind") != "Secret":
        return False
    for section in (mapping.get("data"), mapping.get("stringData")):
        values = section.values() if isinstance(section, dict) else [section]
        if any(value not in (None, "") and not is_ciphertext(value) for value in values):
            return True
    return False


def _mappings_in(data: object) -> Iterator[dict[object, object]]:
    pending = [data]
    while pending:
        item = pending.pop()
        if isinstance(item, dict):
            yield item
            pending += item.values()
        elif isinstance(item, list):
            pending += item
