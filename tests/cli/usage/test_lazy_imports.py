"""Run the entry points on Python 3.15, where they import lazily.

On an older Python, the tests install 3.15 from conda-forge. The answer of each command is
compared on both versions in tests/hack/release/test_same_answers.py.
"""

import lzma
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from gzip import decompress
from http.client import HTTPConnection
from pathlib import Path
from threading import Timer

import pytest

from tests.support.memory_qos.cgroups import make_cgroup_host, write_tree
from tests.support.paths import ROOT
from tests.support.tools.network import needs_loopback
from tests.support.tools.programs import PIP_INSTALL, conda_program


pytestmark = [] if sys.version_info >= (3, 15) else pytest.mark.tools

#: With this, Python writes a line to standard error for each module that it loads.
LISTS_IMPORTS = os.environ | {"PYTHONPROFILEIMPORTTIME": "1"}
#: The command line without an entry point, and so without lazy imports.
EAGER = ("python", "-Pc", "import sys, memqos_cli.run as cli; sys.exit(cli.run(sys.argv[1:]))")
MEMQOS = [("memqos",), ("python", "-Pm", "memqos_cli")]
VALIDATE = ("validate-checkpoint", "--root", ROOT / "examples/nodes/drifted")


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory of Python 3.15 and of memqos' programs for it."""
    if sys.version_info >= (3, 15):
        return Path(sys.executable).parent
    venv = tmp_path_factory.mktemp("venv")
    python = conda_program("python3.15", "python=3.15")
    install = f"'{python}' -m venv . && bin/python {PIP_INSTALL} --editable '{ROOT}[plot]'"
    subprocess.run(["sh", "-c", install], check=True, cwd=venv, timeout=600)
    return venv / "bin"


