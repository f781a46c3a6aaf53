"""Tests for ``memqos serve-metrics``."""

import gc
import subprocess
from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.audit import prepare_audit
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.process import SignalClock
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos_cli.collectors import MetricsCache, NodeCollectors
from memqos_cli.options.kubelet import CheckpointOptions
from tests.support.cluster.control_plane import wait_for
from tests.support.commands.program import PROGRAM, memqos
from tests.support.memory_qos.cgroups import make_cgroup_host, write_tree
from tests.support.tools.network import needs_loopback, scrape


@needs_loopback
def test_failed_collector_drops_its_metrics_until_it_recovers(tmp_path: Path) -> None:
    host = make_cgroup_host(tmp_path / "host")
    checkpoint = memqos("validate-checkpoint", "--root", host, "-o", "prometheus").out
    audit = memqos("audit-cgroups", "--root", host, "-o", "prometheus").out
    options = [f"--root={host}", "--listen=:0", "--interval=100ms"]

    with subprocess.Popen([PROGRAM, "serve-metrics", *options], stderr=subprocess.PIPE) as server:
        try:
            assert server.stderr
            address = server.stderr.readline().decode().split()[-1]
            assert scrape(address).startswith(checkpoint + audit)

            (host / "sys/devices").rename(host / "moved")
            wait_for("a failure", lambda: 'success{collector="checkpoint"} 0' in scrape(address))
            assert scrape(address).startswith(audit)

            (host / "moved").rename(host / "sys/devices")
            wait_for("the recovery", lambda: scrape(address).startswith(checkpoint + audit))
            assert 'failures_total{collector="checkpoint"} 0' not in scrape(address)
        finally:
            server.terminate()

    assert server.returncode == 0


@pytest.mark.parametrize(("age_ns", "is_served"), [(100, True), (101, False)])
def test_metrics_expire_when_the_next_collection_hangs(age_ns: int, is_served: bool) -> None:
    clock = iter([0, age_ns])
    cache = MetricsCache({"audit": lambda: "example 1\n"}, lambda: next(clock), max_age_ns=100)
    cache.collect()

    metrics = cache.render()

    assert ("example 1" in metrics) == is_served
    assert f'memqos_collection_success{{collector="audit"}} {is_served:d}' in metrics


@needs_loopback
def test_garbage_is_freed_after_each_collection(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    uncollected = []

    def create_garbage(_cache: MetricsCache) -> None:
        cycle: list[object] = []
        cycle.append(cycle)

    def wait(*_args: object) -> None:
        uncollected.append(gc.collect())
        if len(uncollected) == 2:
            raise InputError("the test is over")

    monkeypatch.setattr(MetricsCache, "collect", create_garbage)
    monkeypatch.setattr(SignalClock, "wait", wait)
    memqos("serve-metrics", "--root", make_cgroup_host(tmp_path / "host"), "--listen=:0")

    assert uncollected[1] == 0


def test_assumed_kubelet_version_is_published_as_unknown(tmp_path: Path) -> None:
    host = make_cgroup_host(tmp_path / "host")
    (host / "memqos/kubelet-release").unlink(missing_ok=True)

    assert 'kubelet="unknown"' in memqos("validate-checkpoint", "--root", host, "-oprometheus").out


def test_standard_input_is_rejected() -> None:
    assert memqos("serve-metrics", "--iomem", "-").code == 2


def test_audit_that_checked_nothing_publishes_no_metrics(tmp_path: Path) -> None:
    files = {"memory.current": "4096", "cgroup.controllers": "memory"}
    write_tree(tmp_path, {"/sys/fs/cgroup": files})  # as seen from inside a container
    textfile = tmp_path / "audit.prom"

    assert memqos("audit-cgroups", "--root", tmp_path, "--textfile", textfile).code == 3
    assert textfile.read_text() == ""
    with pytest.raises(InputError, match="no cgroups to audit"):
        NodeCollectors(CheckpointOptions(host=Host(tmp_path), flags={})).audit()


def test_audit_for_metrics_overrides_gates_and_ignores_a_damaged_checkpoint(
    tmp_path: Path,
) -> None:
    host = make_cgroup_host(tmp_path / "host")
    (host / "var/lib/kubelet/memory_manager_state").write_text("{")
    gates = {"MemoryQoS": True, "NodeSwap": True}
    config = KubeletConfig(memory_manager_policy="Static", feature_gates=gates)

    auditor = prepare_audit(
        Host(host), KubeletReader(None), config=config, feature_gates={"MemoryQoS": False}
    )

    assert auditor.inputs.config
    assert auditor.inputs.config.feature_gates == {"MemoryQoS": False, "NodeSwap": True}
    assert not auditor.audit().report.is_conclusive
    assert auditor.audit_for_metrics().report.is_conclusive
