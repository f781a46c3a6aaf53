"""Run report-drift, the rules and the dashboard against a real Prometheus with 1,000 nodes."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fleet.prometheus import Prometheus
from memqos.memory_manager.reboot.history import Boot, encode_boots
from tests.support.program import CommandResult, memqos
from tests.support.prometheus import add_labels, fill, prometheus, record


pytestmark = pytest.mark.tools

NODES = Path(__file__).parents[2] / "data" / "kep-6232-nodes"
NOON, AT = 1767614400, "2026-01-05T12:00:00Z"
SCRAPES = (NOON - 60, NOON, NOON + 300)
COPIES = 100


def moved(kib: int) -> Callable[[Path], None]:
    """Return a function that simulates a kernel image of `kib` moving from NUMA node 1 to 0."""

    def change(root: Path) -> None:
        for node, recorded in ((0, 1055453184), (1, 1011990528)):
            now = recorded // 1024 + (kib if node else -kib)
            path = root / f"sys/devices/system/node/node{node}/meminfo"
            path.write_text(re.sub(r"MemTotal: +\d+", f"MemTotal: {now}", path.read_text()))

    return change


def no_addresses(root: Path) -> None:
    """Hide the kernel addresses, as /proc/iomem does for unprivileged users."""
    (root / "proc/iomem").write_text("00000000-00000000 : Kernel code\n")


def older_kubelet(root: Path) -> None:
    """Remove the drift tolerance, which no released kubelet supports."""
    path = root / "var/lib/kubelet/config.yaml"
    text = re.sub(
        r"(?m)^(featureGates|memoryManagerPolicyOptions):\n(  .*\n)+", "", path.read_text()
    )
    path.write_text(text)


def recorded_boots(root: Path) -> None:
    """Remove the drift, and record three boots. The last one moved 4096 bytes."""
    moved(0)(root)
    (root / "var/lib/memqos").mkdir(parents=True, exist_ok=True)
    boots = [
        Boot(
            boot_id=f"{root.name}-{number}", booted=None, kernel="6.12", image_bytes=None,
            image_parts_bytes=None, image_node=None, image_moves=True, memory_bytes={0: size},
        )
        for number, size in enumerate((1 << 30, 1 << 30, (1 << 30) - 4096))
    ]  # fmt: skip
    (root / "var/lib/memqos/boots.jsonl").write_text(encode_boots(boots))


def no_config(root: Path) -> None:
    """Remove the kubelet configuration."""
    (root / "var/lib/kubelet/config.yaml").unlink()


KINDS: tuple[tuple[str, Callable[[Path], object]], ...] = (
    ("drifted", lambda _root: None),
    ("drifted", recorded_boots),
    ("drifted", moved(4)),
    ("drifted", moved(48524)),
    ("drifted", moved(131072)),
    ("drifted", no_addresses),
    ("drifted", older_kubelet),
    ("drifted", no_config),
    ("lost-dimm", lambda _root: None),
    ("corrupt", lambda _root: None),
)


@pytest.fixture(scope="module")
def fleet_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Save 1,000 nodes: a hundred of each kind."""
    fleet_dir = tmp_path_factory.mktemp("fleet") / "nodes"
    for kind, (source, change) in enumerate(KINDS):
        first = fleet_dir / f"n{kind}00"
        shutil.copytree(NODES / source, first)
        (first / "proc/sys/kernel").mkdir(parents=True)
        (first / "proc/sys/kernel/osrelease").write_text("6.12.117-cloud\n")
        change(first)
        for copy in range(1, COPIES):
            node = fleet_dir / f"n{kind}{copy:02}"
            if change is recorded_boots:  # boot records identify the node
                shutil.copytree(first, node)
                recorded_boots(node)
            else:
                node.symlink_to(first)
    return fleet_dir


def textfiles(fleet_dir: Path) -> Iterator[tuple[str, str]]:
    """Yield the name and metrics of each node."""
    for kind in range(len(KINDS)):
        file = fleet_dir.with_name("memqos.prom")
        memqos("validate-checkpoint", "--root", fleet_dir / f"n{kind}00", "--textfile", file)
        for copy in range(COPIES):
            yield f"n{kind}{copy:02}", file.read_text()


