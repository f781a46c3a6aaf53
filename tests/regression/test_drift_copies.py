"""Copies of a node's files and logs, with what tools and terminals make of them."""

import json
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.program import memqos


ROOT = Path(__file__).parents[2]
STORIES = ROOT / "tests" / "data" / "reports" / "stories"
STATE = STORIES / "state.json"
MACHINE = STORIES / "machine.json"


def test_hugepages_that_were_not_seen(tmp_path: Path) -> None:
    """The machineinfo.json in OpenShift's must-gather has null where the node has hugepages."""
    machine = json.loads(MACHINE.read_text())
    for node in machine["topology"]:
        node["hugepages"] = None
    (tmp_path / "machineinfo.json").write_text(json.dumps(machine))
    options = ("--machine-info", tmp_path / "machineinfo.json")

    judged = memqos("validate-checkpoint", STATE, *options)
    reserved = memqos("reserve-memory", *options)

    assert (judged.code, judged.out) == (3, "")
    assert "hugepages are unknown" in judged.err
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
def test_a_checkpoint_from_a_terminal(change: Callable[[str], str], tmp_path: Path) -> None:
    """Its checksum shows that nothing is missing; such a copy is never written back."""
    options = ("--machine-info", MACHINE)
    copy = tmp_path / "state"
    copy.write_text(change(STATE.read_text()))

    judged = memqos("validate-checkpoint", copy, *options)
    written = memqos("rebaseline-checkpoint", copy, *options, "--write")

    assert (judged.code, judged.out.split()[-1]) == (0, "exact")
    assert "valid checksum and ignored the surrounding text" in judged.err
    assert (written.code, "a copy with other text" in written.err) == (2, True)


def test_two_checkpoints(tmp_path: Path) -> None:
    """One that is whole is no answer for the other, such as a backup for the file in its place."""
    text = STATE.read_text()
    (tmp_path / "state").write_text(f"{text}\n{text.replace('Static', 'Statics')}")

    answer = memqos("validate-checkpoint", tmp_path / "state", "--machine-info", MACHINE)

    assert (answer.code, "copy the file itself" in answer.err) == (3, True)


@pytest.mark.parametrize("before", ["> > ", "/proc/iomem:", "w7: ", "  12  "])
def test_iomem_with_something_before_each_line(before: str, tmp_path: Path) -> None:
    """As in a mail, or as grep, pdsh and less print it."""
    lines = ("00100000-17ffcfff : System RAM", "  01000000-02ffffff : Kernel code")
    file = tmp_path / "iomem"
    file.write_text("".join(f"{before}{line}\n" for line in lines))

    answer = memqos("derive-tolerance", "--iomem", file, "-o", "json")

    assert answer.json["segments"] == [
        {"name": "Kernel code", "start": 0x1000000, "end": 0x2FFFFFF}
    ]


@pytest.mark.parametrize(
    "text",
    ["available: 2 nodes (0-1)\nnode distances:\nnode   0   1 \n", "404 page not found\n"],
    ids=["numactl", "kubelet"],
)
def test_other_descriptions_of_a_machine(text: str, tmp_path: Path) -> None:
    """They lack the bytes or the hugepages, and lead to what has them."""
    file = tmp_path / "machine"
    file.write_text(text)

    answer = memqos("validate-checkpoint", STATE, "--machine-info", file)

    assert (answer.code, answer.err.count("\n")) == (3, 1)
    assert "pass a snapshot with --root" in answer.err


def test_an_archive_of_a_folder(tmp_path: Path) -> None:
    """All files of a sosreport are in a folder named after the node; hard links stay links."""
    node = ROOT / "examples" / "kep-6232"
    with tarfile.open(tmp_path / "sos.tar.xz", "w:xz") as tar:
        tar.add(node, "sosreport-w7")
        link = tarfile.TarInfo("sosreport-w7/proc/iomem")
        link.type, link.linkname = tarfile.LNKTYPE, "sosreport-w7/proc/copy"
        tar.add(node / "proc" / "iomem", link.linkname)
        tar.addfile(link)

    packed = memqos("validate-checkpoint", "--root", tmp_path / "sos.tar.xz")

    assert (
        packed.out.splitlines()[:8]
        == (memqos("validate-checkpoint", "--root", node).out.splitlines()[:8])
    )
    assert memqos("derive-tolerance", "--root", tmp_path / "sos.tar.xz").code == 0


def test_an_archive_of_proc_alone(tmp_path: Path) -> None:
    """It has a folder sys, as a root has, and is none."""
    node = ROOT / "examples" / "kep-6232"
    with tarfile.open(tmp_path / "proc.tar", "w") as tar:
        tar.add(node / "proc", "proc")
        tar.add(node / "sys", "proc/sys")

    assert memqos("derive-tolerance", "--root", tmp_path / "proc.tar").code == 0


def test_an_archive_without_a_configuration(tmp_path: Path) -> None:
    """The fields are for the file on the node: there is none in the archive to change."""
    with tarfile.open(tmp_path / "sysinfo.tgz", "w:gz") as tar:
        tar.add(ROOT / "examples" / "kep-6232" / "sys", "sys")

    answer = memqos("reserve-memory", "--root", tmp_path / "sysinfo.tgz")

    assert "Set in /var/lib/kubelet/config.yaml:\n" in answer.out


def test_a_copy_without_the_files_of_kubelet(tmp_path: Path) -> None:
    """A sosreport or a must-gather has the machine alone; the refusal names what has it all."""
    (tmp_path / "sys" / "devices").mkdir(parents=True)

    answer = memqos("validate-checkpoint", "--root", tmp_path)

    assert (answer.code, answer.out) == (3, "")
    assert "has a kubelet run here? Use 'memqos snapshot' to copy all required files" in answer.err


@pytest.mark.parametrize(
    ("start", "words"),
    [(b"\xfd7zXZ\0\0\4", "xz-compressed"), (b"LPKSHHRH\0", "journalctl --file FILE -u kubelet")],
)
def test_a_file_that_is_no_text(start: bytes, words: str, tmp_path: Path) -> None:
    """What makes text of it is named, and not its first bytes."""
    (tmp_path / "x").write_bytes(start + bytes(99))

    answer = memqos("validate-checkpoint", tmp_path / "x", "--machine-info", MACHINE)

    assert (answer.code, words in answer.err) == (3, True)


def test_the_machine_in_the_log_of_kubelet(tmp_path: Path) -> None:
    """With -v=1 it is there at each start; the last counts, and those of two machines do not."""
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

    judged = memqos("validate-checkpoint", STATE, "--machine-info", tmp_path / "log")
    refused = memqos("validate-checkpoint", STATE, "--machine-info", tmp_path / "logs")
    (tmp_path / "cut").write_text(line[: line.index("{Id:1")])
    cut = memqos("validate-checkpoint", STATE, "--machine-info", tmp_path / "cut")

    assert (judged.code, judged.out.split()[-1]) == (0, "exact")
    assert (refused.code, "logs from 2 machines" in refused.err) == (3, True)
    assert (cut.code, "is truncated" in cut.err) == (3, True)
