"""Reading manifests: files, directories, standard input."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from io import BufferedReader, BytesIO
from typing import cast

from memqos.adapters.fs.files import (
    decode_input,
    files_below,
    is_plain,
    machine_error,
    open_file,
    standard_input,
)
from memqos.errors import InputError, MachineError
from memqos.formats.documents import Stream, iterate_documents
from memqos.manifests import ManifestReader
from memqos.manifests.kinds import resembles_manifest
from memqos.manifests.reader import FORMAT_HINT


#: Ten thousand pods are some 20 MiB of YAML.
MAX_STREAM_BYTES = 256 * 1024 * 1024
_ENDINGS = (".yaml", ".yml", ".json")
KUSTOMIZATIONS = ("kustomization.yaml", "kustomization.yml", "Kustomization")


def read_manifests(
    names: Iterable[str], reader: ManifestReader, *, directories: bool = True
) -> None:
    """Feed a reader with every document of files, directories (recursively) and ``-``.

    In a directory, documents that are no Kubernetes objects, such as a chart's values, are left
    out and counted; in a file that is named they are an error.

    Args:
        names: where the manifests are.
        reader: takes them.
        directories: whether a name may be that of a directory.

    Raises:
        MachineError: a file cannot be read, or a directory has no manifest.
        InputError: a document cannot be understood; file, document, line and path say where.
    """
    for name in names:
        for source, found in _files(name) if directories else [(name, False)]:
            if os.path.basename(source) in KUSTOMIZATIONS:
                if not found:
                    raise InputError(
                        f"a kustomization; pipe kustomize build {os.path.dirname(source) or '.'} "
                        "into -f -",
                        source=source,
                    )
                reader.kustomizations.append(source)
                continue
            if found:
                _scan(source, reader)
                continue
            with _opened(source) as stream:
                _read(stream, source, reader, lenient=False)


def _scan(source: str, reader: ManifestReader) -> None:
    """Read a file in a directory. Skip other formats, but never a broken manifest."""
    if not source.endswith(_ENDINGS):
        reader.skipped_files.append(source)
        return
    with _opened(source) as stream:
        content = b"".join(iter(partial(stream.read, 1 << 20), b""))
    try:
        _read(BytesIO(content), source, reader, lenient=True)
    except InputError:
        if reader.strict or resembles_manifest(content):
            raise
        reader.skipped_files.append(source)


def _read(stream: Stream, source: str, reader: ManifestReader, *, lenient: bool) -> None:
    found = lenient
    for document in iterate_documents(stream, source, hint=FORMAT_HINT):
        found = True
        if lenient and reader.is_foreign(document.data):
            reader.foreign.append(source)
            continue
        try:
            reader.add(document, source=source)
        except InputError as error:
            line = document.locate(error.path) if error.path else None
            raise error.locate(
                source=source, document=document.number, line=line or document.line
            ) from None
    if not found:
        raise InputError("empty; expected Kubernetes objects", source=source)


class _Bounded:
    """A file that is read up to `MAX_STREAM_BYTES`."""

    def __init__(self, read: Callable[[int], bytes], name: str) -> None:
        self.read_some = read
        self.name = name
        self.size = 0
        self.start = b""

    def decode_input(self) -> Stream:
        """Return the stream itself, or what it packs, which is held as a whole."""
        self.start = self.read(2)
        if is_plain(self.start):
            return self
        chunks = iter(partial(self.read, 1 << 20), b"")
        return BytesIO(decode_input(b"".join(chunks), self.name, limit=MAX_STREAM_BYTES))

    def read(self, size: int, /) -> bytes:
        """Return at most `size` bytes, none at the end."""
        if self.start:
            start, self.start = self.start, b""
            return start
        try:
            chunk = self.read_some(size)
        except OSError as error:
            raise machine_error(self.name, error) from error
        self.size += len(chunk)
        if self.size > MAX_STREAM_BYTES:
            raise MachineError(self.name, f"larger than {MAX_STREAM_BYTES} bytes")
        return chunk


@contextmanager
def _opened(name: str) -> Iterator[Stream]:
    if name == "-":
        yield _Bounded(
            cast("BufferedReader", standard_input()).read1, "standard input"
        ).decode_input()
        return
    with open_file(name) as file:
        yield _Bounded(partial(os.read, file.fileno()), name).decode_input()


def _files(name: str) -> Iterator[tuple[str, bool]]:
    """Yield files, and whether each was found in a directory."""
    if name == "-" or not os.path.isdir(name):
        yield name, False
        return
    found = False
    for file in files_below(name, ("",)):
        found = found or file.endswith(_ENDINGS)
        is_hidden = "/." in file.removeprefix(name.rstrip("/"))  # do not count the files in .git
        if file.endswith(_ENDINGS) or not is_hidden:
            yield file, True
    if not found:
        raise MachineError(name, f"no manifest in it ({', '.join(_ENDINGS)})")
