"""Install the archive on the least that a node may have, and run commands there. Needs root."""

import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from hack.release import archive, conda
from tests.support.docs.snippets import snippet
from tests.support.tools.debian import debian_root
from tests.support.tools.programs import conda_program


#: Runs the commands $3 with the /opt and /usr/local/bin of the node $1, whose processor is $2.
_INSTALL = """
mount --bind "$1/opt" /opt
mount --bind "$1/usr/local/bin" /usr/local/bin
machine=$2
sudo() { "$@"; }
uname() { echo "$machine"; }
eval "$3"
"""
#: Runs the remaining arguments on the node $1, in the directory /work.
_ENTER = """
root=$1
shift
mount -t tmpfs -o ro,noexec none "$root/tmp"
mount -t proc proc "$root/proc"
exec unshare --root="$root" --wd=/work /bin/env -i "$@"
"""


def make_bare_node(root: Path, machine: str) -> None:
    """Create a root file system that has only the oldest supported glibc and BusyBox."""
    for name in ("bin", "dev", "lib64", "opt", "proc", "tmp", "usr/local/bin", "var/tmp", "work"):
        (root / name).mkdir(parents=True)
    (root / "dev/null").touch()
    (root / "lib").symlink_to("lib64")
    package = f"sysroot_{conda.PLATFORMS[machine]}={conda.OLDEST_GLIBC}"
    sysroot = conda_program("unused", package).parents[1] / f"{machine}-conda-linux-gnu/sysroot"
    for library in sysroot.glob("lib64/*.so.[0-9]"):
        shutil.copy(library, root / "lib64")
    shutil.copy(debian_root("bookworm", "busybox-static") / "bin/busybox", root / "bin")
    for applet in ("env", "readlink", "sh"):
        (root / "bin" / applet).symlink_to("busybox")


def install_archive(root: Path, machine: str) -> None:
    """Install the archive with the commands of the guide."""
    (root / f"memqos-{machine}.tar.gz").write_bytes(archive.build(machine))
    commands = snippet("docs/installation.md", "sudo tar")
    command = ["unshare", "--mount", "sh", "-ec", _INSTALL, "sh", root, machine, commands]
    subprocess.run(command, check=True, cwd=root, umask=0, timeout=120)


def emulate_arm64(root: Path) -> None:
    """Make the installed archive's Python run under QEMU."""
    qemu = debian_root("bookworm", "qemu-user-static") / "usr/bin/qemu-aarch64-static"
    shutil.copy(qemu, root / "bin")
    python = root / "opt/memqos/bin" / archive.PYTHON
    python.rename(f"{python}.arm64")
    python.write_text(f'#!/bin/sh\nexec /bin/{qemu.name} "$0.arm64" "$@"\n')
    python.chmod(0o755)


def run_on_node(
    root: Path, command: str, variables: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command in the node's /work. Its /tmp is read-only and noexec."""
    variables = {"PATH": "/usr/local/bin:/usr/bin:/bin", **(variables or {})}
    words = [*(f"{name}={value}" for name, value in variables.items()), *command.split()]
    return subprocess.run(
        ["unshare", "--mount", "sh", "-ec", _ENTER, "sh", root, *words],
        capture_output=True,
        check=False,
        text=True,
        timeout=300,
    )
