"""Unpack the tar archives of the tests and examples."""

import tarfile
from pathlib import Path


def extract_archive(path: str | Path, directory: str | Path) -> None:
    """Extract a trusted archive into a directory."""
    with tarfile.open(path) as archive:
        # Python 3.12 warns without a filter, but Debian 12's Python 3.11.2 has none.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(directory)  # noqa: S202 - the archives are the project's own
