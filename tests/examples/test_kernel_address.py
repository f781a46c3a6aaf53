"""Test that archives and output have the size of the kernel, but do not show where it is."""

import os
import shutil
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from memqos import parse_iomem
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES


BOOTS = Path(__file__).parents[1] / "data/boots/2node-6.1-cloud"
RAM = "00100000-47fffffff : System RAM\n"
LAYOUTS = {
    "x86": RAM + "  114800000-1157fffff : Kernel code\n  115800000-1162aafff : Kernel rodata\n"
    "  116400000-116672e3f : Kernel data\n  116ed9000-1173fffff : Kernel bss\n",
    "arm64": RAM + "  114810000-1157fffff : Kernel code\n  115800000-1162affff : reserved\n"
    "  1162b0000-1166fffff : Kernel data\n",
    "crash-kernels": RAM + "  2f000000-3effffff : Crash kernel (low)\n"
    "  114800000-1157fffff : Kernel code\n  116400000-116672e3f : Kernel data\n"
    "  440000000-45fffffff : Crash kernel\n",
    "hidden": "00000000-00000000 : System RAM\n  00000000-00000000 : Kernel code\n"
    "  00000000-00000000 : Kernel data\n",
    "partly-hidden": RAM + "  00000000-00000000 : Kernel code\n"
    "  116400000-116672e3f : Kernel data\n",
    "truncated": RAM + "  114800000-1157fffff : Kernel code\n",
    "power": RAM,
    "empty": "",
}
type Saver = Callable[[Path, Path], None]


def snapshot(root: Path, target: Path) -> None:
    assert memqos("snapshot", "--root", root, "--allow-incomplete", target).code == 0


def snapshot_of_a_copy(root: Path, target: Path) -> None:
    copy = (root / "proc/iomem").rename(root.with_suffix(".iomem"))
    result = memqos("snapshot", "--root", root, "--iomem", copy, "--allow-incomplete", target)
    assert result.code == 0


def collect(root: Path, target: Path) -> None:
    with target.open("wb") as archive:
        environment = {"PATH": os.environ["PATH"], "ROOT": str(root)}
        command = ["sh", EXAMPLES / "collect.sh", "--no-cgroups"]
        subprocess.run(command, stdout=archive, env=environment, check=False, timeout=60)


def saved_files(save: Saver, iomem: str, root: Path) -> dict[str, bytes]:
    """Save a node that has `iomem`, and return the content of each file in the archive."""
    shutil.copytree(EXAMPLES / "before-reboot", root)
    (root / "proc/iomem").write_text(iomem)
    save(root, root.with_suffix(".tar"))
    with tarfile.open(root.with_suffix(".tar")) as archive:
        files = {item.name: archive.extractfile(item) for item in archive}
        return {name.removeprefix("./"): file.read() for name, file in files.items() if file}


def sizes(iomem: str) -> tuple[object, ...]:
    image = parse_iomem(iomem)
    return image.status, image.tolerance_bytes, image.crash_kernel_bytes, image.is_inconclusive


@pytest.mark.parametrize("save", [snapshot, snapshot_of_a_copy, collect])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_archive_keeps_the_sizes_without_the_addresses(
    save: Saver, layout: str, tmp_path: Path
) -> None:
    files = saved_files(save, LAYOUTS[layout], tmp_path / "node")

    assert sizes(files["proc/iomem"].decode()) == sizes(LAYOUTS[layout])
    for address in (b"114800000", b"114810000", b"1157fffff", b"115800000", b"116400000"):
        assert address not in b"".join(files.values())


@pytest.mark.parametrize("save", [snapshot, collect])
def test_archives_of_two_real_boots_are_the_same(save: Saver, tmp_path: Path) -> None:
    first, second = ((BOOTS / boot / "proc/iomem").read_text() for boot in ("01", "02"))
    assert parse_iomem(first).segments != parse_iomem(second).segments

    assert saved_files(save, first, tmp_path / "a") == saved_files(save, second, tmp_path / "b")


@pytest.mark.parametrize("options", ["", "-v", "-o wide", "-o json", "-o yaml"])
def test_tolerances_of_two_real_boots_are_printed_alike(options: str) -> None:
    command = ("derive-tolerance", "--iomem", "-", *options.split())
    first, second = (memqos(*command, stdin=BOOTS / boot / "proc/iomem") for boot in ("01", "02"))

    assert "Kernel code" in first.out
    assert (first.out, first.err) == (second.out, second.err)


@pytest.mark.parametrize(
    ("layout", "ranges"),
    [
        ("arm64", [(0, 0xFEFFFF), (0x1AA0000, 0x1EEFFFF)]),
        ("partly-hidden", [(0, 0), (0, 0x272E3F)]),
        ("truncated", [(0, 0xFFFFFF)]),
    ],
)
def test_json_has_offsets_from_the_start_of_the_kernel(
    layout: str, ranges: list[tuple[int, int]]
) -> None:
    iomem = LAYOUTS[layout].encode()

    segments = memqos("derive-tolerance", "--iomem", "-", "-o", "json", stdin=iomem).json[
        "segments"
    ]

    assert [(segment["start"], segment["end"]) for segment in segments] == ranges
