"""Detect files passed as a checkpoint by mistake."""

from __future__ import annotations

import json
import re
from itertools import islice

from memqos.base.versions import NEWEST_KUBELET
from memqos.errors import FileKind, InputError, JSONSyntaxError, WrongFileError
from memqos.formats.compression import is_tar
from memqos.formats.gojson import Object, fold, parse
from memqos.formats.terminal import strip_colors
from memqos.memory_manager.checkpoint.cpu import is_cpu_checkpoint
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, load


_FIELDS = {"policyname", "machinestate", "podentries"}
# These fields also occur in the checkpoints of other kubelet managers.
_SHARED = {"entries", "data", "checksum", "datachecksum"}
# `"kind": "Pod"` in JSON, or `kind: Pod` in YAML.
_KIND = re.compile(r'"kind"\s*:\s*"(\w+)"|^kind:\s*(\w+)', re.MULTILINE | re.ASCII)
# `{"policyName"`, or `{"data":"{` for format v3.
_CHECKPOINT_START = re.compile(r'\{\s*"(?:policyName"|data"\s*:\s*"\{)')
_MAX_CANDIDATES = 9
_BLANK = "\ufeff \t\r\n"
# A shell prompt after the file, which has no final newline. Remains of an older, longer
# checkpoint do not match, because they end with a brace.
# For example, `}root@node:~# `.
_PROMPT = re.compile(r'\}\s*[^\s\0{}"][^{}"]*\Z')
# The first key of an object, which may be truncated: `{"policyName"`, `{"poli` or only `{`.
_FIRST_KEY = re.compile(r'\s*\{\s*(?:"([^"\\]*)(?="|\Z)|\Z)')
_MAGIC_NUMBERS = {
    b"\xfd7zXZ\0": "the file is xz-compressed; decompress it first",
    b"\x28\xb5\x2f\xfd": "the file is zstd-compressed; decompress it first",
    b"BZh": "the file is bzip2-compressed; decompress it first",
    b"PK\x03\x04": "the file is a zip archive; extract it first",
    b"LPKSHHRH": (
        "the file is a binary journal; convert it with journalctl --file FILE -u kubelet -n 5000"
    ),
}


def extract_checkpoint(
    data: bytes, *, has_other_name: bool, is_live: bool
) -> tuple[bytes, str | None]:
    """Return the checkpoint in a file, and a warning if surrounding text was ignored.

    Args:
        data: The contents of the file.
        has_other_name: True if the file name differs from memory_manager_state. A file named
            memory_manager_state is never rejected, because kubelet would read it.
        is_live: Whether this is kubelet's own file instead of a copy.

    Raises:
        InputError: The file is not a checkpoint.
    """
    if has_other_name and is_tar(data):
        raise WrongFileError(FileKind.SNAPSHOT)
    if has_other_name and (problem := describe_other_file(data)):
        checkpoint = restore_checkpoint(data)
        if checkpoint is None:
            raise InputError(
                f"{problem}; expected kubelet's memory_manager_state "
                "(or, for validate-checkpoint, a kubelet log)"
            )
        warning = (
            "memqos extracted a checkpoint with a valid checksum and ignored the surrounding text"
        )
        return checkpoint, warning
    # kubectl debug and ssh print their own lines before the file that they copy.
    has_banner = not is_live and not data.lstrip().startswith(b"{") and b"\n{" in data
    if has_banner and (checkpoint := restore_checkpoint(data)):
        return checkpoint, "memqos ignored the text before the checkpoint, whose checksum is valid"
    return data, None


def restore_checkpoint(data: bytes) -> bytes | None:
    """Extract a checkpoint from terminal output or an escaped string.

    Returns:
        The checkpoint if there is exactly one and its checksum is valid, otherwise None.
    """
    text = strip_colors(data.decode("utf-8", "replace"))
    unwrapped = re.sub(r"[\r\n]", "", text)
    unescaped = re.sub(r"\\(.)", r"\1", text)  # a JSON string, as in a ConfigMap
    for variant in (text, unwrapped, unescaped):
        matches = islice(_CHECKPOINT_START.finditer(variant), _MAX_CANDIDATES)
        objects = {_object(variant, match.start()) for match in matches}
        candidates = [item for item in objects if not is_cpu_checkpoint(item, may_be_escaped=True)]
        if any(map(_has_valid_checksum, candidates)):
            return candidates[0] if len(candidates) == 1 else None
    return None


def _object(text: str, start: int) -> bytes:
    """Return the JSON object at offset `start`, or empty bytes if it is invalid."""
    try:
        return text[start : json.JSONDecoder().raw_decode(text, start)[1]].encode()
    except (ValueError, RecursionError):
        return b""


def _has_valid_checksum(data: bytes) -> bool:
    loaded = load(data, minor_version=NEWEST_KUBELET)
    return isinstance(loaded, LoadedCheckpoint) and loaded.checksum_status == "valid"


def _is_json(text: str) -> bool:
    try:
        parse(text)
    except JSONSyntaxError:
        return False
    return True


def describe_other_file(data: bytes) -> str | None:
    """Explain why a file is not a Memory Manager checkpoint.

    Returns:
        An error message, or None for a checkpoint. Damaged files count as checkpoints, including
            one that a power failure filled with zeros.
    """
    if magic := next(filter(data.startswith, _MAGIC_NUMBERS), None):
        return _MAGIC_NUMBERS[magic]
    text = strip_colors(data.decode("utf-8", "replace"))
    if kind := _KIND.search(text):
        return f"the file contains a {kind[1] or kind[2]}"
    if is_cpu_checkpoint(text.encode()):
        return "the file is the CPU Manager's checkpoint"
    opening = _CHECKPOINT_START.search(text)
    if opening and (
        b"\x1b[" in data
        or text[: opening.start()].strip(_BLANK)
        or _PROMPT.search(text)
        or ("\n" in text.strip() and not _is_json(text))
    ):
        return "the checkpoint contains extra text or line breaks; copy the file itself"
    if not text.strip():
        return "the file is empty"
    text = text.replace("\0", "").lstrip("\ufeff\ufffd")
    if not text.strip():
        return None
    key = _FIRST_KEY.match(text)
    if key is None:
        return "the file is not a JSON object"
    name = fold(key[1] or "")
    if name in _FIELDS or (key.end() == len(text) and "policyname".startswith(name)):
        return None
    known = _FIELDS | (_SHARED if "policyname" in text.lower() else set())
    try:
        document = parse(text)
    except JSONSyntaxError:
        return (
            None if name in known else f"the file starts with the unexpected JSON key {key[1]!r}"
        )
    names = [name for name, _ in document] if isinstance(document, Object) else []
    if known.intersection(map(fold, names)):
        return None
    return f"the file contains an unrelated JSON object with {', '.join(names[:4]) or 'no fields'}"
