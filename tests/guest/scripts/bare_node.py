"""Guest script: repair a rejected checkpoint on a node without pip or memqos.

Only the files in /job/in are available: the zipapp, collect.sh, the commands of the guides and, if
built, the binary.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from tests.guest.scripts.kubelet import CHECKPOINT, CONFIG, DATABASE, KUBELET, MIB, checkpoint


INPUT_DIR = Path("/job/in")
# The guest is both ends of the connection, and its shell is already root.
LOCAL_SSH = """
scp() { cp "$1" .; }
ssh() { shift; "$@"; }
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


def hide(path: str, *, is_directory: bool = False) -> None:
    """Hide a file or directory behind a mount."""
    command = ["-t", "tmpfs", "none"] if is_directory else ["--bind", "/dev/null"]
    subprocess.run(["mount", *command, path], check=True)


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
    (KUBELET / "config.yaml").write_text(CONFIG)
    CHECKPOINT.write_text(checkpoint(DATABASE, gained_bytes=40 * MIB))
    hide("/job/site", is_directory=True)
    hide("/usr/local/bin", is_directory=True)
    answer = {name: run("python3", "-c", f"import {name}") for name in ("memqos", "pip")}
    answer["collected"] = collect()
    answer["copied"] = run_guide("copy")
    zipapp = ("python3", INPUT_DIR / "memqos.pyz")
    answer["before"] = run(*zipapp, "validate-checkpoint", "-o", "json")
    answer["written"] = run(*zipapp, "rebaseline-checkpoint", "--write")
    run_guide("install")
    answer["after"] = run("memqos", "validate-checkpoint", "-o", "json")
    if (INPUT_DIR / "memqos").exists():
        hide(os.path.realpath("/usr/bin/python3"))
        answer["binary"] = run(INPUT_DIR / "memqos", "validate-checkpoint", "-o", "json")
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main()
