"""Helpers for guest scripts: cgroups, services, and a pod that exhausts memory."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple


MOUNT = Path("/sys/fs/cgroup")
MEMTOOL = "/usr/bin/python3 -ISu /usr/local/bin/memtool"
MIB = 1 << 20
SERVICE_MIB = 24
# Page cache left for services with a 96 MiB working set. It must shrink slowly: with almost none
# left, the kernel stops detecting refaults and reports no memory pressure.
LEFT_MIB = 16
SLOW_MIB = 96
TIMEOUT_SECONDS = 60
# oom_score_adj values for the kernel OOM killer, which should never run in these tests.
SERVICE_ADJ, POD_ADJ, HOG_ADJ = -999, 0, 1000
# A configuration that triggers without memory stalls.
THRESHOLD = """\
apiVersion: v1alpha1
kind: OOMConfig
sampleInterval: 200ms
triggerExpression: |
  qos_memory_current[Besteffort] > 64.0 * double(MiB) && time_since_trigger > duration("4s")
"""
SAFE_UID = "5afe5afe-0000-4000-8000-000000000001"
BESTEFFORT = "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod"


class Node(NamedTuple):
    """The cgroup paths of a node."""

    services: tuple[str, ...]
    init: str
    hog: str
    others: tuple[str, ...]
    # The pod of `SAFE_UID`.
    safe: str


_UNITS = ("sshd", "udevd", "containerd", "kubelet")
NODES: Mapping[str, Node] = {
    "talos": Node(
        ("system/sshd", "system/udevd", "podruntime/containerd", "podruntime/kubelet"),
        "init",
        "kubepods/besteffort/podhog",
        ("kubepods/besteffort/podsmall", "kubepods/burstable/podburst", "kubepods/podsure"),
        f"kubepods/besteffort/pod{SAFE_UID}",
    ),
    "cgroupfs": Node(
        tuple(f"system.slice/{name}.service" for name in _UNITS),
        "init.scope",
        "kubepods/besteffort/podhog",
        ("kubepods/besteffort/podsmall", "kubepods/burstable/podburst", "kubepods/podsure"),
        f"kubepods/besteffort/pod{SAFE_UID}",
    ),
    "systemd": Node(
        tuple(f"system.slice/{name}.service" for name in _UNITS),
        "init.scope",
        f"{BESTEFFORT}0a_hog.slice",
        (
            f"{BESTEFFORT}0b_small.slice",
            "kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod0c.slice",
            "kubepods.slice/kubepods-pod0d.slice",
        ),
        f"{BESTEFFORT}{SAFE_UID.replace('-', '_')}.slice",
    ),
}


def wait_for(condition: Callable[[], object], seconds: float = TIMEOUT_SECONDS) -> bool:
    """Wait for a condition and return whether it was met before the timeout."""
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            sys.stderr.write(f"line {condition.__code__.co_firstlineno}: timed out\n")
            return False
        time.sleep(0.1)
    return True


def wait_for_usage(path: str, mebibytes: int) -> bool:
    """Wait for a cgroup to reach a memory usage, and return whether it did."""
    file = MOUNT / path / "memory.current"
    return wait_for(lambda: int(file.read_text()) > mebibytes * MIB)


def wait_until_empty(path: str) -> None:
    """Wait until a cgroup has no processes."""
    wait_for(lambda: not populated(path)[path])


def make(path: str) -> Path:
    """Make a cgroup with the memory controller."""
    directory = MOUNT
    for name in path.strip("/").split("/"):
        (directory / "cgroup.subtree_control").write_text("+memory")
        directory /= name
        directory.mkdir(exist_ok=True)
    return directory


def run(path: str, *command: str, adj: int = POD_ADJ, log: str = os.devnull) -> None:
    """Start a command in a cgroup."""
    start = 'echo $$ > "$0/cgroup.procs"; echo $1 > /proc/self/oom_score_adj; shift; exec "$@"'
    words = ["bash", "-c", start, str(make(path)), str(adj), *command]
    with Path(log).open("w") as output:
        subprocess.Popen(words, stdout=output)


def commands(path: str) -> list[str]:
    """List the command lines of the processes in a cgroup and all below it."""
    command_lines = []
    for file in sorted((MOUNT / path).rglob("cgroup.procs")):
        for pid in file.read_text().split():
            try:
                data = Path(f"/proc/{pid}/cmdline").read_bytes()
            except OSError:
                continue
            command_lines.append(data.rstrip(b"\0").replace(b"\0", b" ").decode())
    return sorted(command_lines)


def populated(*paths: str) -> dict[str, bool]:
    """Return whether each cgroup has processes."""
    return {path: "populated 1" in (MOUNT / path / "cgroup.events").read_text() for path in paths}


def number(path: str, name: str) -> int:
    """Read the value of a key from a statistics file."""
    words = Path(path).read_text().split()
    return int(words[words.index(name) + 1])


def available_mib() -> int:
    """Return MemAvailable."""
    return number("/proc/meminfo", "MemAvailable:") // 1024


def free_mib() -> int:
    """Return the MiB that can be allocated before the page cache starts thrashing."""
    names = ("MemFree:", "Cached:", "Buffers:")
    kib = sum(number("/proc/meminfo", name) for name in names)
    zones = Path("/proc/zoneinfo").read_text()
    reserve = sum(int(pages) for pages in re.findall(r"\n\s+high\s+(\d+)", zones)) * 4
    return (kib - number("/proc/meminfo", "Shmem:") - reserve) // 1024


def clear(*subtrees: str) -> None:
    """Kill and remove everything below some cgroups."""
    for top in subtrees:
        (MOUNT / top / "cgroup.kill").write_text("1")
        wait_until_empty(top)
        directories = [file.parent for file in (MOUNT / top).rglob("cgroup.procs")]
        for directory in sorted(directories, reverse=True):
            directory.rmdir()


def passes(services: tuple[str, ...]) -> dict[str, list[float]]:
    """Return how long each service took for every pass over its data, in seconds."""
    return {
        path: [float(text) for text in re.findall(r"seconds=([0-9.]+)", log_of(path).read_text())]
        for path in services
    }


def log_of(path: str) -> Path:
    """Return the log of a service."""
    return Path(path.replace("/", "-"))


def serve(services: tuple[str, ...]) -> None:
    """Start services that each read a cached file in a loop.

    The file is mapped executable, so the kernel reclaims it after other page cache.
    """
    for number_, path in enumerate(services):
        # Pages that are cached would stay charged to the cgroup that read them first.
        subprocess.run(["memtool", "drop", f"/scratch/{number_}"], check=True)
        words = ("memtool", "maptext", f"/scratch/{number_}", "100")
        run(path, *words, adj=SERVICE_ADJ, log=str(log_of(path)))
    wait_for(lambda: all(len(times) > 1 for times in passes(services).values()))


def starve(path: str) -> None:
    """Start a memory hog with five processes in three containers of a pod."""
    size = free_mib() - LEFT_MIB - SLOW_MIB
    growths = (("anon", str(size), "64", "100"), ("anon", str(SLOW_MIB), "1", "200"))
    script = "sleep 1001 & sleep 1002 & wait"
    for name, growth in zip(("aa", "bb"), growths, strict=True):
        run(f"{path}/{name}", "memtool", *growth, adj=HOG_ADJ)
    run(f"{path}/cc", "bash", "-c", script, adj=HOG_ADJ)
    expected = [f"{MEMTOOL} {' '.join(growth)}" for growth in growths]
    expected = sorted([*expected, f"bash -c {script}", "sleep 1001", "sleep 1002"])
    if not wait_for(lambda: commands(path) == expected):
        raise SystemExit(f"the hog does not run: {commands(path)}")


def end(hog: str) -> None:
    """Kill the memory hog if it is still running."""
    (MOUNT / hog / "cgroup.kill").write_text("1")
    wait_until_empty(hog)


def prepare_services() -> None:
    """Create the services' files and disable the multi-generational LRU."""
    # The multi-generational LRU stalls services less, and at other times on each run.
    Path("/sys/kernel/mm/lru_gen/enabled").write_text("n")
    for service in range(4):
        file = f"/scratch/{service}"
        subprocess.run(["memtool", "mkfile", file, str(SERVICE_MIB)], check=True)
