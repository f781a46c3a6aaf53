"""report-drift on a real Prometheus that knows 1,000 nodes, against the same nodes' snapshots."""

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
from memqos.memory_manager import Boot
from memqos.memory_manager.reboot.history import encode_boots
from tests.support.program import Answer, memqos
from tests.support.prometheus import fill, labelled, prometheus, record


pytestmark = pytest.mark.tools

NODES = Path(__file__).parents[2] / "data" / "kep-6232-nodes"
NOON, AT = 1767614400, "2026-01-05T12:00:00Z"
SCRAPES = (NOON - 60, NOON, NOON + 300)
COPIES = 100


def moved(kib: int) -> Callable[[Path], None]:
    """Let the kernel image have moved by so much from node 1 to node 0."""

    def change(root: Path) -> None:
        for node, recorded in ((0, 1055453184), (1, 1011990528)):
            now = recorded // 1024 + (kib if node else -kib)
            path = root / f"sys/devices/system/node/node{node}/meminfo"
            path.write_text(re.sub(r"MemTotal: +\d+", f"MemTotal: {now}", path.read_text()))

    return change


def no_addresses(root: Path) -> None:
    """Let the node be collected by somebody without the right to see the kernel image."""
    (root / "proc/iomem").write_text("00000000-00000000 : Kernel code\n")


def older_kubelet(root: Path) -> None:
    """Compare exactly, as every released kubelet does."""
    path = root / "var/lib/kubelet/config.yaml"
    text = re.sub(
        r"(?m)^(featureGates|memoryManagerPolicyOptions):\n(  .*\n)+", "", path.read_text()
    )
    path.write_text(text)


def recorded_boots(root: Path) -> None:
    """Keep a record of three boots, of which the last one moved 4096 bytes; drift by nothing."""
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
    """Leave policy and reservations to be assumed."""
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
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Save 1,000 nodes: a hundred of each kind."""
    folder = tmp_path_factory.mktemp("fleet") / "nodes"
    for kind, (source, change) in enumerate(KINDS):
        first = folder / f"n{kind}00"
        shutil.copytree(NODES / source, first)
        (first / "proc/sys/kernel").mkdir(parents=True)
        (first / "proc/sys/kernel/osrelease").write_text("6.12.117-cloud\n")
        change(first)
        for copy in range(1, COPIES):
            node = folder / f"n{kind}{copy:02}"
            if change is recorded_boots:  # which tell one node from another
                shutil.copytree(first, node)
                recorded_boots(node)
            else:
                node.symlink_to(first)
    return folder


def textfiles(folder: Path) -> Iterator[tuple[str, str]]:
    """Let each node write its metrics; copies write the same."""
    for kind in range(len(KINDS)):
        file = folder.with_name("memqos.prom")
        memqos("validate-checkpoint", "--root", folder / f"n{kind}00", "--textfile", file)
        for copy in range(COPIES):
            yield f"n{kind}{copy:02}", file.read_text()


def counters() -> Iterator[str]:
    """Let pods of one node be throttled, stale protection be found, and the OOM handler kill."""
    for time, count in zip(SCRAPES, (0, 60, 60), strict=True):
        told = f"""
