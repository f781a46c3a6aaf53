"""Install cel-python for another Python: python -m hack.release.install_cel DIRECTORY VERSION.

Its dependencies contain native code, so the zipapp cannot include it.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hack.release.zipapp import install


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
    install_cel(Path(sys.argv[1]), sys.argv[2])
