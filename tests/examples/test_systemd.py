"""Test the units in examples/systemd."""

import shutil
from pathlib import Path

import pytest

from memqos.adapters.node.kubelet.service.discovery import DISTRIBUTION_UNITS
from tests.support.docs.examples import SYSTEMD, check_command, commands
from tests.support.tools.programs import run_tool, tool


WATCH = "memqos-watch-oom.service"
UNITS = (
    "memqos-rebaseline.service",
    "memqos-validate.service",
    "memqos-validate.timer",
    WATCH,
)
#: The units that access the checkpoint.
SERVICES = ["memqos-rebaseline.service", "memqos-validate.service"]
DROP_IN = SYSTEMD / "kubelet.service.d" / "10-memqos.conf"
KILL = SYSTEMD / f"{WATCH}.d" / "10-kill.conf"

# Settings that hide addresses in /proc/iomem, /proc/meminfo, or other processes.
HIDING_SETTINGS = {
    "PrivateUsers",
    "ProtectProc",
    "ProcSubset",
    "PrivatePIDs",
    "DynamicUser",
    "User",
}


def settings(path: Path) -> list[tuple[str, str]]:
    """Read the assignments of a unit, in order."""
    lines = path.read_text(encoding="utf-8").splitlines()
    assigned = [line.partition("=") for line in lines if line[:1].isalpha()]
    return [(name, value) for name, _, value in assigned]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Create an isolated root with the units and stubs of their programs."""
    tool("systemd-analyze")
    for name in ("usr/local/bin/memqos", "usr/local/bin/kubelet", "bin/kill"):
        program = tmp_path / name
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text("#!/bin/sh\n")
        program.chmod(0o755)
    units = tmp_path / "etc/systemd/system"
    units.mkdir(parents=True)
    for unit in UNITS:
        shutil.copy(SYSTEMD / unit, units / unit)
    (units / "kubelet.service").write_text("[Service]\nExecStart=/usr/local/bin/kubelet\n")
    for drop_in in (DROP_IN, KILL):
        shutil.copytree(drop_in.parent, units / drop_in.parent.name)
    targets = ("sysinit", "basic", "multi-user", "shutdown", "timers", "time-set", "time-sync")
    for name in targets:
        (units / f"{name}.target").write_text("[Unit]\nDefaultDependencies=no\n")
    for name in ("system.slice", "-.slice", "-.mount", "systemd-journald.socket"):
        (units / name).write_text("[Unit]\nDefaultDependencies=no\n")
    (units / "tmp.mount").write_text("[Mount]\nWhat=tmpfs\nWhere=/tmp\n")  # a unit
    return tmp_path


def verify(root: Path, *units: str) -> str:
    """Run `systemd-analyze verify`, and return its output and exit code."""
    process = run_tool("systemd-analyze", "verify", "--man=no", f"--root={root}", *units)
    return f"{process.stdout}{process.stderr}exit status {process.returncode}"


@pytest.mark.tools
@pytest.mark.parametrize("unit", [*UNITS, "kubelet.service"])
def test_systemd_accepts_the_unit(root: Path, unit: str) -> None:
    assert verify(root, unit) == "exit status 0"


@pytest.mark.tools
def test_systemd_accepts_the_watcher_without_its_drop_in(root: Path) -> None:
    shutil.rmtree(root / "etc/systemd/system" / KILL.parent.name)

    assert verify(root, WATCH) == "exit status 0"


@pytest.mark.tools
@pytest.mark.parametrize(
    ("drop_in", "unit"), [(DROP_IN, "kubelet.service"), (KILL, WATCH)], ids=["kubelet", "watch"]
)
def test_systemd_reports_an_error_in_a_drop_in(root: Path, drop_in: Path, unit: str) -> None:
    path = root / "etc/systemd/system" / drop_in.parent.name / drop_in.name
    path.write_text("[Service]\nExecStartPre=-/usr/local/bin/no-such-program\nNoSuchKey=1\n")

    assert "NoSuchKey" in verify(root, unit)


@pytest.mark.parametrize("path", [*(SYSTEMD / name for name in (*SERVICES, WATCH)), DROP_IN, KILL])
def test_units_run_only_valid_memqos_commands(path: Path) -> None:
    started = [value for key, value in settings(path) if key.startswith("ExecStart") and value]

    assert {value.lstrip("-").split()[0] for value in started} == {"/usr/local/bin/memqos"}
    for arguments in (words for value in started for words in commands(f"ExecStart={value}")):
        check_command(arguments)


def test_drop_in_cannot_prevent_kubelet_from_starting() -> None:
    assert [key for key, _ in settings(DROP_IN)] == ["ExecStartPre"]
    assert all(value.startswith("-") for _, value in settings(DROP_IN))


@pytest.mark.parametrize("path", [DROP_IN, SYSTEMD / "memqos-rebaseline.service"])
def test_boot_unit_publishes_from_the_write_and_keeps_the_tolerance(path: Path) -> None:
    (command,) = (value.split() for key, value in settings(path) if key.startswith("Exec"))

    assert command[1:-1] == ["rebaseline-checkpoint", "--write", "--textfile"]


@pytest.mark.parametrize("name", SERVICES)
def test_sandbox_is_strict_but_keeps_proc_visible(name: str) -> None:
    assigned = dict(settings(SYSTEMD / name))

    assert assigned["CapabilityBoundingSet"] == "CAP_SYS_ADMIN"
    assert assigned["ProtectSystem"] == "strict"
    assert {assigned[key] for key in ("NoNewPrivileges", "PrivateNetwork")} == {"yes"}
    assert HIDING_SETTINGS & set(assigned) == set()


def test_only_the_rebaseline_may_write_the_checkpoint() -> None:
    writable = {name: dict(settings(SYSTEMD / name))["ReadWritePaths"] for name in SERVICES}

    assert writable == {
        "memqos-rebaseline.service": (
            "/var/lib/kubelet -/var/lib/node_exporter/textfile_collector"
        ),
        "memqos-validate.service": "/var/lib/node_exporter/textfile_collector",
    }


def test_rebaseline_comes_before_each_start_of_kubelet() -> None:
    assignments = settings(SYSTEMD / "memqos-rebaseline.service")
    assigned = dict(assignments)
    before = {unit for name, units in assignments if name == "Before" for unit in units.split()}

    assert before == {f"{unit}.service" for unit in ("kubelet", *DISTRIBUTION_UNITS)}
    assert assigned["WantedBy"] == "kubelet.service"
    assert "RemainAfterExit" not in assigned


def test_watcher_cannot_kill_as_shipped() -> None:
    assigned = dict(settings(SYSTEMD / WATCH))

    assert "--kill" not in assigned["ExecStart"]
    assert (assigned["CapabilityBoundingSet"], assigned["ProtectControlGroups"]) == ("", "yes")


def test_kill_drop_in_adds_only_the_option_and_cgroup_access() -> None:
    command = dict(settings(SYSTEMD / WATCH))["ExecStart"]

    assert settings(KILL) == [
        ("ExecStart", ""),
        ("ExecStart", f"{command} --kill"),
        ("ProtectControlGroups", "no"),
    ]


def test_watcher_sandbox_is_strict_but_keeps_proc_visible() -> None:
    assigned = dict(settings(SYSTEMD / WATCH))

    assert (assigned["ProtectSystem"], assigned["NoNewPrivileges"]) == ("strict", "yes")
    assert (assigned["IPAddressDeny"], assigned["IPAddressAllow"]) == ("any", "localhost")
    assert assigned["RestrictAddressFamilies"] == "AF_UNIX AF_INET"
    assert "--listen 127.0.0.1:" in assigned["ExecStart"]
    calls = [value for key, value in settings(SYSTEMD / WATCH) if key == "SystemCallFilter"]
    assert calls == ["@system-service process_mrelease", "~@privileged @resources"]
    assert "ReadWritePaths" not in assigned
    assert (assigned["StateDirectory"], assigned["StateDirectoryMode"]) == ("memqos", "0700")
    assert "--actions /var/lib/memqos/" in assigned["ExecStart"]
    assert HIDING_SETTINGS & set(assigned) == set()


def test_watcher_is_protected_from_memory_pressure_and_always_restarts() -> None:
    assigned = dict(settings(SYSTEMD / WATCH))

    assert assigned["Slice"] == "-.slice"
    assert int(assigned["MemoryMin"].removesuffix("M")) >= 128
    assert (assigned["LimitMEMLOCK"], assigned["OOMScoreAdjust"]) == ("infinity", "-900")
    assert "--protect-self" in assigned["ExecStart"]
    assert (assigned["Restart"], assigned["StartLimitIntervalSec"]) == ("always", "0")


def test_watcher_uses_notify_watchdog_and_reload() -> None:
    assigned = dict(settings(SYSTEMD / WATCH))

    assert assigned["Type"] == "notify"
    assert int(assigned["WatchdogSec"]) >= 30
    assert assigned["ExecReload"] == "/bin/kill -HUP $MAINPID"


def test_watcher_unit_does_not_fix_the_cgroup_layout() -> None:
    assert "--layout" not in dict(settings(SYSTEMD / WATCH))["ExecStart"]
