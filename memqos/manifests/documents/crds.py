"""Recognize CustomResourceDefinitions (CRDs) in YAML text, so that nothing has to decode them.

A CRD has no pod, but its schema can take a megabyte, which is often most of what a tool prints.
Mistaking another object for a CRD would hide that object. So only the usual layout is recognized,
and a CRD in any other, such as flow style or a list, is decoded like everything else.
"""

from __future__ import annotations

import re


_SEPARATOR = re.compile(rb"\n---(?=\s|\Z)")
# A line that is neither empty nor a comment.
_CONTENT_LINE = re.compile(rb"(?m)^[ \t]*[^\s#]")
# The start of a line such as "metadata:", which is neither indented nor a comment.
_FIELD_START = re.compile(rb"\n(?=[^\s#])")
_KIND = b"kind: CustomResourceDefinition"
# Any other key may replace the kind, as "<<" does, or add objects, as "items" does.
_OTHER_FIELDS = (b"apiVersion:", b"metadata:", b"spec:", b"status:")
# These also end a line of YAML, so a field or a separator can follow.
_RARE_LINE_BREAKS = (b"\r", "\x85".encode(), "\u2028".encode(), "\u2029".encode())
# A value on the line of its key, as in "memory: 1Gi". In a schema, only a default has that.
_MEMORY_VALUE = re.compile(rb"""emory(?<=[mM]emory)[\\"']* *:[ \t]*[^\s]""")


def without_schemas(content: bytes) -> bytes:
    """Cut each CRD off at its ``spec``, unless it states a memory size. No other line moves."""
    if _KIND not in content:
        return content
    texts = []
    for text in _SEPARATOR.split(b"\n" + content):
        start, _, schema = text.partition(b"\nspec:")
        if schema and _KIND in start and has_only_sizeless_crds(b"---" + text):
            texts.append(start + b"\n" * (schema.count(b"\n") + 1))
        else:
            texts.append(text)
    return b"\n---".join(texts).removeprefix(b"\n")


def has_only_crds(content: bytes) -> bool:
    """Return whether text has a CRD, and no other document."""
    if _KIND not in content or _has_rare_line_break(content):
        return False
    texts = list(filter(_CONTENT_LINE.search, _SEPARATOR.split(b"\n" + content)))
    return bool(texts) and all(map(_is_crd, texts))


def has_only_sizeless_crds(content: bytes) -> bool:
    """Return whether text has only CRDs, and none states a memory size."""
    return has_only_crds(content) and not _MEMORY_VALUE.search(content)


def _is_crd(text: bytes) -> bool:
    """Judge a document, which starts right after its dashes."""
    start, *fields = _FIELD_START.split(text)
    others = [field.rstrip() for field in fields if not field.startswith(_OTHER_FIELDS)]
    return others == [_KIND] and not _CONTENT_LINE.search(start)


def _has_rare_line_break(text: bytes) -> bool:
    unix_text = text.replace(b"\r\n", b"\n").removesuffix(b"\r")
    return any(line_break in unix_text for line_break in _RARE_LINE_BREAKS)
