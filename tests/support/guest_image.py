"""Building what a guest is booted from: QEMU, a kernel, a small root.

All of it comes out of Debian packages, which are unpacked into a cache and never installed. A
second build finds the cache and takes no time.
"""

import fcntl
import hashlib
import lzma
import os
import platform
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from attrs import frozen

from tests.support.debian import debian_root


CACHE = Path(__file__).parents[2] / ".cache" / "guest"

_MACHINE = Path(__file__).parents[1] / "guest" / "machine"

_SUITE = "bookworm"
_HOST = ("qemu-system-x86", "e2fsprogs")
_KERNEL = "linux-image-6.12-cloud-amd64"  # of the security updates; 6.1 is the suite's own
# libstdc++6 is for what memqos depends on, the next three are what it is compared with, and the
# last run the pods of a kubelet.
_GUEST = (
    *("python3", "bash", "coreutils", "busybox-static", "libstdc++6"),
    *("nohang", "earlyoom", "systemd-oomd"),
    *("containerd", "runc", "containernetworking-plugins"),
)
_MODULES = ("virtio_pci", "virtio_blk", "ext4", "virtio_net", "overlay", "veth")
_SOFT_DEPENDENCIES = {"ext4": ("crc32c_generic", "crc32c"), "libcrc32c": ("crc32c_generic",)}
_UNUSED = ("usr/share/doc", "usr/share/locale", "usr/share/man", "usr/share/info")
_UNUSED_PYTHON = r"/(test|idlelib|lib2to3|tkinter|turtledemo|ensurepip|pydoc_data|distutils)/"

_STEP_SECONDS = 120


@frozen
class Image:
    """What a guest is booted from.

    Attributes:
        qemu: the beginning of a command that runs QEMU.
        mke2fs: a command that makes file systems.
        python: a command that runs the guest's Python on this machine.
        kernel: the kernel image.
        initrd: its initial RAM file system.
        root: the root disk, only ever read.
    """

    qemu: tuple[str, ...]
    mke2fs: tuple[str, ...]
    python: tuple[str, ...]
    kernel: Path
    initrd: Path
    root: Path


def guest_image() -> Image:
    """Return the image in the cache; build it when there is none, or skip the test."""
    if platform.machine() != "x86_64":
        pytest.skip("the guest is an x86-64 machine, and this one is not")
    CACHE.mkdir(parents=True, exist_ok=True)
    (CACHE / ".gitignore").write_text("*\n", encoding="utf-8")
    target = CACHE / _recipe()
    with locked(CACHE / "build.lock"):  # of several workers, one builds and the others wait
        host = debian_root(_SUITE, *_HOST)
        if not target.exists():
            _build(target, host)
    return _image(target, host)


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold a lock among processes."""
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _recipe() -> str:
    """Name the image by what it is made from: this file, and the guest's."""
    digest = hashlib.sha256()
    for path in (Path(__file__), *sorted(_MACHINE.iterdir())):
        if path.is_file():
            digest.update(path.read_bytes())
    return f"image-{digest.hexdigest()[:12]}"


def _image(folder: Path, host: Path) -> Image:
    (kernel,) = folder.glob("vmlinuz-*")
    (python,) = (folder / "root/usr/bin").glob("python3.[0-9]*")
    return Image(
        (
            *("env", f"QEMU_MODULE_DIR={host / 'usr/lib/x86_64-linux-gnu/qemu'}"),
            *_unpacked(host, "qemu-system-x86_64"),
            *("-L", str(host / "usr/share/qemu")),
            *("-L", str(host / "usr/share/seabios")),
        ),
        _unpacked(host, "mke2fs"),
        _unpacked(folder / "root", python.name),
        kernel,
        folder / "initrd",
        folder / "root.img",
    )


def _unpacked(root: Path, program: str) -> tuple[str, ...]:
    """Run a program in an unpacked root with its own dynamic linker and libraries."""
    folder = "sbin" if (root / "usr/sbin" / program).exists() else "bin"
    return (
        str(root / "usr/lib64/ld-linux-x86-64.so.2"),
        "--library-path",
        str(root / "usr/lib/x86_64-linux-gnu"),
        str(root / "usr" / folder / program),
    )


