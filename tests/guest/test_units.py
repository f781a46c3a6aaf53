"""Test the shipped units under a real systemd."""

import json
import re
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.docs.snippets import snippet
from tests.support.guest.machine import Guest
from tests.support.guest.watchers import run_watchers


pytestmark = pytest.mark.root

UNITS = Path(__file__).parents[2] / "examples" / "systemd"
NAME = "memqos-watch-oom.service"
DRIFT = 20 << 20
DRIFT_METRIC = r'^memqos_numa_node_memory_drift_bytes\{numa_node="0"\} (\S+)$'
POD = (
    "/sys/fs/cgroup/kubepods.slice/kubepods-besteffort.slice"
    "/kubepods-besteffort-pod2d0f4f3f_9d1c.slice"
)


@pytest.fixture(scope="module")
def results(guest: Guest) -> dict[str, Any]:
    """Boot systemd once."""
    # Emulation needs longer timeouts.
    texts = {
        f"examples/systemd/{path.relative_to(UNITS)}": path.read_text().replace(
            "TimeoutStartSec=90\n", "TimeoutStartSec=600\n"
        )
        for path in UNITS.rglob("*")
        if path.is_file()
    }
    # The guest has no sudo, and /data would be on its read-only disk.
    install_units = snippet("docs/deployment.md", "examples/systemd/*")
    enable_timer = snippet("docs/deployment.md", "enable --now")
    texts["install.sh"] = (install_units + enable_timer).replace("sudo ", "")
    texts["k3s.sh"] = snippet("docs/deployment.md", "add-wants").replace("sudo ", "")
    texts["root-dir.conf"] = snippet("docs/deployment.md", "[Unit]").replace("/data/", "/scratch/")
    files = {name: text.encode() for name, text in texts.items()}
    result = run_watchers(guest, "units.py", files=files, systemd=True, timeout=1200)
    sys.stdout.write(f"\nguest: {result['transcript']}")
    return result


@pytest.fixture(scope="module")
def watch(results: dict[str, Any]) -> dict[str, Any]:
    """Return the results for the watch-oom unit."""
    result: dict[str, Any] = results["watch"]
    return result


def test_documented_installation_starts_the_timer(results: dict[str, Any]) -> None:
    assert results["installation"]["timer"]["ActiveState"] == "active"


def test_k3s_wants_the_rebaseline_unit_and_starts_after_it(results: dict[str, Any]) -> None:
    wants, after = results["installation"]["k3s"].splitlines()
    assert "memqos-rebaseline.service" in wants
    assert "memqos-rebaseline.service" in after


@pytest.mark.parametrize("method", ["unit", "gke", "root-dir", "drop-in"])
def test_checkpoint_is_rebaselined_before_kubelet_starts(
    results: dict[str, Any], method: str
) -> None:
    result = results["rebaseline"][method]
    assert result["start"] == ""
    assert result["kubelet"]["ActiveState"] == "active"
    before, after = (
        json.loads(result[name])["machineState"]["0"]["memoryMap"]["memory"]
        for name in ("before", "after")
    )
    assert after["total"] == result["mem_total"]
    assert after["total"] - before["total"] == DRIFT
    assert after["reserved"] == before["reserved"] == 256 << 20
    (drift,) = re.findall(DRIFT_METRIC, result["textfile"], re.MULTILINE)
    assert float(drift) == DRIFT
    assert "\nmemqos_kubelet_starts 1" in result["textfile"]


@pytest.mark.parametrize("method", ["unit", "gke"])
def test_sandboxed_rebaseline_unit_succeeds(results: dict[str, Any], method: str) -> None:
    result = results["rebaseline"][method]["state"]
    assert (result["Result"], result["ExecMainStatus"]) == ("success", "0")


