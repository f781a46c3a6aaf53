"""Install memqos for another Python: python -m hack.release.packages DIRECTORY VERSION.

Unlike the zipapp, the binary and the image include native code, which must match their Python:
PyYAML's libyaml, and the dependencies of cel-python.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hack.release.zipapp import copy_packages, install


def install_memqos(directory: Path, python_version: str) -> None:
    """Add memqos and all of its pinned dependencies to a directory of packages."""
    with TemporaryDirectory() as staging:
        install(Path(staging), python_version=python_version)
        copy_packages(Path(staging), directory)
    install_cel(directory, python_version)


def install_cel(directory: Path, python_version: str) -> None:
    """Add the pinned cel-python and its dependencies to a directory of packages."""
    with TemporaryDirectory() as staging:
        install(Path(staging), f"cel-{python_version}.txt", python_version)
        shutil.copytree(staging, directory, ignore=_unneeded, dirs_exist_ok=True)


def _unneeded(directory: str, names: list[str]) -> set[str]:
    # Importing pendulum needs only UTC, and the binary unpacks every file at each start.
    if directory.endswith("tzdata/zoneinfo"):
        return set(names) - {"__init__.py", "UTC"}
    return {"bin", "RECORD"}  # they depend on the build machine's paths


if __name__ == "__main__":
    install_memqos(Path(sys.argv[1]), sys.argv[2])
