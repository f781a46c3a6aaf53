"""Build a container image with Debian's Python, a shell and memqos, without a container engine.

Load the archive with ``ctr images import``, ``docker load``, ``podman load`` or ``skopeo``. The
DaemonSets can use it instead of the image from examples/kubernetes/Dockerfile.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from hack.release.packages import install_memqos
from hack.release.zipapp import ROOT
from memqos import __version__


_EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", "315532800"))  # 1980
_UNUSED = ("usr/share/locale", "usr/share/man", "usr/share/info", "usr/share/zoneinfo")
_OCI = "application/vnd.oci.image"
#: The image name after the archive is loaded on a node.
NAME = f"docker.io/library/memqos:{__version__}"
#: Python, the C++ runtime for google-re2, and what the init container and reader pod call.
_PACKAGES = ("python3-minimal", "python3", "libstdc++6", "dash", "coreutils")
_PROGRAM = """\
#!/usr/bin/python3
from memqos_cli.__main__ import main

main()
"""


def make_root(directory: Path) -> None:
    """Unpack Debian's Python, install memqos, and compile the bytecode."""
    script = ROOT / "hack" / "release" / "debian.sh"
    subprocess.run([script, "bookworm", directory, *_PACKAGES], check=True)
    for name in _UNUSED:
        shutil.rmtree(directory / name, ignore_errors=True)
    install_memqos(directory / "usr/lib/python3/dist-packages", "3.11")
    program = directory / "usr/local/bin/memqos"
    program.parent.mkdir(parents=True, exist_ok=True)
    program.write_text(_PROGRAM)
    program.chmod(0o755)
    # The root file system is read-only at run time, so bytecode cannot be cached there.
    compile_arguments = [
        "-m",
        "compileall",
        "-q",
        "--invalidation-mode",
        "unchecked-hash",
        "/usr/lib",
    ]
    command = ["chroot", str(directory), "/usr/bin/python3", *compile_arguments]
    subprocess.run(
        command, check=False, env={**os.environ, "PYTHONHASHSEED": "0"}, stdout=subprocess.DEVNULL
    )


def add_file(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    """Add a file to the OCI archive."""
    entry = tarfile.TarInfo(name)
    entry.size, entry.mtime = len(data), _EPOCH
    archive.addfile(entry, io.BytesIO(data))


def normalize_entry(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Normalize a tar entry so that builds are reproducible."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    entry.mtime = _EPOCH
    entry.mode = 0o755 if entry.mode & 0o100 else 0o644  # ignore the umask
    return entry


def pack_layer(directory: Path) -> bytes:
    """Archive a root file system as an image layer."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path in sorted(directory.rglob("*")):
            archive.add(
                path, str(path.relative_to(directory)), recursive=False, filter=normalize_entry
            )
    return buffer.getvalue()


def write_image(directory: Path, target: Path, compresslevel: int = 9) -> None:
    """Write a root file system as a single-layer image in an OCI archive."""
    layer = pack_layer(directory)
    config = {
        "architecture": "amd64",
        "os": "linux",
        "created": datetime.fromtimestamp(_EPOCH, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "config": {"Entrypoint": ["memqos"], "Cmd": ["--help"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    blobs: dict[str, bytes] = {}

    def blob(kind: str, data: bytes) -> dict[str, Any]:
        digest = hashlib.sha256(data).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = data
        return {"mediaType": f"{_OCI}.{kind}", "digest": f"sha256:{digest}", "size": len(data)}

    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{_OCI}.manifest.v1+json",
        "config": blob("config.v1+json", json.dumps(config).encode()),
        "layers": [blob("layer.v1.tar+gzip", gzip.compress(layer, compresslevel, mtime=0))],
    }
    config_path, layer_path = blobs
    entry = blob("manifest.v1+json", json.dumps(manifest).encode())
    entry["annotations"] = {
        "io.containerd.image.name": NAME,
        "org.opencontainers.image.ref.name": __version__,
    }
    index = {"schemaVersion": 2, "manifests": [entry]}
    for_docker = [{"Config": config_path, "RepoTags": [NAME], "Layers": [layer_path]}]
    with tarfile.open(target, "w") as archive:
        add_file(archive, "oci-layout", b'{"imageLayoutVersion": "1.0.0"}')
        add_file(archive, "index.json", json.dumps(index).encode())
        add_file(archive, "manifest.json", json.dumps(for_docker).encode())
        for name, data in sorted(blobs.items()):
            add_file(archive, name, data)


if __name__ == "__main__":
    root = ROOT / ".cache" / "image"  # sbom.py reads the packages in image.debs
    make_root(root)
    write_image(root, Path(sys.argv[1]))
