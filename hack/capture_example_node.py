"""Capture examples/worker-1 from a real kubelet in the QEMU guest.

Run `python -m hack.capture_example_node`, then `make screens` to update the guides.
"""

import gzip
import io
import tarfile
from collections.abc import Mapping
from pathlib import Path

import yaml

from memqos.adapters.node.records import VERSION_RECORD
from tests.support.guest.machine import Guest, prepare_guest
from tests.support.tools.programs import conda_program


ROOT = Path(__file__).parents[1]
NODE = ROOT / "examples/worker-1"
SCRIPT = ROOT / "tests/guest/scripts/example_node.py"
KUBELET_VERSION = "1.34.3"
# KASLR moves the kernel to the other NUMA node in about half of all boots.
MAX_REBOOTS = 12
# Avoid what QEMU emulates slowly.
KERNEL_PARAMETERS = "clearcpuid=erms,fsrm,smap mitigations=off init_on_alloc=0 no5lvl"


def boot(guest: Guest, stage: str, **files: bytes) -> dict[str, bytes]:
    """Run one stage of the capture, and return the files that it wrote."""
    kubelet = conda_program("kubelet", f"kubernetes-node={KUBELET_VERSION}")
    result = guest.run(
        SCRIPT,
        stage,
        memory_mib=4096,
        append=KERNEL_PARAMETERS,
        files={"kubelet": kubelet.read_bytes(), **files},
        scratch_mib=128,
        timeout=1800,
    )
    if result.status:
        raise SystemExit(result.stderr)
    return dict(result.files)


def save(files: Mapping[str, bytes]) -> None:
    """Write captured files to the example node."""
    for name, content in files.items():
        (NODE / name).parent.mkdir(parents=True, exist_ok=True)
        (NODE / name).write_bytes(content)


def extract_configs() -> None:
    """Save the kubelet configuration of each load test as a separate file."""
    for prefix in ("", "baseline-"):
        with tarfile.open(NODE / f"{prefix}before.tar.gz") as archive:
            config = yaml.safe_load(archive.extractfile("var/lib/kubelet/config.yaml") or "")
        save({f"{prefix}kubelet.yaml": yaml.safe_dump(config, sort_keys=False).encode()})


def record_version() -> None:
    """Write the kubelet version to the snapshots, because detection can time out in QEMU."""
    record = f"Kubernetes v{KUBELET_VERSION}\n".encode()
    save({f"rebooted/{VERSION_RECORD}": record})
    member = tarfile.TarInfo(VERSION_RECORD)
    member.size = len(record)
    for path in NODE.glob("*.tar.gz"):
        buffer = io.BytesIO(gzip.decompress(path.read_bytes()))
        with tarfile.open(fileobj=buffer, mode="a") as archive:
            if VERSION_RECORD not in archive.getnames():
                archive.addfile(member, io.BytesIO(record))
        path.write_bytes(gzip.compress(buffer.getvalue(), mtime=0))


def main() -> None:
    """Capture the load tests, then reboot until kubelet rejects its checkpoint."""
    guest = prepare_guest()
    files = boot(guest, "measure")
    checkpoint = files.pop("checkpoint")
    save(files)
    extract_configs()
    for _ in range(MAX_REBOOTS):
        if files := boot(guest, "reboot", checkpoint=checkpoint):
            save(files)
            record_version()
            return
    raise SystemExit(f"The kernel stayed on one NUMA node for {MAX_REBOOTS} boots. Try again.")


if __name__ == "__main__":
    main()
