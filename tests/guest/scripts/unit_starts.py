"""Guest script: let systemd start kubelet once for each set of files in /job/in/nodes.json.

No container runtime runs, so kubelet always exits. Writes each log as JSON to the file `answer`.
"""

import json
import os
import shutil
import subprocess
import time
from pathlib import Path


LOG = Path("/run/kubelet.log")
#: This drop-in saves kubelet's output, and changes no flag.
LOGGING = f"[Service]\nStandardOutput=truncate:{LOG}\nStandardError=inherit\n"


def start(files: dict[str, str]) -> str:
    """Install the files, start the service, remove them again, and return what was logged."""
    paths = {Path("/", path): text for path, text in files.items()}
    for path, text in paths.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.fsencode(text))
    LOG.write_text("")
    subprocess.run(["systemctl", "daemon-reload"], check=True)
    subprocess.run(["systemctl", "reset-failed"], check=True)
    command = ["systemctl", "start", "kubelet"]
    systemctl = subprocess.run(command, check=False, capture_output=True, text=True)
    while is_active():  # The option --wait needs D-Bus, which the guest lacks.
        time.sleep(0.5)
    for path in paths:
        path.unlink()
    return systemctl.stderr + LOG.read_text(errors="replace")


def is_active() -> bool:
    command = ["systemctl", "is-active", "--quiet", "kubelet"]
    return subprocess.run(command, check=False).returncode == 0


def main() -> None:
    shutil.copytree("/etc", "/run/etc", symlinks=True)  # The guest's disk is read-only.
    subprocess.run(["mount", "--bind", "/run/etc", "/etc"], check=True)
    Path("/run/bin").mkdir()
    shutil.copy("/job/in/kubelet", "/run/bin/kubelet")
    Path("/run/bin/kubelet").chmod(0o755)
    drop_ins = Path("/run/systemd/system/kubelet.service.d")
    drop_ins.mkdir(parents=True)
    (drop_ins / "00-log.conf").write_text(LOGGING)
    nodes = json.loads(Path("/job/in/nodes.json").read_text())
    Path("answer").write_text(json.dumps({name: start(files) for name, files in nodes.items()}))


if __name__ == "__main__":
    main()
