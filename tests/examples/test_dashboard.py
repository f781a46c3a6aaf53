"""Run the recording rules and the dashboard against a real Prometheus with 1,000 nodes."""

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

from tests.support.commands.program import memqos
from tests.support.tools.prometheus import add_labels, fill, prometheus, query, record


pytestmark = pytest.mark.tools

NODES = Path(__file__).parents[1] / "data" / "kep-6232-nodes"
KUBERNETES = Path(__file__).parents[2] / "examples" / "kubernetes"
DASHBOARD = json.loads((KUBERNETES / "dashboard.json").read_text(encoding="utf-8"))
NOON = 1767614400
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


def no_config(root: Path) -> None:
    """Remove the kubelet configuration."""
    (root / "var/lib/kubelet/config.yaml").unlink()


KINDS: tuple[tuple[str, Callable[[Path], object]], ...] = (
    ("drifted", lambda _root: None),
    ("drifted", moved(0)),
    ("drifted", moved(4)),
    ("drifted", moved(48524)),
    ("drifted", moved(131072)),
    ("drifted", no_addresses),
    ("drifted", older_kubelet),
    ("drifted", no_config),
    ("lost-dimm", lambda _root: None),
    ("corrupt", lambda _root: None),
)


def textfiles(directory: Path) -> Iterator[tuple[str, str]]:
    """Yield the name and metrics of 1,000 nodes: a hundred of each kind."""
    for kind, (source, change) in enumerate(KINDS):
        root = shutil.copytree(NODES / source, directory / str(kind))
        (root / "proc/sys/kernel").mkdir(parents=True)
        (root / "proc/sys/kernel/osrelease").write_text("6.12.117-cloud\n")
        change(root)
        file = directory / "memqos.prom"
        memqos("validate-checkpoint", "--root", root, "--textfile", file)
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
        return {"instance": name, "job": "node"}

    yield from add_labels(text + "up 1\n", target("pod-is-down"), before)
    yield from add_labels("up 0\n", target("pod-is-down"), now)
    exposition = f"{text}up 1\n{boot} {NOON - 600}\n{file} {NOON - 900}\n"
    yield from add_labels(exposition, target("file-is-older-than-boot"), now)
    exposition = f"{text}up 1\n{boot} {NOON - 900}\n{file} {NOON - 600}\n"
    yield from add_labels(exposition, target("well"), now)
    yield from add_labels(text + "up 1\n", target("taken-away"), before)


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start a Prometheus that has the nodes' samples and the output of the recording rules."""
    directory = tmp_path_factory.mktemp("fleet")
    lines: list[str] = []
    for name, text in textfiles(directory):
        labels = {"instance": name, "job": "node"}
        exposition = f"{text}up 1\nnode_boot_time_seconds {NOON - 86400}\n"
        exposition += f'node_textfile_mtime_seconds{{file="memqos.prom"}} {NOON - 60}\n'
        lines += add_labels(exposition, labels, SCRAPES)
        if name == "n000":
            lines += silent_nodes(text)
    lines += counters()
    scraped, recorded = directory / "scraped", directory / "recorded"
    fill(scraped, lines)
    shutil.copytree(scraped, recorded)
    with prometheus(scraped) as first:
        record(first, KUBERNETES / "prometheus-fleet-rules.yaml", NOON, recorded)
    with prometheus(recorded) as second:
        yield second


@pytest.mark.parametrize("panel", DASHBOARD["panels"], ids=lambda panel: str(panel["title"]))
def test_each_dashboard_query_returns_data(panel: Any, url: str) -> None:
    for target in panel["targets"]:
        assert query(url, target["expr"], NOON + 300) != []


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
    expression: str, value: float, url: str
) -> None:
    assert query(url, expression, NOON + 300) == [pytest.approx(value)]


def test_dashboard_matches_its_generator() -> None:
    pytest.importorskip("grafana_foundation_sdk", reason="no grafana-foundation-sdk here")
    process = subprocess.run(
        [sys.executable, KUBERNETES / "dashboard.py"],
        capture_output=True, text=True, check=True, timeout=60,
    )  # fmt: skip

    assert json.loads(process.stdout) == DASHBOARD
