"""What a file is that was given as a checkpoint, and is none."""

from __future__ import annotations

import json
import re
from itertools import islice

from memqos.errors import JSONSyntaxError
from memqos.formats.gojson import Object, fold, parse
from memqos.formats.terminal import strip_colors
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, load
from memqos.versions import (
    NEWEST_KUBELET,
)


_FIELDS = {"policyname", "machinestate", "podentries"}
# Other managers of kubelet have these, too.
_SHARED = {"entries", "data", "checksum", "datachecksum"}
_KIND = re.compile(r'"kind"\s*:\s*"(\w+)"|^kind:\s*(\w+)', re.MULTILINE | re.ASCII)
_BEGINNING = re.compile(r'\{\s*"(?:policyName"|data"\s*:\s*"\{)')
_MOST_BEGINNINGS = 9
_BLANK = "\ufeff \t\r\n"
# What a terminal shows after the file, in the same line, as kubelet ends it without a new one.
# What an older, longer file has left there ends with a brace.
_PROMPT = re.compile(r'\}\s*[^\s\0{}"][^{}"]*\Z')
# The first key of an object, or as much of it as there is.
_FIRST_KEY = re.compile(r'\s*\{\s*(?:"([^"\\]*)(?="|\Z)|\Z)')
_BINARY = {
    b"\xfd7zXZ\0": "file is xz-compressed; decompress it first",
    b"\x28\xb5\x2f\xfd": "file is zstd-compressed; decompress it first",
    b"BZh": "file is bzip2-compressed; decompress it first",
    b"PK\x03\x04": "file is a zip archive; extract it first",
    b"LPKSHHRH": "file is a binary journal; convert it with journalctl --file FILE -u kubelet",
}


def restore_checkpoint(data: bytes) -> bytes | None:
    """Take a checkpoint out of what a terminal or another tool made of it.

    Returns:
        One that is whole, as its checksum shows; None where there is none, or another beside it.
    """
    text = strip_colors(data.decode("utf-8", "replace"))
    found: set[bytes] = set()
    for form in (
        text,
        re.sub(r"[\r\n]", "", text),  # a terminal breaks words
        re.sub(r"\\(.)", r"\1", text),  # a text in JSON, as of a ConfigMap
    ):
        begins = islice(_BEGINNING.finditer(form), _MOST_BEGINNINGS)
        parts = [_object(form, begin.start()) for begin in begins]
        found = {
            part if _is_whole(part) else b"" for part in parts if b"defaultCpuSet" not in part
        }
        if any(found):
            break
    return (found.pop() or None) if len(found) == 1 else None


def _object(text: str, start: int) -> bytes:
    """Return the JSON object that begins there, nothing where it is broken."""
    try:
        return text[start : json.JSONDecoder().raw_decode(text, start)[1]].encode()
    except (ValueError, RecursionError):
        return b""


def _is_whole(data: bytes) -> bool:
    loaded = load(data, minor_version=NEWEST_KUBELET)
    return isinstance(loaded, LoadedCheckpoint) and loaded.checksum_status == "valid"


def _is_json(text: str) -> bool:
    try:
        parse(text)
    except JSONSyntaxError:
        return False
    return True


def describe_other_file(data: bytes) -> str | None:
    """Say what a file is that kubelet's Memory Manager did not write.

    Returns:
        A few words; None for a checkpoint, however broken. One that a power failure filled with
        zeros is one, too.
    """
    if start := next(filter(data.startswith, _BINARY), None):
        return _BINARY[start]
    text = strip_colors(data.decode("utf-8", "replace"))
    if found := _KIND.search(text):
        return f"file contains a {found[1] or found[2]}"
    if '"defaultCpuSet"' in text:
        return "file is the CPU Manager's checkpoint"
    begin = _BEGINNING.search(text)
    if begin and (
        b"\x1b[" in data
        or text[: begin.start()].strip(_BLANK)
        or _PROMPT.search(text)
        or ("\n" in text.strip() and not _is_json(text))
    ):
        return "the checkpoint contains extra text or line breaks; copy the file itself"
    if not text.strip():
        return "file is empty"
    text = text.replace("\0", "").lstrip("\ufeff\ufffd")
    if not text.strip():
        return None
    key = _FIRST_KEY.match(text)
    if key is None:
        return "file is not a JSON object"
    name = fold(key[1] or "")
    if name in _FIELDS or (key.end() == len(text) and "policyname".startswith(name)):
        return None
    known = _FIELDS | (_SHARED if "policyname" in text.lower() else set())
    try:
        document = parse(text)
    except JSONSyntaxError:
        return None if name in known else f"unexpected first JSON key {key[1]!r}"
    names = [name for name, _ in document] if isinstance(document, Object) else []
    if known.intersection(map(fold, names)):
        return None
    return f"file contains a JSON object with {', '.join(names[:4]) or 'no fields'}"
