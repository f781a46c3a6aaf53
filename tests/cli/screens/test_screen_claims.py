"""Tests that the Memory QoS and OOM screens claim only what holds for their input."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from memqos.adapters import read_validation_input
from memqos.errors import HostIOError
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.oom.commands import config_file, unwrap


PODS = EXAMPLES / "ci/pods.yaml"
RECORDING = EXAMPLES / "recordings/throttled.jsonl.gz"


def manifest(kind: str, spec: object, api_version: str = "v1") -> bytes:
    body = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "a"}, "spec": spec}
    return f"---\n{json.dumps(body)}\n".encode()


def test_rollback_footer_counts_the_warning_that_the_screen_shows() -> None:
    result = memqos("audit-cgroups", EXAMPLES / "worker-1/rolled-back.tar.gz", "--rollback")

    assert result.out.count("warning[") == 1
    assert "Found 10 errors and 1 warning" in result.out


def test_plan_does_not_name_the_reservation_policy_before_kubelet_has_it() -> None:
    versions = ("--kubelet-version", "1.34", "--diff-version", "1.35")
    config = EXAMPLES / "worker-1/kubelet.yaml"

    result = memqos("plan-cgroups", PODS, "--kubelet-config", config, *versions, "-v")

    assert "[protection-node-wide]" in result.out
    assert "memoryReservationPolicy" not in result.out


def test_limit_range_rejects_the_pods_and_not_their_controller() -> None:
    limits = manifest("LimitRange", {"limits": [{"type": "Container", "max": {"memory": "1Gi"}}]})
    container = {"name": "app", "resources": {"limits": {"memory": "2Gi"}}}
    job = manifest("Job", {"template": {"spec": {"containers": [container]}}}, "batch/v1")

    result = memqos("plan-cgroups", "-", stdin=limits + job)

    assert result.out.startswith("FAIL: Job default/a would have its pods rejected.")


def test_pod_level_limit_is_not_attributed_to_a_container() -> None:
    size = {"cpu": "1", "memory": "2Gi"}
    containers = [{"name": name, "resources": {"requests": {"memory": "1Gi"}}} for name in "ab"]
    spec = {"resources": {"requests": size, "limits": size}, "containers": containers}
    policy = ("--memory-reservation-policy", "TieredReservation")

    result = memqos("plan-cgroups", "-", *policy, stdin=manifest("Pod", spec))

    assert "whole pod-level memory limit" in unwrap(result.out)


def test_replay_headline_reports_no_kill_that_available_memory_prevents() -> None:
    replay = ("replay-oom", RECORDING, "--trigger", "time_since_trigger > duration('1h')")

    guarded = memqos(*replay, "--unless-available", "1Ki")

    assert "and kill" in memqos(*replay).out.splitlines()[0]
    assert "(not killed)" in guarded.out
    assert "kill" not in guarded.out.splitlines()[0]


def test_pod_whose_ranking_fails_is_not_called_killable(tmp_path: Path) -> None:
    config = config_file(tmp_path, cgroupRankingExpression="double(memory_max.value()) * 0.0")

    result = memqos("list-killable", PODS, "--config", config, "--fail-on", "warning")

    assert "might be OOM-killed" in result.out.splitlines()[0]


def test_different_mistakes_in_a_values_file_are_not_the_same_problem(tmp_path: Path) -> None:
    (tmp_path / "values.yaml").write_text(
        "api:\n  resources: {limits: {memory: 5GB}}\n"
        "db:\n  resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}\n"
    )

    result = memqos("plan-cgroups", tmp_path)

    assert result.out.count("error[invalid-workload]") == 2
    assert "same problem" not in result.out


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize("command", ["doctor", "validate-checkpoint"])
def test_workstation_is_told_once_that_no_kubelet_has_run(command: str) -> None:
    result = memqos(command)

    text = unwrap(result.out + result.err)
    assert (result.code, text.count("kubelet has run")) == (3, 1)
    assert "no such directory" not in text


@pytest.mark.usefixtures("workstation")
def test_library_raises_host_io_error_on_a_workstation() -> None:
    with pytest.raises(HostIOError) as caught:
        read_validation_input()

    assert (caught.value.path, caught.value.errno) == ("/var/lib/kubelet", None)


@pytest.mark.parametrize("output", ["text", "json"])
@pytest.mark.parametrize(("code", "expected"), [(0, ["install", "systemctl"]), (3, [])])
def test_boot_service_is_installed_only_if_its_unit_was_printed(
    output: str, code: int, expected: list[str], tmp_path: Path
) -> None:
    text = memqos(
        "validate-checkpoint", "--root", EXAMPLES / "worker-1/rebooted", "-o", output
    ).out
    script = re.findall(r"(?s)on the node, run:\s+\S+(.*?--no-reload [\w.-]+)", text)[0]
    stubs = (
        f"memqos() {{ return {code}; }}\n"
        "install() { echo install; }\n"
        "systemctl() { echo systemctl; }\n"
    )

    result = subprocess.run(
        ["/bin/sh", "-c", f"{stubs}memqos{script}"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert (result.returncode, result.stdout.split()) == (code, expected)


def test_drain_for_hugepages_warns_about_emptydir_data() -> None:
    log = Path(__file__).parents[2] / "data/oom-logs/hugepages.log"

    assert unwrap(memqos("explain-oom", "-v", log).out).count("emptyDir data") == 1
