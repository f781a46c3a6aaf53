"""memqos reads the files that start kubelet as systemd and kubelet do, by every route."""

import re
from pathlib import Path

import pytest

from tests.support.program import memqos
from tests.support.unit_nodes import (
    CONFIG,
    CONFIG_DROP_IN,
    ENVIRONMENT,
    NODES,
    WITH_DROP_INS,
    gates,
    starts,
    write_unit_node,
)


STARTS = {"OK": True, "FAIL": False, "UNKNOWN": None}


def outcome(root: Path) -> tuple[str, tuple[str, ...], bool | None]:
    report = memqos("validate-checkpoint", "--root", root, "-ojson").json
    codes = tuple(dict.fromkeys(item["code"] for item in report["findings"]))
    return report["status"], codes, report["kubeletStarts"]


@pytest.mark.sweep(keep=8)
@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
@pytest.mark.parametrize("name", NODES)
def test_node_its_snapshot_and_its_metrics_have_the_real_outcome(
    tmp_path: Path, name: str, is_running: bool
) -> None:
    node = NODES[name]
    root = write_unit_node(tmp_path / "node", node, is_running=is_running)
    memqos("snapshot", "--root", root, tmp_path / "snapshot")
    will_start = STARTS[node.status]

    metrics = memqos("validate-checkpoint", "--root", root, "-oprometheus").out.splitlines()

    assert outcome(root) == outcome(tmp_path / "snapshot") == (node.status, node.codes, will_start)
    assert [line for line in metrics if line.startswith("memqos_kubelet_starts")] == (
        [] if will_start is None else [f"memqos_kubelet_starts {float(will_start)}"]
    )


@pytest.mark.parametrize("name", ["second command", "locked gate below a flag"])
def test_failure_outside_the_memory_settings_does_not_block_a_repair(tmp_path, name) -> None:
    root = write_unit_node(tmp_path, NODES[name])
    meminfo = root / "sys/devices/system/node/node0/meminfo"
    meminfo.write_text(re.sub(r"(?<=MemTotal:) *(\d+)", one_page_less, meminfo.read_text()))

    repair = memqos("rebaseline-checkpoint", "--root", root, "--write", "-ojson")

    assert (repair.code, repair.json["written"]) == (0, True)


def one_page_less(kibibytes) -> str:
    return f" {int(kibibytes[1]) - 4}"


@pytest.mark.parametrize(
    ("main", "drop_in", "flag", "codes"),
    [
        ({"GangScheduling": True}, {"GenericWorkload": True}, "", ["overridden-gate-invalid"]),
        ({"GenericWorkload": True}, {}, "GangScheduling=true", ["overridden-gate-invalid"]),
        ({"GenericWorkload": True}, {"GangScheduling": True}, "", []),
        ({"GangScheduling": True}, {}, "GenericWorkload=true", []),
        ({"Gone": True}, {"GenericWorkload": True}, "", ["gate-invalid"]),
    ],
)
def test_gate_needs_its_dependency_at_each_stage(tmp_path, main, drop_in, flag, codes) -> None:
    files = {
        CONFIG: gates(**main),
        CONFIG_DROP_IN: gates(**drop_in),
        ENVIRONMENT: f"{WITH_DROP_INS[ENVIRONMENT].strip()} --feature-gates={flag}",
    }
    root = write_unit_node(tmp_path, starts(files))

    report = memqos("validate-checkpoint", "--root", root, "--kubelet-version=1.35", "-ojson").json

    assert [item["code"] for item in report["findings"]] == codes
