"""Find the Memory Manager's checkpoint in the file that a user passes.

A checkpoint that was damaged on the node must be validated as it is, because it stops kubelet.
Two mistakes look like such damage, but say nothing about the node: passing another kind of file,
which is refused, and copying the checkpoint from a terminal, which is undone if possible.
"""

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


# The checkpoint's top-level keys, in lowercase because Go ignores their case. The generic ones
# also occur in unrelated files.
_POLICY_KEY = "policyname"
_DISTINCTIVE_KEYS = frozenset({_POLICY_KEY, "machinestate", "podentries"})
_GENERIC_KEYS = frozenset({"entries", "data", "checksum", "datachecksum"})
_MAX_KEYS_SHOWN = 4
_MAX_CANDIDATES = 9  # limits the work for a file in which many objects start like a checkpoint

_BYTE_ORDER_MARK = "\ufeff"
_UNDECODABLE_BYTE = "\ufffd"
_TERMINAL_ESCAPE = b"\x1b["

# `"kind": "Pod"` in JSON, or `kind: Pod` in YAML.
_KIND = re.compile(r'"kind"\s*:\s*"(\w+)"|^kind:\s*(\w+)', re.MULTILINE | re.ASCII)
# `{"policyName"`, or `{"data":"{` for format v3.
_CHECKPOINT_START = re.compile(r'\{\s*"(?:policyName"|data"\s*:\s*"\{)')
# A shell prompt after the file, which has no final newline. Remains of an older, longer
# checkpoint do not match, because they end with a brace.
# For example, `}root@node:~# `.
_PROMPT = re.compile(r'\}\s*[^\s\0{}"][^{}"]*\Z')
# The first key of an object, which may be truncated: `{"policyName"`, `{"poli` or only `{`.
_FIRST_KEY = re.compile(r'\s*\{\s*(?:"(?P<name>[^"\\]*)(?="|\Z)|\Z)')

_ERROR_BY_MAGIC_NUMBER = {
    b"\xfd7zXZ\0": "the file is xz-compressed; decompress it first",
    b"\x28\xb5\x2f\xfd": "the file is zstd-compressed; decompress it first",
    b"BZh": "the file is bzip2-compressed; decompress it first",
    b"PK\x03\x04": "the file is a zip archive; extract it first",
    b"LPKSHHRH": (
        "the file is a binary journal; convert it with journalctl --file FILE -u kubelet -n 5000"
    ),
}
_IGNORED_BANNER = "memqos ignored the text before the checkpoint, whose checksum is valid"
_IGNORED_SURROUNDINGS = (
    "memqos extracted a checkpoint with a valid checksum and ignored the surrounding text"
)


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
    if has_other_name:
        if is_tar(data):
            raise WrongFileError(FileKind.SNAPSHOT)
        try:
            _require_plain_checkpoint(data)
        except InputError:
            if checkpoint := _find_embedded_checkpoint(data):
                return checkpoint, _IGNORED_SURROUNDINGS
            raise
    # kubectl debug and ssh print their own lines before the file that they copy.
    has_banner = not is_live and not data.lstrip().startswith(b"{") and b"\n{" in data
    if has_banner and (checkpoint := _find_embedded_checkpoint(data)):
        return checkpoint, _IGNORED_BANNER
    return data, None


def _require_plain_checkpoint(data: bytes) -> None:
    """Raise InputError unless the file is a checkpoint, intact or damaged, and nothing else.

    The checks run from the most specific message to the most general one.
    """
    for magic_number, problem in _ERROR_BY_MAGIC_NUMBER.items():
        if data.startswith(magic_number):
            raise _wrong_file(problem)
    text = _decode(data)
    if kind := _KIND.search(text):
        raise _wrong_file(f"the file contains a {kind[1] or kind[2]}")
    if is_cpu_checkpoint(text.encode()):
        raise _wrong_file("the file is the CPU Manager's checkpoint")
    if _is_terminal_copy(text, had_colors=_TERMINAL_ESCAPE in data):
        raise _wrong_file(
            "the checkpoint contains extra text or line breaks; copy the file itself"
        )
    if not text.strip():
        raise _wrong_file("the file is empty")

    # A power failure can fill a checkpoint with zeros, so only what is still legible is judged.
    legible_text = text.replace("\0", "").lstrip(_BYTE_ORDER_MARK + _UNDECODABLE_BYTE)
    if legible_text.strip():
        _require_checkpoint_key(legible_text)


