"""Build memqos with its own Python: python -m hack.release.archive x86_64|aarch64 TARGET.tar.gz.

The build runs no code of the target and installs nothing, so it needs no root, and either
processor can build for the other. Two builds of one commit are equal.
"""

import argparse
import io
import json
import os
import platform
import shutil
import struct
import subprocess
import sys
import tarfile
from collections.abc import Mapping
from functools import cache, partial
from importlib.metadata import distributions
from pathlib import Path
from tempfile import TemporaryDirectory

from hack.release import conda, sbom


ROOT = Path(__file__).parents[2]
#: Where the guide unpacks the archive. Wherever it is, OpenSSL reads its settings below this
#: directory, so only root may be able to create it.
PREFIX = "/opt/memqos"
PYTHON = f"python{conda.PYTHON_VERSION}"
SITE_PACKAGES = f"lib/{PYTHON}/site-packages"
EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", "315532800"))  # 1980

_UNUSED_MODULES = (
    *("*.orig", "*.pyc", "__pycache__", "config-3.*", "site-packages"),
    *("__phello__", "_ctypes_test*", "_test*", "_xx*", "test", "xx*"),
    *("ensurepip", "idlelib", "pydoc_data", "turtle*", "venv"),
    # These need libraries that the archive does not have.
    *("_curses*", "_sqlite3*", "_tkinter*", "_uuid*", "curses", "readline*", "sqlite3", "tkinter"),
)
_STEP_SECONDS = 600


@cache
def build(machine: str) -> bytes:
    """Return the archive for a processor."""
    with TemporaryDirectory() as work:
        directory, tools = Path(work, "memqos"), Path(work, "tools")
        # Bytecode, environment markers and gzip's output all depend on the Python that runs.
        add_python(tools, conda.download(platform.machine()))
        python = tools / "bin" / PYTHON
        packages = conda.download(machine)
        add_python(directory, packages)
        add_licenses(directory, packages)
        add_wheels(directory, machine, python)
        add_launchers(directory)
        add_sbom(directory, packages)
        compile_modules(directory, python)
        return compress(pack(directory), python)


def add_python(directory: Path, packages: Mapping[str, Path]) -> None:
    """Copy the interpreter, the standard library and the libraries that they load."""
    ignore = shutil.ignore_patterns(*_UNUSED_MODULES)
    for name, files in conda.FILES.items():
        copy = partial(conda.copy_file, packages[name], prefix=PREFIX)
        for file in files:
            source, target = packages[name] / file, directory / file
            target.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                shutil.copytree(source, target, ignore=ignore, copy_function=copy)
            else:
                copy(source, target)
    for path in (directory / "bin" / PYTHON, *directory.glob("lib/**/*.so*")):
        strip(path)


def strip(path: Path) -> None:
    """Cut an ELF file off after its last segment, which removes the debugging information.

    The strip of binutils would only accept the files of its own processor. See elf(5).
    """
    data = bytearray(path.read_bytes())
    table, entry_size, count = struct.unpack_from("<32xQ14xHH", data)  # e_phoff, e_phentsize, …
    ends = []
    for index in range(count):
        offset, size = struct.unpack_from("<8xQ16xQ", data, table + index * entry_size)
        ends.append(offset + size)
    # The table of sections is cut off too.
    data[40:48] = bytes(8)  # e_shoff
    data[60:64] = bytes(4)  # e_shnum, e_shstrndx
    path.write_bytes(data[: max(ends)])


def add_licenses(directory: Path, packages: Mapping[str, Path]) -> None:
    """Copy the licenses of conda-forge's packages. A wheel has its own in its dist-info."""
    for name in conda.FILES:
        package, target = packages[name], directory / "licenses" / name
        target.mkdir(parents=True)
        for source in package.glob("*/licenses"):  # in info or in share
            shutil.copytree(source, target, dirs_exist_ok=True)
        if conda.read_info(package, "index.json")["license"].startswith("GPL-3.0"):
            shutil.copy(packages[conda.LINKER] / "info/licenses/COPYING3", target)


