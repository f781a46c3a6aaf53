"""Run a script as root on a real kernel, in a disposable QEMU machine.

QEMU uses software emulation, so KVM is not required and timings differ from hardware. Only one
guest runs at a time, unless test runs set GUEST_SLOT to different names.
"""

import ctypes
import io
import os
import shutil
import signal
import subprocess
import tarfile
import time
import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from attrs import field, frozen

from hack.release import archive
from tests.support.guest.image import CACHE, Image, disk_mib, guest_image, locked, make_disk
from tests.support.paths import ROOT


#: The disks and logs of the running guest.
RUN = CACHE / f"run-{os.environ.get('GUEST_SLOT', 'main')}"
_DISK = "if=virtio,format=raw"
_RESULT_BYTES = 64 << 20
_PR_SET_PDEATHSIG = 1
_KILLED = (124, 137)  # exit codes of timeout(1)
_PANIC = b"Kernel panic - not syncing"
_READY = b"GUEST: ready"  # start.sh prints this just before it runs the script.
_MAX_BOOTS = 3
_TAIL_LINES = 100  # enough for an oops with its call trace
# With a thread for each CPU, the kernel often panics with "Oops: int3".
_ACCELERATOR = "tcg,thread=single"
# Both speed up emulation: QEMU reuses translated code only if it is loaded at the same address,
# and it is slow at speculation barriers and wide vector instructions.
_FAST_KERNEL = "norandmaps mitigations=off"
_CPU = "Nehalem,+rdrand"

#: The machines that this process has started, and that have not exited.
_running: set[subprocess.Popen[bytes]] = set()


class GuestError(Exception):
    """The guest returned no result. The message includes the last lines of its console."""


@frozen
class GuestResult:
    """The result of running a script in the guest.

    Attributes:
        status: The script's exit status.
        stdout: Its standard output.
        stderr: Its standard error.
        files: The files in its working directory, by path.
        console: The kernel console log.
        seconds: From start to power-off.
    """

    status: int
    stdout: str
    stderr: str
    files: Mapping[str, bytes]
    console: str
    seconds: float


