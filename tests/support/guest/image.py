"""Build the guest image: QEMU, a kernel and a small root file system.

Everything comes from Debian packages, which are unpacked into a cache instead of installed.
"""

import fcntl
import hashlib
import lzma
import platform
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from attrs import frozen

from hack.release.archive import PREFIX, PYTHON
from tests.support.paths import ROOT
from tests.support.tools.debian import debian_root


CACHE = ROOT / ".cache" / "guest"

_MACHINE = ROOT / "tests" / "guest" / "machine"

_SUITE = "bookworm"
_HOST = ("qemu-system-x86", "e2fsprogs")
_KERNEL = "linux-image-6.12-cloud-amd64"  # from bookworm-security; the default kernel is 6.1
# The base system and the container runtime.
_GUEST = (
    *("bash", "coreutils", "tar", "busybox-static", "systemd"),
    *("containerd", "runc", "containernetworking-plugins"),
)
_MODULES = ("virtio_pci", "virtio_blk", "ext4", "virtio_net", "overlay", "veth")
_SOFT_DEPENDENCIES = {"ext4": ("crc32c_generic", "crc32c"), "libcrc32c": ("crc32c_generic",)}
_UNUSED = ("usr/share/doc", "usr/share/locale", "usr/share/man", "usr/share/info")
#: The links to the archive, which each boot mounts at /opt.
_LINKS = {
    "usr/bin/python3": f"{PREFIX}/bin/{PYTHON}",
    "usr/local/bin/memqos": f"{PREFIX}/bin/memqos",
}

_STEP_SECONDS = 120


@frozen
class Image:
    """The files and commands needed to boot a guest.

    Attributes:
        qemu: the beginning of a command that runs QEMU.
        mke2fs: a command that makes file systems.
        kernel: the kernel image.
        initrd: its initial RAM file system.
        root: the read-only root disk.
    """

    qemu: tuple[str, ...]
    mke2fs: tuple[str, ...]
    kernel: Path
    initrd: Path
    root: Path


