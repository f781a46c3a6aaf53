"""Unpack or load the tar archives of the tests and examples."""

import os
import tarfile
from collections.abc import Iterator
from copy import copy
from pathlib import Path

import pytest

from memqos.adapters.fs.archive import Archive
from tests.support.paths import ROOT


_READ_ONLY = (f"{ROOT}/examples/", f"{ROOT}/tests/data/")
_parse_archive = Archive.__init__
_parsed: dict[str, dict[str, object]] = {}


def extract_archive(path: str | Path, directory: str | Path) -> None:
    """Extract a trusted archive into a directory."""
    with tarfile.open(path) as archive:
        archive.extractall(directory, filter="data")


def _parse_archive_once(archive: Archive, root: str) -> None:
    """Replace `Archive.__init__`, and reuse the result for the archives in the repository.

    Any other archive is parsed each time, so a test that damages one must work on a copy.
    """
    path = os.path.realpath(root)
    if path in _parsed:
        vars(archive).update(_copy_values(_parsed[path]), root=root)
        return
    _parse_archive(archive, root)
    if path.startswith(_READ_ONLY):
        _parsed[path] = _copy_values(vars(archive))


def _copy_values(attributes: dict[str, object]) -> dict[str, object]:
    """Copy the attributes of an unused archive, because each read counts toward its limits."""
    return {name: copy(value) for name, value in attributes.items()}


@pytest.fixture(scope="session", autouse=True)
def _reuse_archives() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Archive, "__init__", _parse_archive_once)
        yield