@frozen
class Guest:
    """A machine to run scripts in.

    Attributes:
        image: What it boots.
        opt_disk: The file system for /opt. It has memqos' archive, with the guest's only Python.
    """

    image: Image
    opt_disk: bytes = field(repr=False)

    def run(
        self,
        script: str | Path,
        *arguments: str,
        nodes: int = 2,
        memory_mib: int = 2048,
        append: str = "",
        cgroup_options: str = "memory_recursiveprot",
        systemd: bool = False,
        files: Mapping[str, bytes] | None = None,
        ports: Mapping[int, int] | None = None,
        scratch_mib: int = 0,
        scratch_mib_per_second: int = 0,
        timeout: int = 300,
        boot_timeout: int = 300,
    ) -> GuestResult:
        """Boot, run a script as root, and power off.

        The script runs in an empty directory whose contents are returned. It has
        `memqos`, `memtool`, Python, bash and busybox on PATH, cgroup v2 mounted, and an empty
        /var/lib/kubelet. Each kernel panic is reported as a warning. The guest then boots again,
        twice at most, unless tests may already be using it through `ports`.

        Args:
            script: The text of a bash script, or the path of a Python script, which can import
                the modules in its directory.
            arguments: The script's arguments.
            nodes: NUMA nodes; memory and processors are split evenly.
            memory_mib: Total memory.
            append: More kernel parameters.
            cgroup_options: Mount options of cgroup v2.
            systemd: Whether systemd is the first process, and runs the script as a service.
            files: Files to create in /job/in, by path.
            ports: Adds a network, and forwards these loopback ports to those of the guest.
            scratch_mib: The size of an empty disk at /scratch, 0 for none.
            scratch_mib_per_second: That disk's read limit, 0 for none.
            timeout: Seconds until the script is killed.
            boot_timeout: Additional seconds until the machine is killed.

        Raises:
            GuestError: A timeout expired, or the guest returned no result.
        """
        if isinstance(script, str):
            interpreter, name, scripts = "bash", "script.sh", {"script.sh": script.encode()}
        else:
            interpreter, name = "python3", script.name
            scripts = {
                str(path.relative_to(ROOT)): path.read_bytes()
                for path in script.parent.glob("*.py")
            }
            scripts[name] = script.read_bytes()
        command = [str(timeout), interpreter, f"/job/in/{name}", *arguments]
        job = {f"in/{path}": content for path, content in {**(files or {}), **scripts}.items()}
        job["command"] = "".join(f"{word}\0" for word in command).encode()
        parameters = f"console=ttyS0 panic=-1 quiet {_FAST_KERNEL}"
        parameters += f" guest.cgroup={cgroup_options} {append}"
        parameters += " guest.systemd" if systemd else ""
        machine = [
            *self.image.qemu,
            *_machine(nodes, memory_mib),
            *(_network(ports) if ports else ()),
            *("-kernel", str(self.image.kernel)),
            *("-initrd", str(self.image.initrd)),
            *("-append", parameters),
        ]
        with locked(RUN.with_suffix(".lock")):
            for retries_left in reversed(range(_MAX_BOOTS)):
                with _empty_directory(RUN) as work:
                    disks = self._disks(work, job, scratch_mib, scratch_mib_per_second)
                    drives = [word for disk in disks for word in ("-drive", f"{disk},{_DISK}")]
                    serial = ["-serial", f"file:{work / 'console'}"]
                    start = time.monotonic()
                    _boot([*machine, *drives, *serial], work, timeout + boot_timeout)
                    if _panicked(work):
                        warnings.warn(f"the guest's kernel panicked{_tail(work)}", stacklevel=2)
                        is_in_use = ports and _READY in (work / "console").read_bytes()
                        if retries_left and not is_in_use:
                            continue
                    result = _result(work, time.monotonic() - start)
                break
        if result.status in _KILLED:
            logs = _indented(result.stdout, result.stderr)
            raise GuestError(f"the script was killed after {timeout} s{logs}")
        return result

    def _disks(
        self, work: Path, job: Mapping[str, bytes], scratch_mib: int, scratch_mib_per_second: int
    ) -> list[str]:
        (work / "in").write_bytes(_tar(job))
        os.truncate(work / "in", -((work / "in").stat().st_size // -512) * 512)
        (work / "out").touch()
        os.truncate(work / "out", _RESULT_BYTES)
        (work / "opt").write_bytes(self.opt_disk)
        disks = [
            f"file={self.image.root},readonly=on",
            f"file={work / 'in'},readonly=on",
            f"file={work / 'out'},cache=unsafe",
            f"file={work / 'opt'},readonly=on",
        ]
        if scratch_mib:
            make_disk(self.image, work / "scratch", scratch_mib)
            disk = f"file={work / 'scratch'},cache=unsafe"
            if scratch_mib_per_second:
                disk += f",throttling.bps-read={scratch_mib_per_second << 20}"
            disks.append(disk)
        return disks


def prepare_guest() -> Guest:
    """Build or reuse the guest image, or skip the test if that is not possible."""
    image = guest_image()
    return Guest(image, _make_opt_disk(image))


def kill_guest() -> None:
    """Kill the machine that another thread runs, if any. Its `Guest.run` raises `GuestError`."""
    for process in list(_running):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def _empty_directory(work: Path) -> Iterator[Path]:
    shutil.rmtree(work, ignore_errors=True)  # left by a run that was killed
    work.mkdir()
    try:
        yield work
    finally:
        shutil.rmtree(work, ignore_errors=True)


def _machine(nodes: int, memory_mib: int) -> list[str]:
    processors = max(nodes, 2)
    words = ["-nodefaults", "-no-user-config", "-no-reboot", "-display", "none"]
    words += ["-monitor", "none", "-machine", "q35", "-accel", _ACCELERATOR]
    words += ["-cpu", _CPU]
    words += ["-smp", str(processors), "-m", f"{memory_mib}M"]
    for node in range(nodes):
        first, last = processors * node // nodes, processors * (node + 1) // nodes - 1
        words += ["-object", f"memory-backend-ram,id=m{node},size={memory_mib // nodes}M"]
        words += ["-numa", f"node,nodeid={node},cpus={first}-{last},memdev=m{node}"]
    return words


def _network(ports: Mapping[int, int]) -> list[str]:
    rules = "".join(f",hostfwd=tcp:127.0.0.1:{host}-:{guest}" for host, guest in ports.items())
    return ["-netdev", f"user,id=net{rules}", "-device", "virtio-net-pci,netdev=net,romfile="]


def _boot(command: list[str], work: Path, timeout: int) -> None:
    """Run QEMU until it exits or times out. QEMU is also stopped if this process dies."""
    bounded = ["timeout", "--signal=KILL", str(timeout + 5), *command]
    with (work / "qemu").open("w") as log:
        process = subprocess.Popen(
            bounded,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            preexec_fn=_exit_with_parent,  # noqa: PLW1509  # one system call, no lock
        )
        _running.add(process)
        try:
            if process.wait(timeout) == -signal.SIGKILL:
                raise GuestError(f"the machine was killed{_tail(work)}")
        except subprocess.TimeoutExpired:
            raise GuestError(f"the machine was killed after {timeout} s{_tail(work)}") from None
        finally:
            _running.remove(process)
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def _panicked(work: Path) -> bool:
    with suppress(OSError), (work / "out").open("rb") as out:
        console = (work / "console").read_bytes()
        # A kernel that crashes before it has a console leaves neither a message nor a result.
        return _PANIC in console or not (console or any(out.read(512)))
    return False


def _exit_with_parent() -> None:
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)


def _result(work: Path, seconds: float) -> GuestResult:
    try:
        # Without the mode, tarfile tries to decompress a disk of zeros, which takes seconds.
        with tarfile.open(work / "out", "r:") as tar:
            files = {
                member.name: file.read()
                for member in tar
                if member.isreg() and (file := tar.extractfile(member))
            }
        status = int(files["status"])
    except tarfile.TarError, KeyError, ValueError:
        raise GuestError(f"no answer{_tail(work)}") from None
    return GuestResult(
        status,
        files["stdout"].decode("utf-8", "replace"),
        files["stderr"].decode("utf-8", "replace"),
        {name[4:]: data for name, data in files.items() if name.startswith("out/")},
        (work / "console").read_bytes().decode("utf-8", "replace"),
        seconds,
    )


def _tail(work: Path) -> str:
    logs = [work / name for name in ("qemu", "console")]
    return _indented(*(path.read_text("utf-8", "replace") for path in logs if path.exists()))


def _indented(*logs: str) -> str:
    return "".join(f"\n  {line}" for text in logs for line in text.splitlines()[-_TAIL_LINES:])


def _make_opt_disk(image: Image) -> bytes:
    """Build the archive from the working tree, and unpack it into a file system."""
    with TemporaryDirectory() as work:
        content, disk = Path(work, "opt"), Path(work, "disk")
        archive.unpack(archive.build("x86_64"), content)
        make_disk(image, disk, disk_mib(content), content)
        return disk.read_bytes()


def _tar(files: Mapping[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, data in files.items():
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(data), 0o755
            tar.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()
