"""A pipe that no argument reads is a usage error if the command lacks its main input."""

import json
import os
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from memqos_cli.run import run
from tests.support.commands.cases import CASES
from tests.support.commands.program import PROGRAM, memqos, run_program


EXAMPLES = Path(__file__).parents[3] / "examples"
CASE = CASES / "plan-cgroups" / "piped-manifests-without-dash"
CONFIG = CASE / "kubelet.yaml"
MANIFESTS = (CASE / "rendered.txt").read_bytes()
PLAN = ("plan-cgroups", "--kubelet-config", CONFIG)
USAGE_ERROR = 2


@contextmanager
def pipe(data: bytes = b"", *, is_open: bool) -> Iterator[int]:
    """Yield the read end of a pipe that holds `data`, and whose writer may still be there."""
    read_end, write_end = os.pipe()
    with os.fdopen(read_end, "rb"), os.fdopen(write_end, "wb", buffering=0) as writer:
        writer.write(data)
        if not is_open:
            writer.close()
        yield read_end


@pytest.fixture
def quiet_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give this machine a kernel log without a kill."""
    log = "[    0.000000] Linux version 6.12.0\n"
    monkeypatch.setattr("memqos_cli.commands.explain_oom.read_kernel_log", lambda _host: log)


@pytest.mark.parametrize("command", [PLAN, ("explain-oom",)], ids=["plan", "explain"])
@pytest.mark.parametrize("is_open", [False, True])
def test_waiting_data_is_refused_and_left_in_the_pipe(
    command: tuple[str, ...], *, is_open: bool
) -> None:
    with pipe(MANIFESTS, is_open=is_open) as stdin:
        result = run_program(*command, stdin=stdin)

        assert (result.returncode, result.stdout) == (USAGE_ERROR, "")
        assert "add '-' " in result.stderr
        assert "</dev/null" in result.stderr
        assert os.read(stdin, 1 << 16) == MANIFESTS


@pytest.mark.parametrize("command", [PLAN, ("explain-oom",)], ids=["plan", "explain"])
def test_redirected_file_is_refused(command: tuple[str, ...]) -> None:
    with (CASE / "rendered.txt").open("rb") as stdin:
        assert run_program(*command, stdin=stdin).returncode == USAGE_ERROR


def test_plan_refuses_data_in_a_socket() -> None:
    # ksh and Node.js connect processes with sockets instead of pipes.
    writer, stdin = socket.socketpair()
    with writer, stdin:
        assert run_program(*PLAN, stdin=stdin).returncode == 0
        writer.sendall(MANIFESTS)
        assert run_program(*PLAN, stdin=stdin).returncode == USAGE_ERROR


def test_plan_does_not_wait_for_a_slow_writer() -> None:
    # cat writes nothing until its own input ends, which is after memqos has exited.
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        assert run_program(*PLAN, stdin=writer.stdout).returncode == USAGE_ERROR


def test_plan_ignores_a_closed_empty_pipe_and_names_what_it_checked() -> None:
    with pipe(is_open=False) as closed:
        for stdin in (closed, subprocess.DEVNULL):
            result = run_program(*PLAN, stdin=stdin)

            assert result.returncode == 0
            assert result.stdout.startswith("OK:")
            assert "the kubelet configuration" in result.stdout.splitlines()[0]


@pytest.mark.usefixtures("quiet_kernel")
@pytest.mark.parametrize("is_open", [False, True], ids=["closed", "idle"])
def test_explain_oom_ignores_an_empty_pipe_and_names_what_it_checked(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], *, is_open: bool
) -> None:
    with pipe(is_open=is_open) as stdin, open(stdin, encoding="utf-8", closefd=False) as stream:
        monkeypatch.setattr("sys.stdin", stream)
        assert run(["explain-oom"]) == 0

    assert "this machine's kernel log" in capsys.readouterr().out.splitlines()[0]


@pytest.mark.parametrize(
    ("arguments", "data"),
    [
        (["--allow-empty"], b""),
        ([EXAMPLES / "ci/pods.yaml"], MANIFESTS),
        (["--root", EXAMPLES / "nodes/drifted"], b""),
    ],
    ids=["allow-empty", "manifests", "root"],
)
def test_plan_ignores_a_pipe_that_cannot_hold_its_missing_manifests(
    arguments: list[str], data: bytes
) -> None:
    with pipe(data, is_open=True) as stdin:
        result = run_program(*PLAN, *arguments, stdin=stdin)

    assert result.returncode == memqos(*PLAN, *arguments).code != USAGE_ERROR


@pytest.mark.parametrize("name", ["-", "/dev/stdin"])
def test_plan_accepts_a_pipe_that_an_option_reads(name: str) -> None:
    with pipe(CONFIG.read_bytes(), is_open=False) as stdin:
        assert run_program("plan-cgroups", "--kubelet-config", name, stdin=stdin).returncode == 0


def test_plan_runs_in_a_loop_that_reads_a_file(tmp_path: Path) -> None:
    (tmp_path / "list").write_text(f"{CONFIG}\n" * 2)
    plan = f'{shlex.quote(str(PROGRAM))} plan-cgroups --kubelet-config "$file"'
    script = f"while read -r file; do {plan} >/dev/null; echo $?; done <list"

    assert subprocess.check_output(["/bin/sh", "-c", script], cwd=tmp_path) == b"0\n0\n"


def test_script_that_is_piped_to_sh_can_repair_and_diagnose_a_node(tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLES / "nodes/drifted", tmp_path / "node")
    program = shlex.quote(str(PROGRAM))
    script = (
        f"{program} rebaseline-checkpoint --root node --write --force -o json >repair.json\n"
        f"{program} doctor --root node -o json >doctor.json\n"
        # More than a shell reads ahead, so that both commands find data in the pipe.
        + "# padding\n" * 4000
        + "echo done\n"
    )

    result = subprocess.run(
        ["/bin/sh"], input=script, cwd=root.parent, capture_output=True, text=True, check=True
    )

    assert result.stdout == "done\n"
    assert json.loads((tmp_path / "repair.json").read_text())["written"]
    assert json.loads((tmp_path / "doctor.json").read_text())["areas"]
