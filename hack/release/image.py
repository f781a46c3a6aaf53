"""Build a container image with a shell and memqos, without a container engine.

Load the image with ``ctr images import``, ``docker load``, ``podman load`` or ``skopeo``. The
DaemonSets can use it instead of the image from examples/kubernetes/Dockerfile.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import shutil
import subprocess
import sys
import tarfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from hack.release.archive import EPOCH, PREFIX, ROOT, build, pack, unpack
from memqos import __version__


_UNUSED = ("usr/share/locale", "usr/share/man", "usr/share/info")
_OCI = "application/vnd.oci.image"
#: The image name after the archive is loaded on a node.
NAME = f"docker.io/library/memqos:{__version__}"
#: What the archive's launcher, the init container and the reader pod call.
_PACKAGES = ("dash", "coreutils")


def make_root(directory: Path) -> None:
    """Unpack Debian's packages, and install the archive of memqos."""
    script = ROOT / "hack" / "release" / "debian.sh"
    subprocess.run([script, "bookworm", directory, *_PACKAGES], check=True)
    for name in _UNUSED:
        shutil.rmtree(directory / name, ignore_errors=True)
    unpack(build("x86_64"), directory / "opt")
    program = directory / "usr/local/bin/memqos"
    program.parent.mkdir(parents=True, exist_ok=True)
    program.symlink_to(f"{PREFIX}/bin/memqos")


def add_file(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    """Add a file to the OCI archive."""
    entry = tarfile.TarInfo(name)
    entry.size, entry.mtime = len(data), EPOCH
    archive.addfile(entry, io.BytesIO(data))


def write_image(directory: Path, target: Path, compresslevel: int = 9) -> None:
    """Write a root file system as a single-layer image in an OCI archive."""
    layer = pack(*directory.iterdir())
    config = {
        "architecture": "amd64",
        "os": "linux",
        "created": datetime.fromtimestamp(EPOCH, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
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
