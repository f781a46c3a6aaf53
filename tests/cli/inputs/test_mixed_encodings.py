"""Tests for a log in UTF-16 to which another program has appended lines in UTF-8."""

import gzip
from pathlib import Path

import pytest

from memqos.adapters.fs.inputs import read_input
from memqos.errors import HostIOError
from tests.support.commands.program import memqos


DMESG = (Path(__file__).parents[3] / "examples/dmesg.txt").read_bytes()
QUIET = "\ufeff[    0.000000] Linux version 6.12.0\n"
KILL = b"[    9.000000] Out of memory: Killed process 8 (app) total-vm:9kB, anon-rss:8kB"


@pytest.mark.parametrize(
    "command",
    [["explain-oom"], ["doctor", "--kernel-log"], ["validate-checkpoint"], ["replay-oom"]],
)
def test_command_names_the_encodings(command: list[str], tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(QUIET.encode("utf-16-le") + DMESG)

    result = memqos(*command, tmp_path / "log")

    assert result.code == 3
    assert "UTF-16" in result.out + result.err


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("ending", [b"", b"\n", b" \n", b"\r\n", b"\x1b[0m\n"])
@pytest.mark.parametrize("start", [QUIET, QUIET.rstrip()])
def test_one_appended_line_is_refused(
    encoding: str, ending: bytes, start: str, tmp_path: Path
) -> None:
    (tmp_path / "log").write_bytes(gzip.compress(start.encode(encoding) + KILL + ending))

    with pytest.raises(HostIOError, match="UTF-8"):
        read_input(str(tmp_path / "log"))


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("line", ["═" * 80, "…" * 80, "服务器上的内存不足" * 9, "ਪੰਜਾਬੀ" * 9])
def test_utf16_whose_bytes_resemble_ascii_is_read(
    encoding: str, line: str, tmp_path: Path
) -> None:
    text = f"{QUIET}{line}\n{line}\r\n"
    (tmp_path / "log").write_bytes(text.encode(encoding))

    assert read_input(str(tmp_path / "log")).decode() == text.removeprefix("\ufeff")
