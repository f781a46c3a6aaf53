"""Read and decode the files that a user names, which can be compressed or in UTF-16."""

from __future__ import annotations

import gzip
import io
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain

from memqos.adapters.fs.files import MAX_INPUT_BYTES, TooLargeError, host_io_error, open_file
from memqos.adapters.fs.stdin import standard_input
from memqos.errors import HostIOError
from memqos.formats.compression import GZIP_MAGIC
from memqos.formats.journal import indent_binary_fields, is_export
from memqos.formats.text_encoding import UTF16_MARKS, as_utf8, is_utf16_with_utf8_lines


#: Logs can be much larger than documents.
MAX_LOG_BYTES = 256 * 1024 * 1024
_MAX_LOG_LINES = 2_000_000
# A log that is read in pieces loses most of its lines; see `shorten_log`.
_MAX_STREAMED_LINES = 10_000_000
_PIECE_BYTES = 256 * 1024
_SHORTER_LOG = "pass a shorter period of the log, for example with 'journalctl --since=-1h'"


def read_input(name: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
    """Read and decode a file that the user named; ``-`` is standard input. See `decode_input`.

    Raises:
        HostIOError: The file is unreadable, not a regular file, or larger than `limit` bytes.
    """
    return decode_input(b"".join(read_pieces(name, limit)), name, limit=limit)


def is_plain(head: bytes) -> bool:
    """Return whether the first bytes of a file indicate plain text, not gzip or UTF-16."""
    return not head.startswith((GZIP_MAGIC, *UTF16_MARKS))


def decode_input(data: bytes, name: str, *, limit: int) -> bytes:
    """Decompress gzip, convert UTF-16 to UTF-8, and remove a byte order mark.

    Raises:
        HostIOError: The data is corrupt, mixes encodings, or expands to more than `limit` bytes.
    """
    if data.startswith(GZIP_MAGIC):
        data = _decompress(data, name, limit)
    return convert_to_utf8(data, name)


def convert_to_utf8(data: bytes, name: str) -> bytes:
    """Apply `as_utf8` to the whole content of a file.

    Raises:
        HostIOError: The file mixes encodings, so that some of its lines would be missed.
    """
    if is_utf16_with_utf8_lines(data):
        raise HostIOError(
            "standard input" if name == "-" else name,
            "the text starts in UTF-16, but has lines in UTF-8 that were appended to it; save "
            "each part as UTF-8 before you join them",
        )
    return as_utf8(data)


def _decompress(data: bytes, name: str, limit: int) -> bytes:
    """Decompress one gzip file, or several concatenated ones such as rotated logs."""
    output = io.BytesIO()
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(data)) as file:
            # One call of `read(limit + 1)` would allocate the whole limit.
            while output.tell() <= limit and (chunk := file.read(_PIECE_BYTES)):
                output.write(chunk)
    except EOFError:
        raise HostIOError(name, "the gzip file is truncated") from None
    except (gzip.BadGzipFile, zlib.error) as error:
        raise HostIOError(name, f"the gzip file is corrupt: {error}") from None
    if output.tell() > limit:
        raise TooLargeError(
            name,
            f"the file is larger than {limit} bytes after decompression; decompress it first, or "
            "pass a smaller file",
        )
    return output.getvalue()


def read_log(name: str) -> Iterator[str]:
    """Read a log that can show OOM kills, or a pod list in its place, in pieces of text."""
    advice = f"{_SHORTER_LOG}, or only one node's pods, with --field-selector spec.nodeName=NODE"
    with explaining_log_size(advice):
        yield from decode_log_pieces(read_pieces(name, MAX_LOG_BYTES), name, advice)


def decode_log_pieces(
    pieces: Iterator[bytes], name: str, advice: str = _SHORTER_LOG
) -> Iterator[str]:
    """Apply `decode_input` and `decode_log` to the result of `read_pieces`.

    Yields:
        Pieces of whole lines. An input that is not plain text is a single piece.
    """
    head = next(pieces, b"")
    # The output of "journalctl -o export" can have binary fields that contain newlines, so it
    # cannot be decoded line by line either.
    if not is_plain(head) or is_export(as_utf8(head)):
        data = decode_input(b"".join((head, *pieces)), name, limit=MAX_LOG_BYTES)
        yield decode_log(data, name, advice)
        return
    lines = 0
    for piece in chain([as_utf8(head)], pieces):
        lines += piece.count(b"\n")
        _check_line_count(lines, _MAX_STREAMED_LINES, name, advice)
        yield piece.decode("utf-8", "replace")


def read_pieces(name: str, limit: int) -> Iterator[bytes]:
    """Yield an input of at most `limit` bytes in pieces that end where a line does."""
    label, noun = ("standard input", "input") if name == "-" else (name, "file")
    size = 0
    try:
        with standard_input() if name == "-" else open_file(name) as file:
            while piece := file.read(_PIECE_BYTES):
                is_last = len(piece) < _PIECE_BYTES
                if not is_last:
                    piece += file.readline(limit - size)
                size += len(piece)
                if size > limit:
                    raise TooLargeError(label, f"the {noun} is larger than {limit} bytes")
                yield piece
                if is_last:  # Another read would make a terminal wait for a second Ctrl-D.
                    return
    except OSError as error:
        raise host_io_error(label, error) from error


@contextmanager
def explaining_log_size(advice: str = _SHORTER_LOG) -> Iterator[None]:
    """Say what to pass instead if the block refuses an input for exceeding `MAX_LOG_BYTES`."""
    try:
        yield
    except TooLargeError as error:
        problem = f"the input has more than {MAX_LOG_BYTES} bytes of text"
        raise HostIOError(error.path, f"{problem}; {advice}") from None


def decode_log(data: bytes, name: str, advice: str = _SHORTER_LOG) -> str:
    """Decode a log as UTF-8, replacing invalid bytes. See also `indent_binary_fields`.

    Raises:
        HostIOError: The log has too many lines to hold in memory.
    """
    _check_line_count(data.count(b"\n"), _MAX_LOG_LINES, name, advice)
    return indent_binary_fields(data).decode("utf-8", "replace")


def _check_line_count(lines: int, limit: int, name: str, advice: str) -> None:
    if lines > limit:
        raise HostIOError(name, f"the log has more than {limit} lines; {advice}")