def add_wheels(directory: Path, machine: str, python: Path) -> None:
    """Install memqos, and the versions of its dependencies that the tests use."""
    site = directory / SITE_PACKAGES
    # pip takes each tag literally. The oldest that wheels still use is manylinux_2_17.
    glibc_minors = range(int(conda.OLDEST_GLIBC.removeprefix("2.")), 16, -1)
    options = [f"--platform=manylinux_2_{minor}_{machine}" for minor in glibc_minors]
    options += ["--only-binary=:all:", "--no-compile", f"--target={site}"]
    options += ["--constraint=hack/constraints.txt", "--root-user-action=ignore"]
    with TemporaryDirectory() as work:
        _run(sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory", work)
        pip = (sys.executable, "-m", "pip", "--python", python, "--disable-pip-version-check")
        _run(*pip, "install", "--quiet", *options, *Path(work).glob("*.whl"))
    # These have the paths of the build.
    shutil.rmtree(site / "bin")
    for path in (*site.glob("*.dist-info/RECORD"), *site.glob("*.dist-info/direct_url.json")):
        path.unlink()


def add_launchers(directory: Path) -> None:
    """Write a script for each of memqos' programs, which finds the Python beside it."""
    template = Path(__file__).with_name("launcher.in").read_text(encoding="utf-8")
    (memqos,) = distributions(name="memqos", path=[str(directory / SITE_PACKAGES)])
    for program in memqos.entry_points:
        script = directory / "bin" / program.name
        script.write_text(template.replace("@PYTHON@", PYTHON).replace("@MODULE@", program.module))
        script.chmod(0o755)


def add_sbom(directory: Path, packages: Mapping[str, Path]) -> None:
    """List the packages in the archive."""
    indexes = (conda.read_info(packages[name], "index.json") for name in conda.FILES)
    parts = [*map(sbom.conda_package, indexes), *sbom.python_packages(directory / SITE_PACKAGES)]
    (directory / sbom.FILE_NAME).write_text(json.dumps(sbom.build_sbom(parts), indent=2) + "\n")


def compile_modules(directory: Path, python: Path) -> None:
    """Compile the bytecode, which memqos cannot cache on a read-only file system."""
    options = ("-q", "--invalidation-mode=unchecked-hash", "-s", directory, "-p", PREFIX)
    _run(python, "-I", "-m", "compileall", *options, directory / "lib")


def pack(*paths: Path) -> bytes:
    """Return a tar archive of files and directories, which only root can change when unpacked."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path in sorted(paths):
            archive.add(path, path.name, filter=_normalize)
    return buffer.getvalue()


def _normalize(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Remove the builder's user, umask and clock."""
    mode = 0o755 if entry.mode & 0o100 else 0o644
    return entry.replace(uid=0, gid=0, uname="", gname="", mode=mode, mtime=EPOCH, deep=False)


def compress(data: bytes, python: Path) -> bytes:
    """Compress with the pinned zlib, because that of another Python can give other bytes."""
    program = (
        "import gzip, sys\n"
        "sys.stdout.buffer.write(gzip.compress(sys.stdin.buffer.read(), 6, mtime=0))"
    )
    return _run(python, "-I", "-c", program, stdin=data)


def unpack(data: bytes, parent: Path) -> None:
    """Unpack an archive into the directory ``memqos`` of `parent`."""
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        archive.extractall(parent, filter="tar")


def _run(*command: str | Path, stdin: bytes = b"") -> bytes:
    # A Python that loads cached bytecode interns other strings, and so compiles to other bytes.
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": "1"}
    return subprocess.check_output(
        command, cwd=ROOT, env=environment, input=stdin, timeout=_STEP_SECONDS
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("machine", choices=conda.PLATFORMS)
    parser.add_argument("target", type=Path)
    arguments = parser.parse_args()
    arguments.target.parent.mkdir(parents=True, exist_ok=True)
    arguments.target.write_bytes(build(arguments.machine))
    print(f"Built {arguments.target}")
