"""Guest script: run the node commands with and without pod processes named kubelet.

The processes share the host's PID and mount namespaces, so only the cgroup distinguishes them from
kubelet. The results are written as JSON to the file `answer`.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import gettempdir
from typing import Any

from tests.guest.scripts.kubelet import CHECKPOINT, CONFIG, DATABASE, KUBELET, MIB, checkpoint


POD = Path("/sys/fs/cgroup/kubepods/besteffort/pod5f0c9a1e-0004-4b6d-9c3a-0d2e6f7a0004")
PLANTED = Path("/run/planted")
UNIT = Path("/run/systemd/system/kubelet.service")
NOBODY = 65534
SECRET = "planted-s3cr3t"
ATTACKS = (
    f"--config=/../..{PLANTED}/*",
    f"--config={PLANTED}/token",
    f"--config={PLANTED}/fifo",
    f"--root-dir={PLANTED}",
    "--memory-manager-policy=None",
)
COMMANDS = {
    "collect": ["busybox", "sh", "/job/in/collect.sh"],
    "snapshot": ["memqos", "snapshot", "-"],
    "validate": ["memqos", "validate-checkpoint", "-o", "json"],
    "rebaseline": ["memqos", "rebaseline-checkpoint", "--write", "-o", "json"],
}


@contextmanager
def hostile_pod(uid: int) -> Iterator[None]:
    """Run one process for each attack. They exit when their standard input is closed."""
    with ExitStack() as stack:
        for flag in ATTACKS:
            argv = [f"{PLANTED}/kubelet", "-c", "echo; read", SECRET, flag]
            process = subprocess.Popen(
                argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, user=uid
            )
            stack.enter_context(process)
            assert process.stdout is not None
            assert process.stdout.readline()
            (POD / "cgroup.procs").write_text(str(process.pid))
        yield


def accessed_files() -> list[str]:
    """Return the planted files that were read or executed since the last call."""
    names = [path.name for path in PLANTED.iterdir() if path.stat().st_atime]
    for path in PLANTED.iterdir():
        os.utime(path, (0, 0))
    return names


def modification_times() -> set[tuple[str, int]]:
    """Return each file in the writable file systems, with its modification time."""
    paths = (
        path
        for top in ("/run", gettempdir(), "/var/lib", "/var/log")
        for path in Path(top).rglob("*")
    )
    return {(str(path), path.stat().st_mtime_ns) for path in paths if path.is_file()}


def run_commands(scenario: str) -> dict[str, Any]:
    """Run each command on a drifted node, and save its output as SCENARIO.COMMAND."""
    CHECKPOINT.write_text(checkpoint(DATABASE, gained_bytes=40 * MIB))
    accessed_by_pod = accessed_files()
    before = modification_times()
    exit_codes = {}
    for name, argv in COMMANDS.items():
        result = subprocess.run(argv, capture_output=True, check=False)
        exit_codes[name] = result.returncode
        Path(f"{scenario}.{name}").write_bytes(result.stdout)
        Path(f"{scenario}.{name}.err").write_bytes(result.stderr)
    changed = {path for path, _ in before ^ modification_times()}
    return {
        "exit_codes": exit_codes,
        "changed": sorted(changed),
        "accessed_by_pod": accessed_by_pod,
        "accessed": accessed_files(),
    }


def plant_program(directory: Path) -> Path:
    """Create an ELF file named kubelet that only root can change, and that reports 1.38."""
    directory.mkdir(0o755)
    program = directory / "kubelet"
    true = Path("/usr/bin/true").read_bytes()
    program.write_bytes(true.replace(b"GNU coreutils", b"v1.38.0".ljust(len("GNU coreutils"))))
    program.chmod(0o755)
    return program


def detect_versions() -> dict[str, Any]:
    """Name each kind of program in kubelet's unit, and return the version that memqos uses."""
    Path("/run").chmod(0o755)
    names = ("trusted", "pod-owned", "shared-directory", "script", "process")
    programs = {name: plant_program(Path("/run") / name) for name in names}
    shutil.chown(programs["pod-owned"], NOBODY)
    programs["shared-directory"].parent.chmod(0o1777)
    programs["script"].write_text("#!/bin/sh\necho Kubernetes v1.38.0\n")
    programs["process"].unlink()
    pid = (POD / "cgroup.procs").read_text().split()[0]
    programs["process"].symlink_to(f"/proc/{pid}/exe")
    UNIT.parent.mkdir(parents=True, exist_ok=True)
    accessed_files()
    versions = {}
    for name, program in programs.items():
        UNIT.write_text(f"[Service]\nExecStart={program} --config={KUBELET}/config.yaml\n")
        result = subprocess.run(COMMANDS["validate"], capture_output=True, check=False)
        versions[name] = json.loads(result.stdout)["kubeletVersion"]
    return {"versions": versions, "accessed": accessed_files()}


def main() -> None:
    """Plant the files and run the scenarios."""
    (KUBELET / "config.yaml").write_text(CONFIG)
    (KUBELET / "pods").mkdir()
    (POD / "$(kubelet)").mkdir(parents=True)
    PLANTED.mkdir()
    shutil.copy("/usr/bin/bash", PLANTED / "kubelet")
    os.environ["PATH"] += f":{PLANTED}"
    os.mkfifo(PLANTED / "fifo")
    for name in ("token", CHECKPOINT.name):
        (PLANTED / name).write_text(f"kind: KubeletConfiguration\ncgroupRoot: {SECRET}\n")
    answer = {"alone": run_commands("alone")}
    for user, uid in (("root", 0), ("nobody", NOBODY)):
        with hostile_pod(uid):
            answer[user] = run_commands(user)
    with hostile_pod(0):
        answer["unit"] = detect_versions()
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main()