memqos_pod_memory_events_total{{event="high"}} {count}
memqos_cgroup_findings{{code="stale-protection-effective",severity="warning"}} 3
memqos_oom_actions_total{{outcome="killed"}} {count // 60}
"""
        yield from labelled(told.strip(), {"instance": "n000", "job": "node"}, [time])


def silent_nodes(text: str) -> Iterator[str]:
    """Make nodes that have stopped reporting, by what is left of them."""
    before, now = [NOON - 7200], SCRAPES
    boot, file = "node_boot_time_seconds", 'node_textfile_mtime_seconds{file="/t/memqos.prom"}'

    def target(name: str) -> dict[str, str]:
        return {"instance": name, "job": "node", "cluster": "silent"}

    yield from labelled(text + "up 1\n", target("pod-is-down"), before)
    yield from labelled("up 0\n", target("pod-is-down"), now)
    told = f"{text}up 1\n{boot} {NOON - 600}\n{file} {NOON - 900}\n"
    yield from labelled(told, target("file-is-older-than-boot"), now)
    told = f"{text}up 1\n{boot} {NOON - 900}\n{file} {NOON - 600}\n"
    yield from labelled(told, target("well"), now)
    yield from labelled(text + "up 1\n", target("taken-away"), before)


@pytest.fixture(scope="module")
def url(folder: Path) -> Iterator[str]:
    """Run a Prometheus that has scraped them, in two clusters, and a few more in a third."""
    lines: list[str] = []
    for name, text in textfiles(folder):
        cluster = "odd" if int(name[1:]) % 2 else "even"
        labels = {"instance": name, "job": "node", "cluster": cluster}
        told = f"{text}up 1\nnode_boot_time_seconds {NOON - 86400}\n"
        told += f'node_textfile_mtime_seconds{{file="memqos.prom"}} {NOON - 60}\n'
        lines += labelled(told, labels, SCRAPES)
        if name == "n000":
            lines += silent_nodes(text)
    lines += counters()
    data = folder.with_name("data")
    fill(data, lines)
    with prometheus(data) as url:
        yield url


def ask(url: str, selector: str, *options: str) -> Answer:
    """Report on what a Prometheus knew at noon."""
    more = ["--selector", selector, *options]
    return memqos("report-drift", "--prometheus", url, "--at", AT, *more)


@pytest.mark.parametrize("what_if", [[], ["--drift-tolerance=auto"], ["--drift-tolerance=off"]])
def test_the_same_report(
    what_if: list[str], url: str, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Metrics and snapshots of 1,000 nodes give one report, but for the messages."""
    monkeypatch.chdir(folder)
    names = sorted(path.name for path in folder.iterdir())

    scraped = ask(url, 'cluster=~"odd|even"', "-o", "json", *what_if)
    saved = memqos("report-drift", *names, "-o", "json", *what_if)

    reports = [scraped.json, saved.json]
    for report in reports:
        del report["skippedChecks"]  # metrics carry neither these nor messages
        for node in (*report["nodes"], *report["attention"]):
            node["message"] = None
    assert scraped.code == saved.code == 1
    assert reports[0] == reports[1]
    assert (reports[0]["snapshots"], reports[0]["unreadable"]) == (1000, 0)


def test_figures(url: str) -> None:
    """The report counts what was put there, a hundred of each kind."""
    report = ask(url, 'cluster=~"odd|even"', "-o", "json").json

    assert report["verdicts"] == {"exact": 100, "tolerated": 300, "rejected": 400, "error": 100}
    assert report["unknown"]["kernel_image_not_collected"] == 100
    assert report["assumedConfiguration"] == 100
    assert report["reboots"] == {"recorded": 200, "largestMoveBytes": 4096}


def test_selector(url: str) -> None:
    """Labels choose the nodes."""
    assert ask(url, '{cluster="odd"}', "-o", "json").json["snapshots"] == 500


def test_nodes_that_have_stopped_reporting(url: str) -> None:
    """A node that is silent since its reboot is missed; one that is no target any more is not."""
    answer = ask(url, 'cluster="silent"', "-o", "json")

    found = {node["name"]: node["reason"] for node in answer.json["nodes"]}
    assert found == {
        "file-is-older-than-boot": "silent",
        "pod-is-down": "silent",
        "well": "drift_within_bound",
    }
    assert (answer.code, answer.json["unknown"]["silent"]) == (3, 2)
    assert "has stopped reporting (down since its reboot?)" in answer.err
    recent = ask(url, 'cluster="silent"', "--range", "1h", "-o", "json")
    assert recent.json["unknown"]["silent"] == 1


def test_names_that_do_not_tell_nodes_apart(url: str) -> None:
    """Nodes with one name are no node: the option that helps is said."""
    answer = ask(url, 'instance=~"n00[01]"', "--node-label", "job")
    both = ask(url, 'instance=~"n00[01]"', "--node-label", "cluster", "--node-label", "instance")

    assert (answer.code, answer.err.count("\n")) == (3, 1)
    assert "add a node label" in answer.err
    assert (both.code, "even/n000" in both.out) == (0, True)


@pytest.mark.parametrize(
    ("selector", "words"),
    [("cluster=", "bad_data: "), ('cluster="none"', "no matching node exports")],
)
def test_no_answer(selector: str, words: str, url: str) -> None:
    """What Prometheus refuses or does not have is said in one line."""
    answer = ask(url, selector)

    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)
    assert words in answer.err


# --- the rules and the dashboard -----------------------------------------------------------------

KUBERNETES = Path(__file__).parents[3] / "examples" / "kubernetes"
DASHBOARD = json.loads((KUBERNETES / "dashboard.json").read_text(encoding="utf-8"))


@pytest.fixture(scope="module")
def recorded(url: str, folder: Path) -> Iterator[Prometheus]:
    """Run another Prometheus on the same samples, and on what the rules for the fleet record."""
    data = folder.with_name("recorded")
    for block in folder.with_name("data").glob("*/meta.json"):
        shutil.copytree(block.parent, data / block.parent.name)
    record(url, KUBERNETES / "prometheus-fleet-rules.yaml", NOON, data)
    with prometheus(data) as other:
        yield Prometheus(url=other, time=NOON + 300)


@pytest.mark.parametrize("panel", DASHBOARD["panels"], ids=lambda panel: str(panel["title"]))
def test_each_panel_has_something_to_show(panel: Any, recorded: Prometheus) -> None:
    """Prometheus takes each query of the dashboard, and has an answer."""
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
def test_what_the_rules_record(expression: str, value: float, recorded: Prometheus) -> None:
    """The rules add up what the nodes told."""
    (sample,) = recorded.evaluate(expression)

    assert sample.value == pytest.approx(value)


def test_the_dashboard_is_what_its_script_makes() -> None:
    """Grafana's own library takes the panels, and the file is up to date."""
    pytest.importorskip("grafana_foundation_sdk", reason="no grafana-foundation-sdk here")
    done = subprocess.run(
        [sys.executable, KUBERNETES / "dashboard.py"],
        capture_output=True, text=True, check=True, timeout=60,
    )  # fmt: skip

    assert json.loads(done.stdout) == DASHBOARD
