"""Tests for memqos derive-tolerance."""

import tarfile
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.inputs.vectors import Case, named
from tests.support.memory_manager.boots import BOOTS_DIR


COMMAND = "derive-tolerance"


ROOT = Path(__file__).parents[3]


@pytest.mark.parametrize("case", named("iomem"))
def test_vector_has_the_expected_size_and_status(case: Case) -> None:
    result = memqos(COMMAND, "--iomem", "-", "-o", "json", stdin=case["iomem"].encode())

    document = result.json
    assert document["imageStatus"] == case["status"]
    assert document["kernelImageBytes"] == case["image_bytes"]
    assert document["toleranceBytes"] == case["bound_bytes"]
    text = memqos(COMMAND, "--iomem", "-", "-o", "wide", stdin=case["iomem"].encode())
    assert result.code == text.code == (0 if case["status"] == "ok" else 1)
    if case["status"] == "ok":
        assert f"tolerance is {case['bound_bytes']}." in text.out
    else:
        assert text.out.startswith("FAIL: ")


def test_hidden_addresses_exit_1_and_suggest_root() -> None:
    iomem = BOOTS_DIR / "2node-6.12-cloud/01/proc-iomem-as-nobody"
    result = memqos(COMMAND, "--iomem", iomem, "-o", "json")

    assert (result.code, result.json["imageStatus"]) == (1, "hidden")
    assert "as root" in result.json["findings"][0]["advice"]["explanation"]
    assert "as root" not in result.err
    text = memqos(COMMAND, "--iomem", iomem).out
    assert "addresses are hidden" in " ".join(text.split())
    assert "exactly" not in text


def test_image_above_1_gib_is_used_with_a_warning() -> None:
    text = b"1000-1fff : Kernel code\n80000000-80000fff : Kernel bss\n"

    result = memqos(COMMAND, "--iomem", "-", "-o", "json", stdin=text)

    assert result.json["kernelImageBytes"] == 0x80000000
    assert "not a plausible kernel image" in result.err


def test_line_with_invalid_utf8_is_ignored() -> None:
    text = b"\xff1-2 : Kernel code\n"
    result = memqos(COMMAND, "--iomem", "-", "-o", "json", stdin=b"1-2 : System RAM\n" + text)

    assert result.json["imageStatus"] == "absent"


def test_unrelated_file_exits_3_but_empty_copy_exits_1() -> None:
    result = memqos(COMMAND, "--iomem", "-", stdin=b"node 0 size: 128651 MB\n")

    assert result.code == 3
    assert result.err.startswith("memqos: -: the file is not a copy of /proc/iomem")
    assert memqos(COMMAND, "--iomem", "-", stdin=b"\0" * 4096).code == 1


def test_missing_iomem_or_root_exits_3(tmp_path: Path) -> None:
    for root in (tmp_path, tmp_path / "no"):
        result = memqos(COMMAND, "--root", root)
        assert (result.code, result.out) == (3, "")
        assert str(root) in result.err
        assert result.err.count("\n") == 1


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (3, "truncated within the kernel image"),  # code
        (4, "truncated within the kernel image"),  # and rodata
        (5, "truncated within the kernel image"),  # and data, where x86 has bss as well
        (2, "no entry for the kernel image"),
        (0, "the file is empty"),
    ],
)
def test_truncated_iomem_gives_no_tolerance(lines: int, message: str, tmp_path: Path) -> None:
    text = (
        "00001000-0009ffff : System RAM\n00100000-3fffffff : System RAM\n"
        "  01000000-025fffff : Kernel code\n  02600000-037fffff : Kernel rodata\n"
        "  03800000-03c2a87f : Kernel data\n  04100000-046fffff : Kernel bss\n"
    )
    (tmp_path / "iomem").write_text("".join(text.splitlines(keepends=True)[:lines]))

    result = memqos(COMMAND, "--iomem", tmp_path / "iomem", "-o", "json")

    assert (result.code, result.json["toleranceBytes"]) == (1, None)
    assert message in result.json["findings"][0]["message"]
    assert result.err == ""


def test_iomem_from_two_machines_exits_3(tmp_path: Path) -> None:
    template = "00100000-bfffffff : System RAM\n  {0}000000-{0}ffffff : Kernel code\n"
    (tmp_path / "iomem").write_text(template.format("2a") + template.format("5a"))
    result = memqos("derive-tolerance", "--iomem", tmp_path / "iomem")
    assert (result.code, result.out) == (3, "")
    assert "/proc/iomem from 2 machines or boots; pass only one" in result.err


@pytest.mark.parametrize("prefix", ["> > ", "/proc/iomem:", "w7: ", "  12  "])
def test_iomem_line_prefixes_are_ignored(prefix: str, tmp_path: Path) -> None:
    lines = ("00100000-17ffcfff : System RAM", "  01000000-02ffffff : Kernel code")
    file = tmp_path / "iomem"
    file.write_text("".join(f"{prefix}{line}\n" for line in lines))

    result = memqos("derive-tolerance", "--iomem", file, "-o", "json")

    assert result.json["segments"] == [{"name": "Kernel code", "start": 0, "end": 0x1FFFFFF}]


def test_proc_in_an_archive_is_not_mistaken_for_the_root(tmp_path: Path) -> None:
    node = ROOT / "examples" / "kep-6232"
    with tarfile.open(tmp_path / "proc.tar", "w") as tar:
        tar.add(node / "proc", "proc")
        tar.add(node / "sys", "proc/sys")

    assert memqos("derive-tolerance", "--root", tmp_path / "proc.tar").code == 0


def test_piped_iomem_is_accepted_as_the_argument() -> None:
    iomem = ROOT / "tests/data/reports/derive-tolerance/iomem-as-argument/iomem.txt"

    result = memqos(COMMAND, "-", "-o", "json", stdin=iomem.read_bytes())

    assert result.json["toleranceBytes"] == 119 << 20
    assert memqos(COMMAND, iomem, "--iomem", iomem).code == 2
