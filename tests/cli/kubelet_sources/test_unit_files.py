"""memqos reads the files that start kubelet as systemd and kubelet do, by every route."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.kubelet.installations import service
from tests.support.kubelet.unit_nodes import (
    CONFIG,
    CONFIG_DROP_IN,
    ENVIRONMENT,
    NODES,
    UNIT,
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


@pytest.mark.parametrize(
    "node",
    [
        NODES["second command"],
        NODES["required file is absent"],
        NODES["removed flag"],
        NODES["locked gate below a flag"],
        starts({UNIT: ""}),
        starts({UNIT: service("ExecStart=/opt/start"), CONFIG_DROP_IN: gates()}),
    ],
)
def test_problem_outside_the_memory_settings_does_not_block_a_repair(tmp_path, node) -> None:
    root = write_unit_node(tmp_path, node)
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


@pytest.mark.parametrize(
    "directory", ["etc/kubernetes/kubelet.conf.d", "etc/kubelet.d", "var/lib/kubelet/conf.d"]
)
def test_drop_ins_without_a_unit_are_unknown_until_the_flags_are_passed(tmp_path, directory):
    root = write_unit_node(tmp_path / "node", starts({f"{directory}/10.conf": gates()}))
    (root / UNIT).unlink()
    memqos("snapshot", "--root", root, tmp_path / "snapshot")
    command = tmp_path / "command.txt"
    command.write_text(f"kubelet --config=/{CONFIG} --config-dir=/{directory}")
    files = [f"--kubelet-config={path}" for path in (command, root / CONFIG, root / directory)]

    assert outcome(root) == outcome(tmp_path / "snapshot") == ("UNKNOWN", (), None)
    assert memqos("plan-cgroups", "--root", root).code == 3
    assert memqos("validate-checkpoint", "--root", root, *files).code == 0


def test_pod_that_sees_drop_ins_but_never_the_unit_is_ok(tmp_path) -> None:
    root = write_unit_node(tmp_path, starts({CONFIG_DROP_IN: gates()}))
    shutil.rmtree(root / "etc")
    (root / "var/lib/kubelet/pods").mkdir(exist_ok=True)

    assert outcome(root) == ("OK", (), True)


@pytest.mark.parametrize("directory", ["generator.early", "generator", "generator.late"])
def test_drop_in_from_a_generator_applies(tmp_path: Path, directory: str) -> None:
    drop_in = f"run/systemd/{directory}/kubelet.service.d/90-site.conf"
    node = starts({drop_in: service("ExecStart=/usr/bin/kubelet")})

    root = write_unit_node(tmp_path / "node", node, is_running=False)

    assert outcome(root) == ("FAIL", ("unit-invalid",), False)