def run(programs: Path, program: str, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run a program, which lists its imports on standard error."""
    return subprocess.run(
        [programs / program, *arguments],
        capture_output=True,
        check=False,
        env=LISTS_IMPORTS,
        text=True,
        timeout=120,
    )


def imported(stderr: str) -> set[str]:
    """Return the modules in lines such as ``import time:  95 |  95 |   memqos.errors``."""
    return set(re.findall(r"^import time: +\d+ \| +\d+ \| +(\S+)", stderr, re.MULTILINE))


def own_modules(stderr: str) -> set[str]:
    """Return the loaded modules of the library."""
    return {name for name in imported(stderr) if name.startswith("memqos.")}


@pytest.mark.parametrize("entry_point", [*MEMQOS, ("kubectl-memqos",)], ids=" ".join)
def test_entry_point_loads_fewer_modules_for_the_same_answer(
    entry_point: tuple[str, ...], programs: Path
) -> None:
    command = ("explain-oom", ROOT / "examples/dmesg.txt", "-o", "json")

    lazy, eager = run(programs, *entry_point, *command), run(programs, *EAGER, *command)

    assert (lazy.returncode, lazy.stdout) == (1, eager.stdout)
    assert own_modules(eager.stderr) - own_modules(lazy.stderr)


def test_plot_is_the_same_although_matplotlib_needs_its_order_of_imports(
    programs: Path, tmp_path: Path
) -> None:
    command = ("replay-oom", ROOT / "examples/recordings/storm.jsonl.gz", "--plot")

    lazy = run(programs, "memqos", *command, tmp_path / "lazy.svg")
    eager = run(programs, *EAGER, *command, tmp_path / "eager.svg")

    assert (lazy.returncode, eager.returncode) == (0, 0)
    assert (tmp_path / "lazy.svg").read_bytes() == (tmp_path / "eager.svg").read_bytes()


def run_after(
    setup: str, programs: Path, *arguments: str | Path
) -> subprocess.CompletedProcess[str]:
    """Run some code, and then the entry point."""
    code = f"import sys\n{setup}\nfrom memqos_cli.__main__ import main\nmain()"
    return run(programs, "python", "-Pc", code, *arguments)


def test_missing_optional_module_is_explained(programs: Path, tmp_path: Path) -> None:
    snapshot = tmp_path / "node.tar.xz"
    tar = decompress((ROOT / "examples/worker-1/before.tar.gz").read_bytes())
    snapshot.write_bytes(lzma.compress(tar, preset=0))

    result = run_after("sys.modules['_lzma'] = None", programs, "doctor", snapshot)

    assert result.returncode == 3
    assert "cannot decompress" in result.stderr


#: Makes each import fail from the moment at which the command opens a file of the node.
RUN_OUT_OF_MEMORY = """
class NoMemory:
    def find_spec(self, *_):
        raise MemoryError

def fail_from_now_on(event, arguments):
    if event == "open" and "nodes/drifted" in str(arguments[0]):
        sys.meta_path.insert(0, NoMemory())
        raise MemoryError

sys.addaudithook(fail_from_now_on)
"""


def test_lack_of_memory_is_reported_without_another_import(programs: Path) -> None:
    result = run_after(RUN_OUT_OF_MEMORY, programs, *VALIDATE)

    assert result.returncode == 3
    assert "memqos: out of memory\n" in result.stderr


RESOLVE_ALL_IMPORTS = """
import importlib, pkgutil, types
import memqos, memqos_cli
from memqos_cli.lazy_imports import defer_imports

defer_imports([])
for package in (memqos_cli, memqos):
    for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        module = importlib.import_module(found.name)
        for name in list(vars(module)):
            if isinstance(vars(module)[name], types.LazyImportType):
                getattr(module, name)
                print(found.name)
"""


def test_each_lazy_import_resolves_and_the_signal_handler_has_none(programs: Path) -> None:
    result = run(programs, "python", "-Pc", RESOLVE_ALL_IMPORTS)

    assert result.returncode == 0, result.stderr[-2000:]
    assert "memqos_cli.commands.doctor" in result.stdout.split()
    assert "memqos_cli.output.progress" not in result.stdout.split()


# --- the daemons -------------------------------------------------------------------------------


@contextmanager
def daemon(
    programs: Path, program: str, *arguments: str | Path
) -> Iterator[subprocess.Popen[str]]:
    """Start a daemon, with both outputs in one pipe. It is killed if it hangs."""
    with subprocess.Popen(
        [programs / program, *arguments, "--listen=127.0.0.1:0"],
        env=LISTS_IMPORTS,
        stderr=subprocess.STDOUT,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        limit = Timer(120, process.kill)
        limit.start()
        try:
            yield process
        finally:
            limit.cancel()
            process.kill()


def read_until(text: str, lines: Iterable[str] | None) -> str:
    """Return the output up to the end of the next line that contains `text`."""
    output = ""
    for line in lines or ():
        output += line
        if text in line:
            return output
    raise AssertionError(f"ended without {text!r}: {output[-2000:]}")


def scrape_and_stop(process: subprocess.Popen[str], startup: str) -> str:
    """Fetch the metrics, stop the daemon, and return the rest of its output."""
    connection = HTTPConnection(startup.rsplit(maxsplit=1)[-1], timeout=60)
    connection.request("GET", "/metrics")
    assert b"memqos_" in connection.getresponse().read()
    connection.close()
    process.terminate()
    assert process.stdout is not None
    output = process.stdout.read()
    assert process.wait() == 0
    return output


@needs_loopback
@pytest.mark.parametrize("entry_point", MEMQOS, ids=" ".join)
def test_serve_metrics_loads_everything_at_its_start(
    entry_point: tuple[str, ...], programs: Path, tmp_path: Path
) -> None:
    command = ("serve-metrics", "--root", make_cgroup_host(tmp_path / "host"))
    with daemon(programs, *EAGER, *command) as process:
        eager_startup = read_until("serving metrics on", process.stdout)

    with daemon(programs, *entry_point, *command) as process:
        startup = read_until("serving metrics on", process.stdout)
        rest = scrape_and_stop(process, startup)

    assert own_modules(startup) == own_modules(eager_startup)
    assert imported(rest) == set()


@needs_loopback
@pytest.mark.parametrize("entry_point", MEMQOS, ids=" ".join)
def test_watch_oom_loads_everything_at_its_start(
    entry_point: tuple[str, ...], programs: Path, tmp_path: Path
) -> None:
    pressure = "avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
    pod = {"memory.current": 5, "memory.max": "max", "cgroup.events": "populated 1\n"}
    tree = {
        "/": {"memory.pressure": f"some {pressure}full {pressure}"},
        "/kubepods/besteffort/pod1234abcd-0a01": pod,
    }
    config = tmp_path / "oom.yaml"
    config.write_text("apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: 'true'\n")
    command = ["watch-oom", f"--cgroup-root={write_tree(tmp_path / 'cgroup', tree)}"]
    command += [f"--config={config}"]
    command += [f"--{name}={tmp_path / name}" for name in ("textfile", "actions", "record")]

    with daemon(programs, *entry_point, *command) as process:
        startup = read_until("serving metrics on", process.stdout)
        rest = read_until("pod1234abcd-0a01", process.stdout)
        process.send_signal(signal.SIGHUP)
        rest += read_until("reloaded", process.stdout)
        rest += scrape_and_stop(process, startup)

    assert "memqos.oom.handler" in imported(startup)
    assert imported(rest) == set()
