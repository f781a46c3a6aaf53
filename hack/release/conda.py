"""Get the archive's Python and its libraries from conda-forge.

conda-MACHINE.txt pins each package by its address and checksum. To renew both files, run
``python -m hack.release.conda``.
"""

import asyncio
import json
import re
import shutil
from contextlib import suppress
from functools import cache
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any


PYTHON_VERSION = "3.15"
OLDEST_GLIBC = "2.28"
#: conda's name for each processor, by the output of ``uname -m``.
PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
#: The files that the archive takes from each package. The node only has to supply glibc.
FILES = {
    "python": (f"bin/python{PYTHON_VERSION}", f"lib/python{PYTHON_VERSION}"),
    "bzip2": ("lib/libbz2.so.1.0",),
    "libexpat": ("lib/libexpat.so.1",),
    "libffi": ("lib/libffi.so.8",),
    "libgcc": ("lib/libgcc_s.so.1",),
    "liblzma": ("lib/liblzma.so.5",),
    "libmpdec": ("lib/libmpdec.so.4",),
    "libstdcxx": ("lib/libstdc++.so.6",),  # for google-re2
    "libzlib": ("lib/libz.so.1",),
    "openssl": ("lib/libcrypto.so.3", "lib/libssl.so.3"),
    "zstd": ("lib/libzstd.so.1",),
}
#: GCC's packages include only their exception to the GPL, so its text comes from the linker's.
LINKER = "ld_impl"

_CACHE = Path(__file__).parents[2] / ".cache" / "conda"
_DOWNLOAD_SECONDS = 600


def download(machine: str) -> dict[str, Path]:
    """Return the directory of each pinned package by its name, unpacked into a cache."""
    packages = {}
    for line in _pin_file(machine).read_text(encoding="utf-8").splitlines():
        if not line.startswith("#"):
            name, url, checksum = line.split()
            packages[name] = _CACHE / checksum
            if not packages[name].exists():
                _unpack(url, checksum, packages[name])
    return packages


def _pin_file(machine: str) -> Path:
    return Path(__file__).with_name(f"conda-{machine}.txt")


def _unpack(url: str, checksum: str, target: Path) -> None:
    from rattler import Client, package_streaming  # noqa: PLC0415 - every test imports this module

    target.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=target.parent) as work:
        file, partial = Path(work, url.rpartition("/")[2]), Path(work, "package")
        job = package_streaming.download_to_path(Client.default_client(), url, file)
        asyncio.run(asyncio.wait_for(job, _DOWNLOAD_SECONDS))
        if sha256(file.read_bytes()).hexdigest() != checksum:
            raise ValueError(f"{url} does not have the pinned checksum")
        package_streaming.extract(file, partial)
        with suppress(OSError):  # A build that runs beside this one may have been faster.
            partial.rename(target)


def read_info(package: Path, name: str) -> Any:
    """Return one of the JSON files that describe a package."""
    return json.loads((package / "info" / name).read_bytes())


def copy_file(package: Path, source: str | Path, target: str | Path, prefix: str) -> None:
    """Copy a file of a package, and replace the path of conda-forge's build with `prefix`."""
    shutil.copy(source, target)
    if placeholder := _placeholders(package).get(Path(source).resolve()):
        old, new = placeholder["prefix_placeholder"].encode(), prefix.encode()
        data = Path(target).read_bytes()
        if placeholder["file_mode"] == "binary":
            # Matches "PLACEHOLDER/ssl/certs". A C string must keep its length.
            string = re.escape(old) + rb"[^\0]*"
            data = re.sub(string, lambda s: s[0].replace(old, new).ljust(len(s[0]), b"\0"), data)
        else:
            data = data.replace(old, new)
        Path(target).write_bytes(data)


@cache
def _placeholders(package: Path) -> dict[Path, dict[str, str]]:
    entries = read_info(package, "paths.json")["paths"]
    return {
        (package / entry["_path"]).resolve(): entry
        for entry in entries
        if "prefix_placeholder" in entry
    }


def write_pins(machine: str) -> None:
    """Pin the newest packages that run on the oldest supported glibc."""
    import rattler  # noqa: PLC0415 - every test imports this module

    platform = PLATFORMS[machine]
    system = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0")
        )
        for name, version in {"__glibc": OLDEST_GLIBC, "__unix": "0"}.items()
    ]
    with_gil = f"*_cp{PYTHON_VERSION.replace('.', '')}"
    job = rattler.solve(
        ["conda-forge"],
        [f"python {PYTHON_VERSION}.* {with_gil}", *FILES],
        platforms=[rattler.Subdir(platform), rattler.Subdir("noarch")],
        virtual_packages=system,
    )
    lines = []
    for record in asyncio.run(asyncio.wait_for(job, _DOWNLOAD_SECONDS)):
        name = record.name.normalized.removesuffix(f"_{platform}")
        if name in (*FILES, LINKER):
            assert record.sha256
            lines.append(f"{name} {record.url} {record.sha256.hex()}\n")
    header = "# Generated by: python -m hack.release.conda\n"
    _pin_file(machine).write_text(header + "".join(sorted(lines)), encoding="utf-8")


if __name__ == "__main__":
    for machine in PLATFORMS:
        write_pins(machine)