def guest_image() -> Image:
    """Return the cached image, building it if needed. Skip the test if it cannot be built."""
    if platform.machine() != "x86_64":
        pytest.skip("the guest requires an x86-64 host")
    CACHE.mkdir(parents=True, exist_ok=True)
    (CACHE / ".gitignore").write_text("*\n", encoding="utf-8")
    target = CACHE / _image_name()
    with locked(CACHE / "build.lock"):  # only one test worker builds the image
        host = debian_root(_SUITE, *_HOST)
        if not target.exists():
            _build(target, host)
    return _image(target, host)


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold an exclusive file lock."""
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _image_name() -> str:
    """Derive the image name from a hash of this module and tests/guest/machine."""
    digest = hashlib.sha256(repr(_LINKS).encode())
    for path in (Path(__file__), *sorted(_MACHINE.iterdir())):
        if path.is_file():
            digest.update(path.read_bytes())
    return f"image-{digest.hexdigest()[:12]}"


def _image(directory: Path, host: Path) -> Image:
    (kernel,) = directory.glob("vmlinuz-*")
    return Image(
        (
            *("env", f"QEMU_MODULE_DIR={host / 'usr/lib/x86_64-linux-gnu/qemu'}"),
            *_unpacked(host, "qemu-system-x86_64"),
            *("-L", str(host / "usr/share/qemu")),
            *("-L", str(host / "usr/share/seabios")),
        ),
        _unpacked(host, "mke2fs"),
        kernel,
        directory / "initrd",
        directory / "root.img",
    )


def _unpacked(root: Path, program: str) -> tuple[str, ...]:
    """Return the command that runs a program with the linker and libraries in `root`."""
    directory = "sbin" if (root / "usr/sbin" / program).exists() else "bin"
    return (
        str(root / "usr/lib64/ld-linux-x86-64.so.2"),
        "--library-path",
        str(root / "usr/lib/x86_64-linux-gnu"),
        str(root / "usr" / directory / program),
    )


def _build(target: Path, host: Path) -> None:
    for stale in [*CACHE.glob("image-*"), CACHE / "work"]:
        shutil.rmtree(stale, ignore_errors=True)
    directory = CACHE / "work"
    root = directory / "root"
    shutil.copytree(debian_root(_SUITE, *_GUEST), root, symlinks=True)
    packages = debian_root(_SUITE, _KERNEL)
    (kernel,) = (packages / "boot").glob("vmlinuz-*")
    shutil.copy(kernel, directory)
    (modules,) = (packages / "usr/lib/modules").iterdir()
    (directory / "initrd").write_bytes(_initrd(modules, root / "usr/bin/busybox"))
    _prepare_root(root)
    image = _image(directory, host)
    make_disk(image, image.root, disk_mib(root), content=root)
    directory.rename(target)


def disk_mib(content: Path) -> int:
    """Return the size of a disk that has room for a directory."""
    size = sum(path.lstat().st_size for path in content.rglob("*"))
    return (size >> 20) * 5 // 4 + 32


def make_disk(image: Image, path: Path, mebibytes: int, content: Path | None = None) -> None:
    """Make an ext4 disk."""
    path.unlink(missing_ok=True)
    command = [*image.mke2fs, "-q", "-F", "-t", "ext4", "-O", "^has_journal"]
    command += ["-E", "lazy_itable_init=0"]
    command += [] if content is None else ["-d", str(content)]
    _run([*command, str(path), f"{mebibytes}M"])


def _prepare_root(root: Path) -> None:
    """Turn unpacked packages into a bootable root file system."""
    for name in _UNUSED:
        shutil.rmtree(root / name, ignore_errors=True)
    for name in (
        "dev",
        "job",
        "opt",
        "proc",
        "run",
        "scratch",
        "sys",
        "tmp",
        "var/log",
        "var/lib/kubelet",
    ):
        (root / name).mkdir(parents=True, exist_ok=True)
    for path in _MACHINE.iterdir():
        if path.is_file() and path.name != "init":
            program = root / "usr/local/bin" / path.stem
            program.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, program)
            program.chmod(0o755)
    for name, target in _LINKS.items():
        (root / name).symlink_to(target)
    listed = _run([str(root / "usr/bin/busybox"), "--list"])
    for applet in listed.split():
        if not any((root / "usr" / name / applet).exists() for name in ("bin", "sbin")):
            (root / "usr/bin" / applet).symlink_to("busybox")


def _initrd(modules: Path, busybox: Path) -> bytes:
    """Build the initramfs from busybox, /init and the drivers, numbered in load order."""
    directories = ("bin", "dev", "mod", "newroot", "proc", "sys")
    files: dict[str, tuple[int, bytes]] = dict.fromkeys(directories, (0o040755, b""))
    files["bin/busybox"] = (0o100755, busybox.read_bytes())
    files["bin/sh"] = (0o120777, b"busybox")
    files["init"] = (0o100755, (_MACHINE / "init").read_bytes())
    for number, (name, data) in enumerate(_drivers(modules).items()):
        files[f"mod/{number:03d}-{name}.ko"] = (0o100644, data)
    return b"".join(
        _cpio(number, name, mode, data)
        for number, (name, (mode, data)) in enumerate([*files.items(), ("TRAILER!!!", (0, b""))])
    )


def _cpio(inode: int, name: str, mode: int, data: bytes) -> bytes:
    """Make one entry of a cpio archive in the new ASCII format."""
    numbers = (inode, mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name) + 1, 0)
    header = "070701" + "".join(f"{number:08x}" for number in numbers)
    head = header.encode() + name.encode() + b"\0"
    return head + bytes(-len(head) % 4) + data + bytes(-len(data) % 4)


def _drivers(modules: Path) -> dict[str, bytes]:
    """Return the required kernel modules, dependencies first. Built-in modules are omitted."""
    files = {
        path.name.partition(".ko")[0].replace("-", "_"): path for path in modules.rglob("*.ko*")
    }
    drivers: dict[str, bytes] = {}

    def add(name: str) -> None:
        if name in drivers or name not in files:
            return
        data = files[name].read_bytes()
        if files[name].suffix == ".xz":
            data = lzma.decompress(data)
        listed = re.search(rb"\0depends=([^\0]*)\0", data)
        names = listed[1].decode().split(",") if listed else []
        for other in (*_SOFT_DEPENDENCIES.get(name, ()), *names):
            add(other)
        drivers[name] = data

    for name in _MODULES:
        add(name)
    return drivers


def _run(command: list[str]) -> str:
    result = subprocess.run(
        command,
        check=False,
        timeout=_STEP_SECONDS,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    if result.returncode:
        raise RuntimeError(
            f"{command}: status {result.returncode}: {result.stdout}{result.stderr}"
        )
    return result.stdout
