"""Programs of other Debian releases, unpacked by hack/release/debian.sh."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


ROOT = Path(__file__).parents[2]
#: Exit status of hack/release/debian.sh where the packages cannot be had.
APT_FAILED = 100


@contextmanager
def debian_packages() -> Iterator[None]:
    """Skip the test where what runs inside cannot get Debian's packages."""
    if not shutil.which("apt-get"):
        pytest.skip("needs a Debian")
    try:
        yield
    except subprocess.CalledProcessError as error:
        if error.returncode != APT_FAILED:
            raise
        pytest.skip("apt-get cannot get Debian's packages")


def debian_root(suite: str, *packages: str) -> Path:
    """Return a folder with packages of a release and what they need, unpacked once."""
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
