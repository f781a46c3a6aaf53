"""Unpack packages from any Debian release with hack/release/debian.sh."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.paths import ROOT


#: Exit status of hack/release/debian.sh when the download fails.
APT_FAILED = 100


@contextmanager
def debian_packages() -> Iterator[None]:
    """Skip the test if the enclosed code cannot download Debian packages."""
    if not shutil.which("apt-get"):
        pytest.skip("needs Debian")
    try:
        yield
    except subprocess.CalledProcessError as error:
        if error.returncode != APT_FAILED:
            raise
        pytest.skip("apt-get cannot download the packages")


def debian_root(suite: str, *packages: str) -> Path:
    """Return a cached directory with the packages and their dependencies unpacked."""
    target = ROOT / ".cache" / "roots" / "-".join((suite, *packages))
    if not target.exists():
        new = target.with_suffix(".new")
        with debian_packages():
            subprocess.run(
                [ROOT / "hack" / "release" / "debian.sh", suite, new, *packages], check=True
            )
        new.rename(target)
        shutil.rmtree(f"{new}.debs")
    return target
