"""Guest script: repair a rejected checkpoint on a node without Python or memqos.

Only the files in /job/in are available: the archive, collect.sh and the commands of the guides.
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.guest.scripts.kubelet import CHECKPOINT, CONFIG, DATABASE, KUBELET, MIB, checkpoint


INPUT_DIR = Path("/job/in")
# The guest is both ends of the connection, and its shell is already root.
LOCAL_SSH = """
scp() { cp "$1" .; }
ssh() { shift; eval "$*"; }
sudo() { "$@"; }
"""


def run(*command: str | Path, **options: Any) -> dict[str, Any]:
    """Run a program and return its exit code and output."""
    process = subprocess.run(command, check=False, capture_output=True, text=True, **options)
    return {"code": process.returncode, "out": process.stdout, "err": process.stderr}


def run_guide(name: str, **options: Any) -> dict[str, Any]:
    """Run the commands from a guide."""
    return run(
        "/bin/bash", "-ec", LOCAL_SSH + (INPUT_DIR / name).read_text(), cwd=INPUT_DIR, **options
    )


def hide(directory: str) -> None:
    """Hide a directory behind an empty one."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", directory], check=True)


def leave_opt() -> None:
    """Start this script again from another mount of its Python, so that it can hide /opt."""
    if sys.prefix.startswith("/opt/"):
        Path("/run/own").mkdir()
        subprocess.run(["mount", "--bind", sys.prefix, "/run/own"], check=True)
        python = f"/run/own/bin/{Path(sys.executable).resolve().name}"
        os.execv(python, [python, *sys.argv])  # noqa: S606 - the guest's own Python


def collect() -> dict[str, Any]:
    """Collect the node's files using only BusyBox."""
    programs = Path("/run/busybox")
    programs.mkdir()
    for name in subprocess.check_output(["busybox", "--list"], text=True).split():
        (programs / name).symlink_to("/usr/bin/busybox")
    result = run_guide("collect", env={"PATH": str(programs)})
    shutil.copy(INPUT_DIR / "node.tar", ".")
    return result


def main() -> None:
    """Write the results as JSON to the file `answer`."""
    leave_opt()
    (KUBELET / "config.yaml").write_text(CONFIG)
    CHECKPOINT.write_text(checkpoint(DATABASE, gained_bytes=40 * MIB))
    hide("/opt")
    hide("/usr/local/bin")
    answer = {name: run("/bin/bash", "-c", name) for name in ("memqos", "python3")}
    answer["collected"] = collect()
    answer["copied"] = run_guide("copy")
    copy = INPUT_DIR / "memqos/bin/memqos"
    answer["before"] = run(copy, "validate-checkpoint", "-o", "json")
    answer["written"] = run(copy, "rebaseline-checkpoint", "--write")
    run_guide("install")
    answer["after"] = run("memqos", "validate-checkpoint", "-o", "json")
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main()