def counters() -> Iterator[str]:
    """Yield samples for throttling, stale protection and OOM kills on one node."""
    for time, count in zip(SCRAPES, (0, 60, 60), strict=True):
        exposition = f"""
memqos_pod_memory_events_total{{event="high"}} {count}
memqos_cgroup_findings{{code="stale-protection-effective",severity="warning"}} 3
memqos_oom_actions_total{{outcome="killed"}} {count // 60}
"""
        yield from add_labels(exposition.strip(), {"instance": "n000", "job": "node"}, [time])


def silent_nodes(text: str) -> Iterator[str]:
    """Yield samples for nodes that have stopped reporting."""
    before, now = [NOON - 7200], SCRAPES
    boot, file = "node_boot_time_seconds", 'node_textfile_mtime_seconds{file="/t/memqos.prom"}'

    def target(name: str) -> dict[str, str]:
        return {"instance": name, "job": "node", "cluster": "silent"}

    yield from add_labels(text + "up 1\n", target("pod-is-down"), before)
    yield from add_labels("up 0\n", target("pod-is-down"), now)
    exposition = f"{text}up 1\n{boot} {NOON - 600}\n{file} {NOON - 900}\n"
    yield from add_labels(exposition, target("file-is-older-than-boot"), now)
    exposition = f"{text}up 1\n{boot} {NOON - 900}\n{file} {NOON - 600}\n"
    yield from add_labels(exposition, target("well"), now)
    yield from add_labels(text + "up 1\n", target("taken-away"), before)


@pytest.fixture(scope="module")
def url(fleet_dir: Path) -> Iterator[str]:
    """Start a Prometheus that has the fleet's samples, and yield its URL."""
    lines: list[str] = []
    for name, text in textfiles(fleet_dir):
        cluster = "odd" if int(name[1:]) % 2 else "even"
        labels = {"instance": name, "job": "node", "cluster": cluster}
        exposition = f"{text}up 1\nnode_boot_time_seconds {NOON - 86400}\n"
        exposition += f'node_textfile_mtime_seconds{{file="memqos.prom"}} {NOON - 60}\n'
        lines += add_labels(exposition, labels, SCRAPES)
        if name == "n000":
            lines += silent_nodes(text)
    lines += counters()
    data = fleet_dir.with_name("data")
    fill(data, lines)
    with prometheus(data) as url:
        yield url


def run_report(url: str, selector: str, *options: str) -> CommandResult:
    """Run report-drift against the Prometheus data as of noon."""
    extra = ["--selector", selector, *options]
    return memqos("report-drift", "--prometheus", url, "--at", AT, *extra)


