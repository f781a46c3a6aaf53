"""Build and install the release files for a test. This needs root on Debian."""

import os
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.debian import ROOT, debian_packages, debian_root
from tests.support.snippets import snippet


#: Where the installation guide puts the program, and where the units expect it.
INSTALLED_PROGRAM = "usr/local/bin/memqos"
_STEP_SECONDS = 900


@cache
def build_binary() -> bytes:
    """Return the content of the standalone binary."""
    with TemporaryDirectory() as directory, debian_packages():
        binary = Path(directory, "memqos")
        environment = {**os.environ, "PYTHON": sys.executable}
        subprocess.run([ROOT / "hack/release/binary.sh", binary], check=True, env=environment)
        return binary.read_bytes()


def make_debian_node(root: Path) -> None:
    """Create the root file system of a Debian 12 node that has Python."""
    packages = ("python3-venv", "libstdc++6", "dash", "coreutils")
    shutil.copytree(debian_root("bookworm", *packages), root, symlinks=True)
    (root / INSTALLED_PROGRAM).parent.mkdir(parents=True, exist_ok=True)


def install_binary(root: Path) -> None:
    """Create a Debian 12 node, and install the binary there."""
    make_debian_node(root)
    (root / INSTALLED_PROGRAM).write_bytes(build_binary())
    (root / INSTALLED_PROGRAM).chmod(0o755)


def install_wheel(root: Path) -> None:
    """Create a Debian 12 node, and install the wheel there as the installation guide says."""
    make_debian_node(root)
    _run(sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory", root)
    (wheel,) = root.glob("*.whl")
    # The node has no network settings, so a directory stands in for the package index.
    options = ("--quiet", "--python-version=3.11", "--only-binary=:all:")
    _run(sys.executable, "-m", "pip", "download", *options, "--dest", root / "index", wheel)
    environment = ("PATH=/usr/bin", "PIP_NO_INDEX=1", "PIP_FIND_LINKS=/index")
    commands = snippet("docs/installation.md", "/opt/memqos").replace("sudo ", "")
    _run("chroot", root, "env", "-i", *environment, "sh", "-ec", commands)


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, cwd=ROOT, timeout=_STEP_SECONDS)
