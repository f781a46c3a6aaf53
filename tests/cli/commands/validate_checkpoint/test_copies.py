"""Tests for node files that were altered by a terminal, an archiver or a support tool."""

import json
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.commands.program import memqos


ROOT = Path(__file__).parents[4]
BUG_REPORTS = ROOT / "tests" / "data" / "inputs" / "memory-manager"
STATE = BUG_REPORTS / "state.json"
MACHINE = BUG_REPORTS / "machine.json"

pytestmark = pytest.mark.usefixtures("workstation")


def test_null_hugepages_from_must_gather_are_unknown(tmp_path: Path) -> None:
    machine = json.loads(MACHINE.read_text())
    for node in machine["topology"]:
        node["hugepages"] = None
    (tmp_path / "machineinfo.json").write_text(json.dumps(machine))
    options = ("--machine-info", tmp_path / "machineinfo.json")

    validated = memqos("validate-checkpoint", STATE, *options)
    reserved = memqos("reserve-memory", *options)

    assert (validated.code, validated.out) == (3, "")
    assert "hugepages are unknown" in validated.err
    assert "the machine's hugepages are unknown" in reserved.err


@pytest.mark.parametrize(
    "change",
    [
        lambda text: f"[root@w7 ~]# cat memory_manager_state\n{text}[root@w7 ~]# ",
        lambda text: f"{text}[root@w7 ~]$ ",
        lambda text: f"Starting pod/w7-debug ...\n{text}\nRemoving debug pod ...\n",
        lambda text: f"W0311 08:14:07.551647 9120 client.go:9] Old\n{text}",
        lambda text: (
            f'==> cpu <==\n{{"policyName":"none","defaultCpuSet":""}}\n==> memory <==\n{text}'
        ),
        lambda text: "\n".join(text[at : at + 80] for at in range(0, len(text), 80)),
        lambda text: text.replace("{", "\x1b[1;39m{\x1b[0m", 1),
        lambda text: json.dumps({"kind": "ConfigMap", "data": {"memory_manager_state": text}}),
    ],
    ids=["commands", "prompt", "oc debug", "kubectl", "tail", "wrapped", "coloured", "ConfigMap"],
)
def test_pasted_checkpoint_is_validated_but_never_written(
    change: Callable[[str], str], tmp_path: Path
) -> None:
    options = ("--machine-info", MACHINE)
    copy = tmp_path / "state"
    copy.write_text(change(STATE.read_text()))

    validated = memqos("validate-checkpoint", copy, *options)
    written = memqos("rebaseline-checkpoint", copy, *options, "--write")

    assert validated.code == 0
    assert "matches the node exactly" in validated.out
    assert "valid checksum and ignored the surrounding text" in validated.err
    assert (written.code, "a file with text around the checkpoint" in written.err) == (2, True)


def test_file_with_two_checkpoints_exits_3(tmp_path: Path) -> None:
    text = STATE.read_text()
    (tmp_path / "state").write_text(f"{text}\n{text.replace('Static', 'Statics')}")

    result = memqos("validate-checkpoint", tmp_path / "state", "--machine-info", MACHINE)

    assert (result.code, "copy the file itself" in result.err) == (3, True)


@pytest.mark.parametrize(
    "text",
    ["available: 2 nodes (0-1)\nnode distances:\nnode   0   1 \n", "404 page not found\n"],
    ids=["numactl", "kubelet"],
)
def test_unsupported_machine_info_suggests_a_snapshot(text: str, tmp_path: Path) -> None:
    file = tmp_path / "machine"
    file.write_text(text)

    result = memqos("validate-checkpoint", STATE, "--machine-info", file)

    assert (result.code, result.err.count("\n")) == (3, 1)
    assert "--root with a snapshot" in result.err


def test_sosreport_with_a_top_directory_and_hard_links_is_read(tmp_path: Path) -> None:
    node = ROOT / "examples" / "kep-6232"
    with tarfile.open(tmp_path / "sos.tar.xz", "w:xz") as tar:
        tar.add(node, "sosreport-w7")
        link = tarfile.TarInfo("sosreport-w7/proc/iomem")
        link.type, link.linkname = tarfile.LNKTYPE, "sosreport-w7/proc/copy"
        tar.add(node / "proc" / "iomem", link.linkname)
        tar.addfile(link)

    archived = memqos("validate-checkpoint", "--root", tmp_path / "sos.tar.xz")

    assert (
        archived.out.splitlines()[:8]
        == (memqos("validate-checkpoint", "--root", node).out.splitlines()[:8])
    )
    assert memqos("derive-tolerance", "--root", tmp_path / "sos.tar.xz").code == 0


def test_root_without_kubelet_files_suggests_a_snapshot(tmp_path: Path) -> None:
    (tmp_path / "sys" / "devices").mkdir(parents=True)

    result = memqos("validate-checkpoint", "--root", tmp_path)

    assert (result.code, result.out) == (3, "")
    assert (
        "check that kubelet has run on the node; use 'memqos snapshot' to copy the node's files"
        in result.err
    )


@pytest.mark.parametrize(
    ("start", "message"),
    [
        (b"\xfd7zXZ\0\0\4", "xz-compressed"),
        (b"LPKSHHRH\0", "journalctl --file FILE -u kubelet -n 5000"),
    ],
)
def test_binary_file_exits_3_and_names_its_format(
    start: bytes, message: str, tmp_path: Path
) -> None:
    (tmp_path / "x").write_bytes(start + bytes(99))

    result = memqos("validate-checkpoint", tmp_path / "x", "--machine-info", MACHINE)

    assert (result.code, message in result.err) == (3, True)


def test_machine_info_comes_from_the_last_start_in_a_log(tmp_path: Path) -> None:
    nodes = " ".join(
        f"{{Id:{number} Memory:68719476736 HugePages:[{{PageSize:1048576 NumPages:0}}] "
        "Cores:[{Id:0 Threads:[0 20] Caches:[]}] Caches:[]}"
        for number in (0, 1)
    )
    line = (
        "I0626 19:05:10.453331    5492 manager.go:217] Machine: {NumCores:40 MemoryCapacity:"
        f"137438953472 MachineID:a1 Topology:[{nodes}] CloudProvider:Unknown}}\n"
    )
    (tmp_path / "log").write_text(line.replace("6871", "6872") + line)
    (tmp_path / "logs").write_text(line.replace("ID:a1", "ID:a2") + line)

    validated = memqos("validate-checkpoint", STATE, "--machine-info", tmp_path / "log")
    refused = memqos("validate-checkpoint", STATE, "--machine-info", tmp_path / "logs")
    (tmp_path / "cut").write_text(line[: line.index("{Id:1")])
    truncated = memqos("validate-checkpoint", STATE, "--machine-info", tmp_path / "cut")

    assert validated.code == 0
    assert "matches the node exactly" in validated.out
    assert (refused.code, "logs from 2 machines" in refused.err) == (3, True)
    assert (truncated.code, "is truncated" in truncated.err) == (3, True)
