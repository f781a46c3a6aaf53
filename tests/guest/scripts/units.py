"""Guest script: run the shipped units under a real systemd.

Writes one JSON object per service to the file `answer`.
"""

import json
import os
import shutil
import signal
import subprocess
import time
import urllib.request
from pathlib import Path
from typing import Any

from tests.guest.scripts.kubelet import CHECKPOINT, DATABASE, KUBELET, checkpoint
from tests.guest.scripts.node import (
    BESTEFFORT,
    MIB,
    MOUNT,
    THRESHOLD,
    make,
    number,
    populated,
    run,
    wait_for,
    wait_for_usage,
)


WATCH = "memqos-watch-oom.service"
TIMER = "memqos-validate.timer"
REBASELINE, VALIDATE = "memqos-rebaseline.service", "memqos-validate.service"
INPUTS = Path("/job/in")
UNITS = Path("/etc/systemd/system")
ACTIONS = Path("/var/lib/memqos/actions.jsonl")
LOG = Path("/job/out/watch.err")
CONFIG = Path("/run/oom.yaml")
POD = f"{BESTEFFORT}2d0f4f3f_9d1c.slice"
PRIVATE_POD = f"{BESTEFFORT}7c1e0b52_44aa.slice"
POD_MIB = 80
# These limits leave room for emulation on a busy host.
WATCHDOG_SECONDS = 30
START_SECONDS = 600
# The guest has no journal, so the drop-in logs to a file.
TEST = f"""\
[Service]
WatchdogSec={WATCHDOG_SECONDS}
TimeoutStartSec={START_SECONDS}
StandardError=append:{LOG}
"""
TEXTFILE = Path("/var/lib/node_exporter/textfile_collector/memqos.prom")
DRIFT_MIB = 20
GKE = Path("/home/kubernetes")
# Runs in a unit's sandbox, and prints each file in /home with what the unit may do to it.
LIST_HOME = """\
shopt -s globstar nullglob dotglob
for path in /home/**/*; do
  test -d "$path" && continue
  echo -n "$path "
  for access in r w x; do test -$access "$path" && echo -n $access; done
  echo
done > "$1"
"""
KUBELET_CONFIG = """\
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryManagerPolicy: Static
evictionHard: {memory.available: 100Mi}
reservedMemory:
- {numaNode: 0, limits: {memory: 100Mi}}
"""


def systemctl(*words: str) -> str:
    """Run systemctl and return its output."""
    process = subprocess.run(
        ["systemctl", *words], check=False, capture_output=True, text=True, timeout=600
    )
    return f"{process.stdout}{process.stderr}"


def state(name: str) -> dict[str, str]:
    """Return the properties of a unit."""
    names = "ActiveState,SubState,Result,MainPID,NRestarts,ExecMainStatus"
    shown = systemctl("show", name, f"--property={names}")
    return dict(line.split("=", 1) for line in shown.splitlines())


def put(name: str) -> Path:
    """Install a unit or drop-in."""
    target = UNITS / name
    target.parent.mkdir(exist_ok=True)
    shutil.copy(INPUTS / "examples/systemd" / name, target)
    return target


def install(*dropins: str) -> None:
    """Install the watch-oom unit with drop-ins and a custom OOM configuration."""
    for name in (WATCH, *dropins):
        target = put(name)
        text = target.read_text()
        target.write_text(
            text.replace("memqos watch-oom ", f"memqos watch-oom --config {CONFIG} ")
        )
    directory = UNITS / f"{WATCH}.d"
    directory.mkdir(exist_ok=True)
    (directory / "90-test.conf").write_text(TEST)
    systemctl("daemon-reload")


def actions() -> list[dict[str, Any]]:
    """Return the entries of the action log."""
    return [json.loads(line) for line in ACTIONS.read_text().splitlines()]


def metrics() -> str:
    """Scrape the watcher's metrics."""
    with urllib.request.urlopen("http://127.0.0.1:9810/metrics", timeout=20) as answer:
        text: str = answer.read().decode()
    return text


def process(pid: str) -> dict[str, Any]:
    """Return the memory protection and capabilities of a process."""
    status = f"/proc/{pid}/status"
    words = Path(status).read_text().split()
    return {
        "score": int(Path(f"/proc/{pid}/oom_score_adj").read_text()),
        "locked_kib": number(status, "VmLck:"),
        "capabilities": words[words.index("CapBnd:") + 1],
        "seccomp": number(status, "Seccomp:"),
        "cgroup": Path(f"/proc/{pid}/cgroup").read_text(),
    }


def kill_private_pod() -> dict[str, Any]:
    """Let the watcher kill a pod whose only process is in a cgroup that it cannot read."""
    child = f"{PRIVATE_POD}/main.scope/private"
    os.chown(make(child), 1000, 1000)
    (MOUNT / child).chmod(0o700)
    run(child, "memtool", "anon", str(POD_MIB))

    def pod_actions() -> list[dict[str, Any]]:
        return [action for action in actions() if action["path"] == str(MOUNT / PRIVATE_POD)]

    wait_for(pod_actions)
    return {"actions": pod_actions(), "populated": populated(PRIVATE_POD)[PRIVATE_POD]}


def watch() -> dict[str, Any]:
    """Take the watcher through start, reload, a kill, a watchdog restart and stop."""
    CONFIG.write_text(THRESHOLD)
    install()
    answer: dict[str, Any] = {"start": systemctl("start", WATCH), "started": state(WATCH)}
    begin = time.monotonic()
    answer["process"] = process(state(WATCH)["MainPID"])
    answer["memory_min"] = int((MOUNT / WATCH / "memory.min").read_text())
    answer["metrics"] = metrics()
    run(f"{POD}/main.scope", "memtool", "anon", str(POD_MIB))
    wait_for_usage(POD, POD_MIB)
    answer["acted"] = wait_for(ACTIONS.exists)
    answer["dry"] = actions()
    answer["after_dry"] = populated(POD)[POD]
    time.sleep(max(0, begin + WATCHDOG_SECONDS + 2 - time.monotonic()))
    answer["worked"] = state(WATCH)
    before = LOG.read_text()
    answer["reload"] = systemctl("reload", WATCH)
    wait_for(lambda: "reloaded" in LOG.read_text())
    answer["reloaded"] = LOG.read_text().removeprefix(before)
    install(f"{WATCH}.d/10-kill.conf")
    answer["restart"] = systemctl("restart", WATCH)
    answer["killed"] = wait_for(lambda: actions()[-1]["outcome"] != "dry-run")
    answer["kill"] = actions()
    answer["after_kill"] = populated(POD)[POD]
    pid = state(WATCH)["MainPID"]
    answer["kill_process"] = process(pid)
    answer["private"] = kill_private_pod()
    os.kill(int(pid), signal.SIGSTOP)
    answer["noticed"] = wait_for(lambda: state(WATCH)["NRestarts"] == "1", 4 * WATCHDOG_SECONDS)
    wait_for(lambda: state(WATCH)["ActiveState"] == "active", START_SECONDS)
    answer["again"] = state(WATCH)
    start = time.monotonic()
    answer["stop"] = systemctl("stop", WATCH)
    answer["stop_seconds"] = time.monotonic() - start
    answer["stopped"] = state(WATCH)
    answer["log"] = LOG.read_text()
    return answer


def start_kubelet(
    root_dir: Path = KUBELET, config: Path = KUBELET / "config.yaml"
) -> dict[str, Any]:
    """Start a stub kubelet.service with a drifted checkpoint."""
    systemctl("stop", "kubelet.service")
    command = f"/run/kubelet --root-dir={root_dir} --config={config}"
    (UNITS / "kubelet.service").write_text(f"[Service]\nExecStart={command}\n")
    systemctl("daemon-reload")
    CHECKPOINT.unlink(missing_ok=True)
    TEXTFILE.unlink(missing_ok=True)
    before = checkpoint(DATABASE, gained_bytes=DRIFT_MIB * MIB)
    root_dir.mkdir(exist_ok=True)
    (root_dir / CHECKPOINT.name).write_text(before)
    output = systemctl("start", "kubelet.service")
    return {
        "start": output,
        "kubelet": state("kubelet.service"),
        "before": before,
        "after": (root_dir / CHECKPOINT.name).read_text(),
        "textfile": TEXTFILE.read_text() if TEXTFILE.exists() else "",
        "mem_total": number("/proc/meminfo", "MemTotal:") * 1024,
    }


def watch_home() -> None:
    """Put secrets in /home, and make both units record what they see there."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", "/home"], check=True)
    for secret in (GKE / "containerized_mounter/token", GKE / "bin/token", Path("/home/a/token")):
        secret.parent.mkdir(parents=True)
        secret.touch()
    Path("/run/list-home").write_text(LIST_HOME)
    for unit in (REBASELINE, VALIDATE):
        (UNITS / f"{unit}.d").mkdir(exist_ok=True)
        (UNITS / f"{unit}.d/home.conf").write_text(
            f"[Service]\nExecStartPre=/bin/bash /run/list-home {TEXTFILE.with_name(unit)}\n"
        )


def run_units(config: Path) -> dict[str, Any]:
    """Start kubelet with the rebaseline unit, and then run the validation unit."""
    answer = {**start_kubelet(config=config), "state": state(REBASELINE)}
    TEXTFILE.unlink(missing_ok=True)
    return {
        **answer,
        "validate": systemctl("start", VALIDATE),
        "validated": TEXTFILE.read_text() if TEXTFILE.exists() else "",
        "home": [TEXTFILE.with_name(unit).read_text() for unit in (REBASELINE, VALIDATE)],
    }


def run_units_on_gke() -> dict[str, Any]:
    """Run the units while kubelet's only configuration file is where GKE keeps it."""
    config = GKE / "kubelet-config.yaml"
    shutil.move(KUBELET / "config.yaml", config)
    shutil.copy("/run/kubelet", GKE / "bin")
    answer = run_units(config)
    shutil.move(config, KUBELET / "config.yaml")
    return answer


def rebaseline() -> dict[str, Any]:
    """Start kubelet with the unit, with a custom root directory, and with the drop-in."""
    (KUBELET / "config.yaml").write_text(KUBELET_CONFIG)
    Path("/run/kubelet").write_text('#!/bin/sh\n[ "$1" = --version ] || sleep 1000\n')
    Path("/run/kubelet").chmod(0o755)
    watch_home()
    answer = {"unit": run_units(KUBELET / "config.yaml"), "gke": run_units_on_gke()}
    shutil.copy(INPUTS / "root-dir.conf", UNITS / f"{REBASELINE}.d")
    answer["root-dir"] = start_kubelet(Path("/scratch/kubelet"))
    systemctl("disable", REBASELINE)
    put("kubelet.service.d/10-memqos.conf")
    answer["drop-in"] = start_kubelet()
    return answer


def install_as_documented() -> dict[str, Any]:
    """Run the commands of docs/deployment.md, which also record this boot."""
    subprocess.run(["mount", "-t", "tmpfs", "none", UNITS], check=True)
    (UNITS / "k3s-agent.service").write_text("[Service]\nExecStart=/usr/bin/true\n")
    for script in ("install.sh", "k3s.sh"):
        subprocess.run(["bash", "-e", script], cwd=INPUTS, check=True)
    timer = state(TIMER)
    systemctl("stop", TIMER)  # It would overwrite the metrics of later steps.
    systemctl("daemon-reload")  # This stands in for the next boot.
    return {
        "timer": timer,
        "k3s": systemctl("show", "k3s-agent.service", "--property=Wants,After"),
    }


def main() -> None:
    # The private /tmp of a unit is then noexec too.
    subprocess.run(["mount", "-o", "remount,noexec", "/tmp"], check=True)  # noqa: S108 - the guest's
    answer = {
        "installation": install_as_documented(),
        "rebaseline": rebaseline(),
        "watch": watch(),
    }
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main()
