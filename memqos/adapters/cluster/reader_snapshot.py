"""Correct the snapshot that a reader pod sent: it has the pod itself, and no node name."""

from __future__ import annotations

import io
import tarfile

from memqos.adapters.node.records import NODE_NAME_RECORD
from memqos.errors import HostIOError


def without_pod_cgroups(snapshot: bytes, uid: str) -> bytes:
    """Remove the cgroups of the pod with this UID from a snapshot, and return the new archive.

    Raises:
        HostIOError: The archive is damaged.
    """
    # The systemd cgroup driver replaces dashes with underscores.
    names = (f"pod{uid}", f"pod{uid.replace('-', '_')}")
    output = io.BytesIO()
    try:
        with (
            tarfile.open(fileobj=io.BytesIO(snapshot), mode="r:") as source,
            tarfile.open(fileobj=output, mode="w") as target,
        ):
            for member in source:
                if member.issparse() or not (member.isfile() or member.isdir()):
                    raise HostIOError("snapshot", f"{member.name} is not a regular file")
                if not any(name in member.name for name in names):
                    target.addfile(member, source.extractfile(member))
    except tarfile.TarError as error:
        raise HostIOError("snapshot", str(error)) from None
    return output.getvalue()


def record_node_name(snapshot: bytes, node: str) -> bytes:
    """Add the node's name to a snapshot archive. The reader pod cannot detect the name."""
    content = f"{node}\n".encode()
    record = tarfile.TarInfo(NODE_NAME_RECORD)
    record.size = len(content)
    output = io.BytesIO(snapshot)
    with tarfile.open(fileobj=output, mode="a") as archive:
        if NODE_NAME_RECORD not in archive.getnames():
            archive.addfile(record, io.BytesIO(content))
    return output.getvalue()