@pytest.mark.parametrize("what_if", [[], ["--drift-tolerance=auto"], ["--drift-tolerance=off"]])
def test_metrics_and_snapshots_give_the_same_report(
    what_if: list[str], url: str, fleet_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(fleet_dir)
    names = sorted(path.name for path in fleet_dir.iterdir())

    scraped = run_report(url, 'cluster=~"odd|even"', "-o", "json", *what_if)
    saved = memqos("report-drift", *names, "-o", "json", *what_if)

    reports = [scraped.json, saved.json]
    for report in reports:
        del report["skippedChecks"], report["notes"]  # metrics carry neither these nor messages
        for node in (*report["nodes"], *report["attention"]):
            node["message"] = None
    assert scraped.code == saved.code == 1
    assert reports[0] == reports[1]
    assert (reports[0]["snapshots"], reports[0]["unreadable"]) == (1000, 0)


def test_report_counts_each_kind_of_node(url: str) -> None:
    report = run_report(url, 'cluster=~"odd|even"', "-o", "json").json

    assert report["verdicts"] == {"exact": 100, "tolerated": 300, "rejected": 400, "error": 100}
    assert report["unknown"]["kernel-image-not-collected"] == 100
    assert report["assumedConfiguration"] == 100
    assert report["reboots"] == {"recorded": 200, "largestMoveBytes": 4096}


def test_selector_filters_nodes_by_label(url: str) -> None:
    assert run_report(url, '{cluster="odd"}', "-o", "json").json["snapshots"] == 500


def test_silent_nodes_are_reported_unless_their_target_was_removed(url: str) -> None:
    result = run_report(url, 'cluster="silent"', "-o", "json")

    reasons = {node["name"]: node["reason"] for node in result.json["nodes"]}
    assert reasons == {
        "file-is-older-than-boot": "silent",
        "pod-is-down": "silent",
        "well": "drift-within-bound",
    }
    assert (result.code, result.json["unknown"]["silent"]) == (3, 2)
    assert "has stopped reporting and may be down" in result.err
    recent = run_report(url, 'cluster="silent"', "--range", "1h", "-o", "json")
    assert recent.json["unknown"]["silent"] == 1


def test_ambiguous_node_label_is_an_error(url: str) -> None:
    result = run_report(url, 'instance=~"n00[01]"', "--node-label", "job")
    both = run_report(
        url, 'instance=~"n00[01]"', "--node-label", "cluster", "--node-label", "instance"
    )

    assert result.code == 3
    assert "--node-label" in result.out
    assert (both.code, "even/n000" in both.out) == (0, True)


@pytest.mark.parametrize(
    ("selector", "message"),
    [("cluster=", "bad_data: "), ('cluster="none"', "no matching node exports")],
)
def test_invalid_or_empty_query_prints_one_error_line(
    selector: str, message: str, url: str
) -> None:
    result = run_report(url, selector)

    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert message in result.err


KUBERNETES = Path(__file__).parents[3] / "examples" / "kubernetes"
DASHBOARD = json.loads((KUBERNETES / "dashboard.json").read_text(encoding="utf-8"))


@pytest.fixture(scope="module")
def recorded(url: str, fleet_dir: Path) -> Iterator[Prometheus]:
    """Start a second Prometheus that also has the output of the recording rules."""
    data = fleet_dir.with_name("recorded")
    for block in fleet_dir.with_name("data").glob("*/meta.json"):
        shutil.copytree(block.parent, data / block.parent.name)
    record(url, KUBERNETES / "prometheus-fleet-rules.yaml", NOON, data)
    with prometheus(data) as other:
        yield Prometheus(url=other, time=NOON + 300)


@pytest.mark.parametrize("panel", DASHBOARD["panels"], ids=lambda panel: str(panel["title"]))
def test_each_dashboard_query_returns_data(panel: Any, recorded: Prometheus) -> None:
    for target in panel["targets"]:
        assert recorded.evaluate(target["expr"]) != []


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ('sum(fleet:memqos_nodes:count{drift_tolerance="configured",verdict="rejected"})', 400),
        ('sum(fleet:memqos_nodes:count{drift_tolerance="auto",verdict="rejected"})', 200),
        ("fleet:memqos_silent_nodes:count", 2),
        # 547006464 bytes of a lost module, against 46137344 of the kernel image and the grace
        ('fleet:memqos_memory_drift_bytes:quantile{quantile="1"}', 547006464),
        ("kernel:memqos_memory_drift_bound:max_ratio", 547006464 / 113246208),
        ("sum(fleet:memqos_cgroup_findings:sum)", 3),
    ],
)
def test_recording_rules_aggregate_the_node_metrics(
    expression: str, value: float, recorded: Prometheus
) -> None:
    (sample,) = recorded.evaluate(expression)

    assert sample.value == pytest.approx(value)


def test_dashboard_matches_its_generator() -> None:
    pytest.importorskip("grafana_foundation_sdk", reason="no grafana-foundation-sdk here")
    process = subprocess.run(
        [sys.executable, KUBERNETES / "dashboard.py"],
        capture_output=True, text=True, check=True, timeout=60,
    )  # fmt: skip

    assert json.loads(process.stdout) == DASHBOARD
