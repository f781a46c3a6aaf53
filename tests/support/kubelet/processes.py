"""Create fake processes under a node's root."""

from pathlib import Path


SYSTEM_CGROUP = "0::/system.slice/kubelet.service\n"
POD_CGROUP = "0::/kubepods/besteffort/pod5f0c9a1e-0004-4b6d-9c3a-0d2e6f7a0004/0404\n"


def add_process(
    root: Path, pid: int, *argv: str, uid: int = 0, cgroup: str = SYSTEM_CGROUP
) -> Path:
    """Write the files of a process in the host's PID namespace, and return their directory."""
    directory = root / "proc" / str(pid)
    directory.mkdir(parents=True)
    (directory / "comm").write_text(f"{Path(argv[0]).name[:15]}\n")
    (directory / "cmdline").write_text("".join(f"{word}\0" for word in argv))
    (directory / "status").write_text(f"Uid:\t{uid}\t{uid}\t{uid}\t{uid}\nNSpid:\t{pid}\n")
    (directory / "cgroup").write_text(cgroup)
    return directory
