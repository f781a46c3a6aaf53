"""Tests for collecting the inputs of checkpoint validation from a node."""

import shutil
from pathlib import Path
from typing import Any

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint.access import find_unit
from memqos.adapters.node.checkpoint.origin import find_origin, uses_local_machine
from memqos.adapters.node.checkpoint.reader import (
    InputOverrides,
    read_node_inputs,
    read_validation_input,
)
from memqos.adapters.node.checkpoint.reservation_input import read_reservation_input
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.memory import CHECKPOINT
from memqos.errors import HostIOError, InputError
from memqos.memory_manager.reports.validation import validate_checkpoint
from memqos.memory_manager.startup.prediction import OtherMachineError
from memqos.reporting.missing_inputs import MissingInput
from tests.support.kubelet.processes import add_process
from tests.support.memory_manager.nodes import GATE_WITHOUT_VERSION


DRIFTED = Path(__file__).parents[4] / "examples/kep-6232"


@pytest.mark.parametrize(
    ("cgroup", "unit"),
    [
        ("0::/system.slice/kubelet.service\n", "kubelet"),
        ("0::/system.slice/snap.kubelet-eks.daemon.service\n", "snap.kubelet-eks.daemon"),
        ("0::/\n", "kubelet"),
    ],
)
def test_unit_comes_from_the_kubelet_cgroup_on_systemd_nodes(
    cgroup: str, unit: str, tmp_path: Path
) -> None:
    add_process(tmp_path, 4711, "kubelet", cgroup=cgroup)
    assert find_unit(Host(str(tmp_path))) is None
    (tmp_path / "run/systemd/system").mkdir(parents=True)

    assert find_unit(Host(str(tmp_path))) == unit


def test_saved_node_is_read_with_an_assumed_version() -> None:
    start = read_validation_input(str(GATE_WITHOUT_VERSION))

    assert (start.minor_version, start.version_assumed) == (37, True)
    assert validate_checkpoint(start).result.starts


@pytest.mark.parametrize(
    ("root", "options", "expected"),
    [
        ("/", InputOverrides("state.json"), True),
        ("/", InputOverrides(), False),
        ("/", InputOverrides("/var/lib/kubelet/memory_manager_state.backup"), False),
        ("/", InputOverrides("state.json", machine_info="machine.json"), False),
        ("/copy", InputOverrides("state.json"), False),
    ],
)
def test_only_an_external_checkpoint_may_be_from_another_machine(
    root: str, options: InputOverrides, *, expected: bool
) -> None:
    assert uses_local_machine(Host(root), options.checkpoint, options.machine_info) is expected


def test_checkpoint_next_to_pods_is_compared_with_this_machine(fs: FakeFilesystem) -> None:
    fs.add_real_directory(DRIFTED / "sys", target_path="/sys")
    fs.add_real_directory(DRIFTED / "proc", target_path="/proc")
    fs.add_real_file(DRIFTED / CHECKPOINT, target_path="/data/state.json")
    options = InputOverrides("/data/state.json")
    with pytest.raises(OtherMachineError):
        read_node_inputs(Host("/"), options=options)
    fs.create_dir("/data/pods")

    (note,) = read_node_inputs(Host("/"), options=options).notes

    assert note.needs == "matching-machine"


def test_snapshot_passed_as_a_checkpoint_raises(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="is a directory"):
        read_node_inputs(Host("/"), options=InputOverrides(checkpoint=str(tmp_path)))
    for kind in ("tar", "gztar"):
        archive = shutil.make_archive(str(tmp_path / "node"), kind, "examples/kep-6232")
        with pytest.raises(InputError, match="is a snapshot"):
            read_node_inputs(Host("/"), options=InputOverrides(checkpoint=archive))


@pytest.mark.parametrize(
    ("root", "checkpoint", "options", "origin"),
    [
        ("/", None, {}, "is_live has_kubelet describes_node"),
        ("/", "/var/lib/kubelet/memory_manager_state", {}, "is_live has_kubelet describes_node"),
        ("/host", None, {}, "is_live has_kubelet describes_node"),
        ("/snapshot", None, {}, "is_copy has_kubelet describes_node"),
        ("/", "/copy", {}, "is_copy has_kubelet"),
        ("/", "/copy", {"machine_info": "machine.json"}, "is_copy is_remote has_kubelet"),
        ("/", "/kubelet.log", {"is_log": True}, "is_copy is_remote has_kubelet"),
        ("/", None, {"root_dir": "/absent"}, "is_live"),
    ],
    ids=["live", "live file", "mounted", "snapshot", "copy", "machine", "log", "configuration"],
)
def test_origin_says_whether_the_machine_is_the_node(
    root: str, checkpoint: str | None, options: dict[str, Any], origin: str, fs: FakeFilesystem
) -> None:
    for path in (
        "/var/lib/kubelet/pods",
        "/host/var/lib/kubelet/pods",
        "/snapshot/var/lib/kubelet",
    ):
        fs.create_dir(path)
    arguments: dict[str, Any] = {"machine_info": None, **options}

    found = find_origin(Host(root), checkpoint, **arguments)

    assert [name for name, value in found._asdict().items() if value] == origin.split()


def test_log_gets_the_note_about_a_passed_iomem_without_addresses(tmp_path: Path) -> None:
    log, iomem = tmp_path / "log", tmp_path / "iomem"
    log.write_text("[memorymanager] you should specify the system reserved memory\n")
    iomem.write_text("00000000-00000000 : System RAM\n  00000000-00000000 : Kernel code\n")
    options = InputOverrides(checkpoint=str(log), iomem=str(iomem))

    (note,) = read_node_inputs(Host(str(DRIFTED)), options=options).notes

    assert str(iomem) in note.message


def test_only_a_log_may_exceed_the_size_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("memqos.adapters.node.checkpoint.reader.MAX_INPUT_BYTES", 10)
    host, log = Host(str(DRIFTED)), tmp_path / "log"
    log.write_text("[memorymanager] you should specify the system reserved memory\n")

    assert read_node_inputs(host, options=InputOverrides(checkpoint=str(log))).log
    for checkpoint in (None, str(DRIFTED / CHECKPOINT)):
        with pytest.raises(HostIOError, match="larger than 10 bytes"):
            read_node_inputs(host, options=InputOverrides(checkpoint=checkpoint))


def test_unreadable_checkpoint_stops_a_reservation_only_if_it_is_needed(tmp_path: Path) -> None:
    (tmp_path / CHECKPOINT).mkdir(parents=True)
    host = Host(str(tmp_path))

    inputs, _ = read_reservation_input(host, KubeletReader(host))

    assert inputs.coverage.missing_inputs == (MissingInput.CHECKPOINT,)
    with pytest.raises(HostIOError):
        read_reservation_input(host, KubeletReader(host), needs_checkpoint=True)
