"""Read the log of the running kernel. Source: ``ABI/testing/dev-kmsg`` in the kernel."""

from __future__ import annotations

import os
import stat
from contextlib import suppress

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import MAX_LOG_BYTES, decode_log
from memqos.errors import HostIOError
from memqos.reporting.missing_inputs import MissingFileError, MissingInput


KMSG = "dev/kmsg"
_DEVICE = (1, 11)
_MAX_RECORD_BYTES = 8192


def has_kernel_log(host: Host) -> bool:
    """Return whether the node has the kernel's log device, which a snapshot never does."""
    if host.is_archive:
        return False
    try:
        status = os.stat(host.resolve(KMSG))
    except OSError, HostIOError:
        return False
    device = os.major(status.st_rdev), os.minor(status.st_rdev)
    return stat.S_ISCHR(status.st_mode) and device == _DEVICE


def read_kernel_log(host: Host) -> str:
    """Return the messages that dmesg would print, as /dev/kmsg records. Nothing is consumed.

    Raises:
        HostIOError: The device is missing or cannot be read. Reading usually needs root.
    """
    name = host.display(KMSG)
    if not has_kernel_log(host):
        raise MissingFileError(MissingInput.KERNEL_LOG, name, "the kernel log is not available")
    try:
        descriptor = os.open(host.resolve(KMSG), os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        try:
            with suppress(OSError):  # Without this, the log also has the cleared messages.
                os.lseek(descriptor, 0, os.SEEK_DATA)
            return decode_log(_read_records(descriptor), name)
        finally:
            os.close(descriptor)
    except PermissionError as error:
        raise MissingFileError(MissingInput.ROOT_ACCESS, name, "permission denied") from error
    except OSError as error:
        raise host_io_error(name, error) from error


def _read_records(descriptor: int) -> bytes:
    log = bytearray()
    while len(log) < MAX_LOG_BYTES:  # The kernel can write faster than memqos reads.
        try:
            record = os.read(descriptor, _MAX_RECORD_BYTES)
        except BrokenPipeError:  # The record was overwritten; the next read gets the oldest one.
            continue
        except BlockingIOError:
            break
        if not record:
            break
        log += record.partition(b"\n")[0] + b"\n"  # The other lines describe a device.
    return bytes(log)