def _is_terminal_copy(text: str, *, had_colors: bool) -> bool:
    """Return whether the text has a checkpoint, and something that a terminal added to it."""
    opening = _CHECKPOINT_START.search(text)
    if opening is None:
        return False
    text_before = text[: opening.start()].strip(_BYTE_ORDER_MARK + " \t\r\n")
    if had_colors or text_before or _PROMPT.search(text):
        return True
    # kubelet writes one line. Indenting it keeps the JSON valid, but wrapping it rarely does.
    return "\n" in text.strip() and not _is_json(text)


def _require_checkpoint_key(text: str) -> None:
    """Raise InputError unless the text is a JSON object, or its start, with a checkpoint's key."""
    opening = _FIRST_KEY.match(text)
    if opening is None:
        raise _wrong_file("the file is not a JSON object")
    first_key = fold(opening["name"] or "")
    is_cut_in_policy_key = opening.end() == len(text) and _POLICY_KEY.startswith(first_key)
    if first_key in _DISTINCTIVE_KEYS or is_cut_in_policy_key:
        return

    accepted_keys = _DISTINCTIVE_KEYS
    if _POLICY_KEY in text.lower():  # In format v3, it can be inside the string of "data".
        accepted_keys = _DISTINCTIVE_KEYS | _GENERIC_KEYS
    try:
        document = parse(text)
    except JSONSyntaxError:
        if first_key in accepted_keys:  # Of a damaged file, only the first key is known.
            return
        problem = f"the file starts with the unexpected JSON key {opening['name']!r}"
        raise _wrong_file(problem) from None
    keys = [key for key, _ in document] if isinstance(document, Object) else []
    if not any(fold(key) in accepted_keys for key in keys):
        shown_keys = ", ".join(keys[:_MAX_KEYS_SHOWN]) or "no fields"
        raise _wrong_file(f"the file contains an unrelated JSON object with {shown_keys}")


def _wrong_file(problem: str) -> InputError:
    return InputError(
        f"{problem}; expected kubelet's memory_manager_state "
        "(or, for validate-checkpoint, a kubelet log)"
    )


def _find_embedded_checkpoint(data: bytes) -> bytes | None:
    """Return the only checkpoint in terminal output or an escaped string, or None.

    Its checksum must be valid, which shows that the copy has the node's values.
    """
    text = _decode(data)
    unwrapped = re.sub(r"[\r\n]", "", text)
    unescaped = re.sub(r"\\(.)", r"\1", text)  # a JSON string, as in a ConfigMap
    for variant in (text, unwrapped, unescaped):
        candidates = _checkpoint_candidates(variant)
        if any(_has_valid_checksum(candidate) for candidate in candidates):
            # Of several, the user could mean any, including a damaged one.
            return candidates.pop() if len(candidates) == 1 else None
    return None


def _checkpoint_candidates(text: str) -> set[bytes]:
    """Return the distinct objects that start like a checkpoint. A malformed one is empty."""
    candidates = set()
    for opening in islice(_CHECKPOINT_START.finditer(text), _MAX_CANDIDATES):
        candidate = _json_object_at(text, opening.start())
        # The CPU Manager's checkpoint starts alike, and one command can have printed both.
        if not is_cpu_checkpoint(candidate, may_be_escaped=True):
            candidates.add(candidate)
    return candidates


def _json_object_at(text: str, start: int) -> bytes:
    """Return the JSON object at offset `start`, or empty bytes if it is invalid."""
    try:
        _, end = json.JSONDecoder().raw_decode(text, start)
        return text[start:end].encode()
    except ValueError, RecursionError:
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


def _decode(data: bytes) -> str:
    return strip_colors(data.decode("utf-8", "replace"))