def _build(target: Path, host: Path) -> None:
    for stale in [*CACHE.glob("image-*"), CACHE / "work"]:
        shutil.rmtree(stale, ignore_errors=True)
    folder = CACHE / "work"
    root = folder / "root"
    shutil.copytree(debian_root(_SUITE, *_GUEST), root, symlinks=True)
    packages = debian_root(_SUITE, _KERNEL)
    (kernel,) = (packages / "boot").glob("vmlinuz-*")
    shutil.copy(kernel, folder)
    (modules,) = (packages / "usr/lib/modules").iterdir()
    (folder / "initrd").write_bytes(_initrd(modules, root / "usr/bin/busybox"))
    _furnish(root)
    image = _image(folder, host)
    compile_python(image, root / "usr/lib", prefix=root, skip=_UNUSED_PYTHON)
    size = sum(path.lstat().st_size for path in root.rglob("*"))
    make_disk(image, image.root, (size >> 20) * 5 // 4 + 32, content=root)
    folder.rename(target)


def compile_python(image: Image, folder: Path, *, prefix: Path, skip: str = "^$") -> None:
    """Compile modules beforehand with the guest's Python: under emulation that takes long."""
    command = [*image.python, "-E", "-s", "-m", "compileall", "-q", "-x", skip]
    command += ["--invalidation-mode", "unchecked-hash", "-s", str(prefix), "-p", "/", str(folder)]
    home = next((image.root.parent / "root/usr").glob("lib/python3.[0-9]*")).parents[1]
    _run(command, environment={"PYTHONHOME": str(home)})


def make_disk(image: Image, path: Path, mebibytes: int, content: Path | None = None) -> None:
    """Make an ext4 disk."""
    path.unlink(missing_ok=True)
    command = [*image.mke2fs, "-q", "-F", "-t", "ext4", "-O", "^has_journal"]
    command += ["-E", "lazy_itable_init=0"]
    command += [] if content is None else ["-d", str(content)]
    _run([*command, str(path), f"{mebibytes}M"])


def _furnish(root: Path) -> None:
    """Make a root for a guest of unpacked packages."""
    for name in _UNUSED:
        shutil.rmtree(root / name, ignore_errors=True)
    for name in (
        "dev",
        "job",
        "proc",
        "run",
        "scratch",
        "sys",
        "tmp",
        "var/log",
        "var/lib/kubelet",
    ):
        (root / name).mkdir(parents=True, exist_ok=True)
    site = root / "usr/lib/python3/dist-packages"
    shutil.rmtree(site, ignore_errors=True)
    site.parent.mkdir(exist_ok=True)
    site.symlink_to("/job/site")  # which is unpacked anew for every run
    for path in _MACHINE.iterdir():
        if path.is_file() and path.name != "init":
            place = root / "usr/local/bin" / path.stem
            place.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, place)
            place.chmod(0o755)
    listed = _run([str(root / "usr/bin/busybox"), "--list"])
    for applet in listed.split():
        if not any((root / "usr" / name / applet).exists() for name in ("bin", "sbin")):
            (root / "usr/bin" / applet).symlink_to("busybox")


def _initrd(modules: Path, busybox: Path) -> bytes:
    """Make the initial RAM file system: busybox, drivers in the order of their names, /init."""
    folders = ("bin", "dev", "mod", "newroot", "proc", "sys")
    files: dict[str, tuple[int, bytes]] = dict.fromkeys(folders, (0o040755, b""))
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
    """Return the wanted modules after those that they depend on; what is built in is absent."""
    files = {
        path.name.partition(".ko")[0].replace("-", "_"): path for path in modules.rglob("*.ko*")
    }
    found: dict[str, bytes] = {}

    def add(name: str) -> None:
        if name in found or name not in files:
            return
        data = files[name].read_bytes()
        if files[name].suffix == ".xz":
            data = lzma.decompress(data)
        listed = re.search(rb"\0depends=([^\0]*)\0", data)
        names = listed[1].decode().split(",") if listed else []
        for other in (*_SOFT_DEPENDENCIES.get(name, ()), *names):
            add(other)
        found[name] = data

    for name in _MODULES:
        add(name)
    return found


def _run(command: list[str], environment: dict[str, str] | None = None) -> str:
    done = subprocess.run(
        command,
        check=False,
        timeout=_STEP_SECONDS,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env={**os.environ, **(environment or {})},
    )
    if done.returncode:
        raise RuntimeError(f"{command}: status {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout
