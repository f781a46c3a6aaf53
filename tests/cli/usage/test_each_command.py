"""Run each command once on the examples, so that `make test` notices one that is broken."""

import shutil
import subprocess
from pathlib import Path

import pytest

from memqos import __version__
from memqos_cli.main import COMMANDS
from tests.support.commands.program import PROGRAM, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_qos.cgroups import make_cgroup_host
from tests.support.oom.commands import config_file
from tests.support.tools.network import needs_loopback, scrape


pytestmark = pytest.mark.usefixtures("workstation")

#: The arguments of each command that prints a report, and the status of that report.
REPORTS = {
    "audit-cgroups": ("--root worker-1/after.tar.gz", "FAIL"),
    "check-oom-config": ("recordings/patch.yaml", "OK"),
    "derive-tolerance": ("--root worker-1/rebooted", "OK"),
    "doctor": ("worker-1/after.tar.gz", "FAIL"),
    "download-charts": ("repository --chart-dir {scratch}/charts", "OK"),
    "explain-oom": ("dmesg.txt", "FAIL"),
    "list-killable": ("ci/pods.yaml", "OK"),
    "measure-events": ("--before worker-1/before.tar.gz --after worker-1/after.tar.gz", "FAIL"),
    "plan-cgroups": ("ci/pods.yaml --kubelet-config ci/kubelet.yaml --capacity 64Gi", "OK"),
    "replay-oom": ("recordings/storm.jsonl.gz -f recordings/pods.yaml", "OK"),
    "reserve-memory": ("--root worker-1/after.tar.gz", "OK"),
    "select-victim": ("--root worker-1/after.tar.gz", "OK"),
    "snapshot": ("{scratch}/node.tar --root worker-1/after.tar.gz", "OK"),
    "validate-checkpoint": ("--root worker-1/rebooted", "FAIL"),
}
#: The arguments of each command that only informs, and a part of its output.
TEXTS = {
    "completion": ("bash", "_MEMQOS_COMPLETE"),
    "explain": ("empty-pod-resources", "BestEffort"),
    "help": ("doctor", "Usage: memqos doctor"),
    "schema": ("CheckpointValidation", '"$schema"'),
    "version": ("", __version__),
}


def test_no_command_is_left_out() -> None:
    with_own_test = {"rebaseline-checkpoint", "serve-metrics", "watch-oom"}

    assert {*REPORTS, *TEXTS, *with_own_test} == set(COMMANDS)


@pytest.mark.parametrize("command", REPORTS)
def test_command_reports_on_an_example(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    line, status = REPORTS[command]
    arguments = [word.format(scratch=tmp_path) for word in line.split()]
    monkeypatch.chdir(EXAMPLES)

    result = memqos(command, *arguments, "-o", "json")

    assert (result.code, result.json["status"]) == ({"OK": 0, "FAIL": 1}[status], status)


@pytest.mark.parametrize("command", TEXTS)
def test_command_prints_its_text(command: str) -> None:
    line, text = TEXTS[command]

    result = memqos(command, *line.split())

    assert result.code == 0
    assert text in result.out


def test_rebaseline_checkpoint_writes_a_checkpoint_that_passes(tmp_path: Path) -> None:
    node = shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "node")
    checkpoint = node / "var/lib/kubelet/memory_manager_state"
    drifted = checkpoint.read_bytes()

    result = memqos("rebaseline-checkpoint", "--root", node, "--write")

    assert result.code == 0
    assert checkpoint.read_bytes() != drifted
    assert drifted in [backup.read_bytes() for backup in checkpoint.parent.glob("*_state?*")]
    assert memqos("validate-checkpoint", "--root", node).code == 0


@pytest.mark.parametrize(("trigger", "exit_code"), [("false", 0), ("true", 1)])
def test_watch_oom_evaluates_its_trigger(trigger: str, exit_code: int, tmp_path: Path) -> None:
    host = make_cgroup_host(tmp_path / "host")
    config = config_file(tmp_path, triggerExpression=trigger, sampleInterval="20ms")

    result = memqos("watch-oom", "--once", "--root", host, "--config", config)

    assert result.code == exit_code


@needs_loopback
def test_serve_metrics_answers_a_scrape(tmp_path: Path) -> None:
    host = make_cgroup_host(tmp_path / "host")
    command = [PROGRAM, "serve-metrics", f"--root={host}", "--listen=:0"]

    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        try:
            assert server.stderr
            metrics = scrape(server.stderr.readline().split()[-1])
        finally:
            server.terminate()

    assert 'memqos_collection_success{collector="checkpoint"} 1' in metrics
    assert server.returncode == 0