@pytest.mark.parametrize("method", ["unit", "gke"])
def test_validation_unit_finds_no_drift_after_rebaseline(
    results: dict[str, Any], method: str
) -> None:
    result = results["rebaseline"][method]
    assert result["validate"] == ""
    (drift,) = re.findall(DRIFT_METRIC, result["validated"], re.MULTILINE)
    assert float(drift) == 0


def test_units_see_nothing_in_home_without_the_files_of_gke(results: dict[str, Any]) -> None:
    assert results["rebaseline"]["unit"]["home"] == ["", ""]


def test_units_see_only_two_read_only_files_in_home_on_gke(results: dict[str, Any]) -> None:
    listing = "/home/kubernetes/bin/kubelet rx\n/home/kubernetes/kubelet-config.yaml r\n"
    assert results["rebaseline"]["gke"]["home"] == [listing, listing]


def test_watcher_notifies_systemd_and_serves_metrics(watch: dict[str, Any]) -> None:
    assert watch["start"] == ""
    result = watch["started"]
    assert (result["ActiveState"], result["SubState"]) == ("active", "running")
    assert result["NRestarts"] == "0"
    assert "memqos_oom_cycles_total" in watch["metrics"]


def test_watcher_has_protected_memory_and_no_capabilities(watch: dict[str, Any]) -> None:
    result = watch["process"]
    assert result["cgroup"] == f"0::/{NAME}\n"
    assert result["score"] == -900
    assert result["locked_kib"] > 0
    assert watch["memory_min"] == 128 << 20
    assert int(result["capabilities"], 16) == 0
    assert result["seccomp"] == 2


def test_watcher_defaults_to_dry_run(watch: dict[str, Any]) -> None:
    assert watch["acted"]
    action = watch["dry"][0]
    assert (action["outcome"], action["path"]) == ("dry-run", POD)
    assert watch["after_dry"]


def test_watcher_rereads_config_on_reload(watch: dict[str, Any]) -> None:
    assert watch["reload"] == ""
    assert "memqos: reloaded the configuration\n" in watch["reloaded"]


def test_watcher_kills_with_drop_in(watch: dict[str, Any]) -> None:
    assert watch["restart"] == ""
    assert watch["killed"]
    action = watch["kill"][-1]
    assert (action["outcome"], action["error"], action["path"]) == ("killed", None, POD)
    assert len(action["processes"]) == 1
    assert "memtool" in action["processes"][0]  # its arguments may be gone with it
    assert not watch["after_kill"]
    assert int(watch["kill_process"]["capabilities"], 16) == 0


def test_watcher_without_capabilities_kills_a_pod_with_a_private_cgroup(
    watch: dict[str, Any],
) -> None:
    assert int(watch["kill_process"]["capabilities"], 16) == 0
    (action,) = watch["private"]["actions"]
    assert (action["outcome"], action["error"]) == ("killed", None)
    assert action["processes"] == []  # the watcher could not list them
    assert not watch["private"]["populated"]


def test_watchdog_restarts_only_a_hung_watcher(watch: dict[str, Any]) -> None:
    assert watch["worked"]["NRestarts"] == "0"
    assert watch["noticed"]
    assert watch["again"]["ActiveState"] == "active"


def test_watcher_stops_cleanly(watch: dict[str, Any]) -> None:
    assert watch["stop"] == ""
    assert watch["stop_seconds"] < 10
    result = watch["stopped"]
    assert (result["ActiveState"], result["Result"]) == ("inactive", "success")
    assert result["ExecMainStatus"] == "0"


def test_watcher_logs_no_unexpected_message(watch: dict[str, Any]) -> None:
    expected_message = re.compile(
        r"memqos: (serving metrics on 127\.0\.0\.1:9810"
        r"|cgroup layout changed from cgroupfs to systemd"
        r"|reloaded the configuration"
        r"|found no pods, .*|found no .*, so the .* class .*"  # before there are any
        r"|a cycle took longer than the sample interval and missed [0-9]+ samples?)"
    )
    assert [
        line for line in watch["log"].splitlines() if not expected_message.fullmatch(line)
    ] == []
