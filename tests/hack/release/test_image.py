"""Tests for the OCI image that hack/release/image.py builds."""

import gzip
import hashlib
import json
import os
import shlex
import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

import pytest

from hack.release.image import NAME, make_root, write_image
from tests.support.commands.program import memqos
from tests.support.docs.examples import KUBERNETES, documents
from tests.support.memory_qos.cgroups import make_cgroup_host
from tests.support.tools.debian import debian_packages
from tests.support.tools.programs import tool_environment


#: Runs a command in private namespaces, so that no process or mount outlives it.
UNSHARE = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
#: Load $1/image.tar as a node does, and run its own command, then the script $2.
IN_CONTAINERD = f"""
set -eu
mount -t tmpfs none /run
containerd --root /run/root 2>/run/log &
# ctr gives up at once if the socket exists but does not accept connections yet.
until ctr version >/dev/null 2>&1; do
    kill -0 $! || {{ cat /run/log >&2; exit 1; }}
    sleep 0.2
done
ctr images import --snapshotter native "$1/image.tar" >&2
run() {{ ctr run --rm --cgroup "" --snapshotter native --read-only "$@"; }}
run {NAME} own
run --mount "type=bind,src=$1/host,dst=/host,options=rbind:ro" \
    --mount "type=bind,src=$1/run,dst=/run/memqos,options=rbind:rw" {NAME} pod sh -c "$2"
"""


def files(data: bytes) -> dict[str, bytes]:
    """Read the files of an archive."""
    with tarfile.open(fileobj=BytesIO(data)) as archive:
        return {
            member.name: file.read() for member in archive if (file := archive.extractfile(member))
        }


def test_image_digests_match_their_blobs(tmp_path: Path) -> None:
    root = tmp_path / "root"
    (root / "etc").mkdir(parents=True)
    (root / "etc" / "hello").write_text("there")
    write_image(root, tmp_path / "image.tar")

    members = files((tmp_path / "image.tar").read_bytes())
    blobs = {name: data for name, data in members.items() if name.startswith("blobs/sha256/")}
    assert all(name.endswith(hashlib.sha256(data).hexdigest()) for name, data in blobs.items())

    def follow(entry: dict[str, str | int]) -> bytes:
        data = blobs[f"blobs/{str(entry['digest']).replace(':', '/')}"]
        assert len(data) == entry["size"]
        return data

    assert json.loads(members["oci-layout"]) == {"imageLayoutVersion": "1.0.0"}
    (entry,) = json.loads(members["index.json"])["manifests"]
    manifest = json.loads(follow(entry))
    (layer,) = manifest["layers"]
    unpacked = gzip.decompress(follow(layer))
    config = json.loads(follow(manifest["config"]))
    assert config["rootfs"]["diff_ids"] == [f"sha256:{hashlib.sha256(unpacked).hexdigest()}"]
    assert files(unpacked) == {"etc/hello": b"there"}


def test_image_does_not_depend_on_file_times_or_umask(tmp_path: Path) -> None:
    for name, seconds, mode in (("one", 1, 0o644), ("two", 2_000_000_000, 0o600)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").write_text("there")
        (tmp_path / name / "file").chmod(mode)
        os.utime(tmp_path / name / "file", (seconds, seconds))
        write_image(tmp_path / name, tmp_path / f"{name}.tar")
    assert (tmp_path / "one.tar").read_bytes() == (tmp_path / "two.tar").read_bytes()


@pytest.mark.tools
def test_containerd_runs_the_image(tmp_path: Path) -> None:
    """The image has a shell, cp and memqos. tests/cluster runs the DaemonSet itself."""
    environment = tool_environment("containerd")
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("creating namespaces is not permitted")
    with debian_packages():
        make_root(tmp_path / "root")
    write_image(tmp_path / "root", tmp_path / "image.tar")
    host = make_cgroup_host(tmp_path / "host")
    (tmp_path / "run").mkdir()
    pods = next(
        item["spec"]["template"]["spec"]
        for item in documents(KUBERNETES / "base/daemonset.yaml")
        if item["kind"] == "DaemonSet"
    )
    copy = pods["initContainers"][0]["command"]
    once = "memqos validate-checkpoint --root /host --iomem /run/memqos/iomem -o prometheus"
    script = f"{shlex.join(copy).replace('/proc/', '/host/proc/')}\n{once}"

    result = subprocess.run(
        [*UNSHARE, "sh", "-c", IN_CONTAINERD, "sh", tmp_path, script],
        capture_output=True, check=False, env=environment, text=True, timeout=300,
    )  # fmt: skip

    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("Usage: memqos ")
    assert result.stdout.endswith(
        memqos("validate-checkpoint", "--root", host, "-oprometheus").out
    )
