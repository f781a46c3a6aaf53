"""What watch-oom stands on: recording, serving metrics, signals, systemd."""

import errno
import json
import os
import resource
import select
import shlex
import signal
import socket
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from memqos.adapters import metrics_server
from memqos.adapters import process as self_protection
from memqos.adapters.metrics_server import MetricsServer
from memqos.adapters.oom import hooks
from memqos.adapters.oom import reader as oom_files
from memqos.adapters.oom.reader import (
    list_layout_cgroups,
    read_attributes,
    read_layout,
    read_preferences,
    read_recording,
)
from memqos.adapters.oom.recorder import Recorder
from memqos.adapters.oom.watcher import Watcher
from memqos.adapters.process import notify
from memqos.errors import HostIOError, InputError
from memqos.oom import OOMClass, Preference, Sample, detect_layout, parse_config
from memqos.oom.layout import CgroupSelector
from tests.support.network import needs_loopback


class TestReadLayout:
    """Only what the layout names is read."""

    def test_parts(self, tmp_path: Path) -> None:
        """Directories of a part, those that match, and the root; what is missing is empty."""
        for name in ("system/a", "system/b", "other/c", "kubepods"):
            (tmp_path / name).mkdir(parents=True)
            (tmp_path / name / "memory.current").write_text("1\n")
        (tmp_path / "memory.current").write_text("9\n")
        (tmp_path / "system/link").symlink_to("a")
        parts = (
            CgroupSelector("system", OOMClass.SYSTEM, each=True, skip="b"),
            CgroupSelector("kubepods", OOMClass.GUARANTEED),
            CgroupSelector("gone", OOMClass.GUARANTEED),
            CgroupSelector("gone", OOMClass.GUARANTEED, each=True),
        )
        assert read_layout(str(tmp_path), parts, ("memory.current", "memory.max")) == {
            "": {"memory.current": "9\n"},
            "system/a": {"memory.current": "1\n"},
            "kubepods": {"memory.current": "1\n"},
            "gone": {},
        }

    def test_groups(self, tmp_path: Path) -> None:
        """Down to pods and services; a mount that is not there is an error."""
        pods = "kubelet.slice/kubelet-kubepods.slice"
        (tmp_path / pods / "kubelet-kubepods-pod1.slice").mkdir(parents=True)
        (tmp_path / "system.slice/a.service/x").mkdir(parents=True)
        (tmp_path / "file").write_text("")
        found = ["kubelet.slice", "system.slice", pods, "system.slice/a.service"]
        assert list_layout_cgroups(str(tmp_path)) == found
        with pytest.raises(HostIOError, match="No such file"):
            list_layout_cgroups(str(tmp_path / "gone"))


class TestFollowLayout:
    """A watcher may start before kubelet has made its cgroups."""

    @pytest.fixture
    def node(self, tmp_path: Path) -> Path:
        """Return a mount where systemd runs, and kubelet does not."""
        for name in ("init.scope", "system.slice"):
            (tmp_path / "mount" / name).mkdir(parents=True)
        return tmp_path / "mount"

    @staticmethod
    def watcher(node: Path, name: str = "auto") -> Watcher:
        """Make one that starts now."""
        detect = partial(detect_layout, name=name)
        return Watcher(mount=str(node), detect=detect, config=parse_config(), record=True)

    def test_it_cannot_be_told(self, node: Path) -> None:
        """Where both drivers' cgroups stand, or none can be listed, the last layout stays."""
        (node / "kubepods.slice").mkdir()
        watcher = self.watcher(node)
        (node / "kubepods").mkdir()
        watcher.observe()
        assert watcher.layout.name == "systemd"
        node.rename(node.with_name("gone"))
        watcher.observe()
        assert watcher.layout.name == "systemd"

    def test_it_was_named(self, node: Path) -> None:
        """Then the other driver's pods are not taken for its own."""
        watcher = self.watcher(node, "cgroupfs")
        (node / "kubepods.slice").mkdir()
        watcher.observe()
        assert watcher.layout.name == "cgroupfs"


class TestRecorder:
    """A recording is whole lines, whatever happens."""

    def test_is_read_back(self, tmp_path: Path) -> None:
        """What was added is what replay-oom sees."""
        path = tmp_path / "r.jsonl"
        recorder = Recorder(str(path), limit=1 << 20)
        tree = {"system": {"memory.current": "1\n"}}
        recorder.add(Sample(0.5, tree, {"proc/meminfo": "x"}, time=1e9))
        recorder.close()
        (sample,) = read_recording(str(path))
        assert (sample.seconds, sample.time) == (0.5, 1e9)
        assert sample.tree == {"system": {"memory.current": "1\n"}}
        assert sample.proc == {"proc/meminfo": "x"}
        assert path.stat().st_mode & 0o777 == 0o600

    def test_rotates(self, tmp_path: Path) -> None:
        """At the limit the file moves to .1; no line is lost or halved."""
        path = tmp_path / "r.jsonl"
        recorder = Recorder(str(path), limit=100)
        for number in range(3):
            recorder.add(Sample(float(number), {"a" * 30: {}}, {}))
        recorder.close()
        found = [json.loads(line)["t"] for line in path.read_text().splitlines()]
        before = [json.loads(line)["t"] for line in Path(f"{path}.1").read_text().splitlines()]
        assert (before, found) == ([1.0], [2.0])

    def test_no_room(self, tmp_path: Path) -> None:
        """Half a line is taken back."""
        path = tmp_path / "r.jsonl"
        recorder = Recorder(str(path), limit=1 << 20)
        recorder.add(Sample(0.0, {}, {}))
        before = path.read_bytes()
        limits = resource.getrlimit(resource.RLIMIT_FSIZE)
        ignored = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        try:
            resource.setrlimit(resource.RLIMIT_FSIZE, (len(before) + 5, limits[1]))
            with pytest.raises(HostIOError):
                recorder.add(Sample(1.0, {}, {}))
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
            signal.signal(signal.SIGXFSZ, ignored)
        assert path.read_bytes() == before
        recorder.close()

    def test_rotation_fails(self, tmp_path: Path) -> None:
        """The number of the descriptor is not used again, and recording begins anew."""
        path = tmp_path / "r.jsonl"
        recorder = Recorder(str(path), limit=60)
        recorder.add(Sample(0.0, {"a" * 30: {}}, {}))
        (tmp_path / "r.jsonl.1").mkdir()
        with pytest.raises(HostIOError):
            recorder.add(Sample(1.0, {"a" * 30: {}}, {}))
        (tmp_path / "r.jsonl.1").rmdir()
        other = tmp_path / "other"
        with other.open("w"):
            recorder.add(Sample(2.0, {"a" * 30: {}}, {}))
            recorder.close()
            recorder.close()
        assert other.read_text() == ""
        assert [json.loads(line)["t"] for line in path.read_text().splitlines()] == [2.0]

    @pytest.mark.parametrize("gone", ["renamed", "removed"])
    def test_the_name_is_taken_away(self, gone: str, tmp_path: Path) -> None:
        """As by logrotate: a new file is begun under the name."""
        path = tmp_path / "r.jsonl"
        recorder = Recorder(str(path), limit=1 << 20)
        recorder.add(Sample(0.0, {}, {}))
        path.rename(tmp_path / "old") if gone == "renamed" else path.unlink()
        recorder.add(Sample(1.0, {}, {}))
        recorder.close()
        assert [json.loads(line)["t"] for line in path.read_text().splitlines()] == [1.0]

    @pytest.mark.parametrize("size", [0, 1, 3, 20, 100_000])
    def test_half_a_line(self, size: int, tmp_path: Path) -> None:
        """What a power loss has left of the last line is cut off."""
        path = tmp_path / "r.jsonl"
        line = json.dumps({"t": 0.0, "tree": {"a" * 200_000: {}}}, separators=(",", ":"))
        path.write_text(f"{line}\n{line[:size]}")
        recorder = Recorder(str(path), limit=1 << 30)
        recorder.add(Sample(1.0, {}, {}))
        recorder.close()
        assert [json.loads(line)["t"] for line in path.read_text().splitlines()] == [0.0, 1.0]
        path.write_text(line[:size])
        recorder = Recorder(str(path), limit=1 << 30)
        recorder.close()
        assert path.read_text() == ""

    @pytest.mark.parametrize(
        "text", ["x", "apiVersion: v1alpha1\nkind: OOMConfig\n", '{"id":"0"}\n']
    )
    def test_another_file(self, text: str, tmp_path: Path) -> None:
        """It is not appended to."""
        path = tmp_path / "precious"
        path.write_text(text)
        with pytest.raises(HostIOError, match="is not a recording"):
            Recorder(str(path), limit=1)
        assert path.read_text() == text

    @pytest.mark.parametrize("is_read", [False, True])
    def test_fifo(self, tmp_path: Path, is_read: bool) -> None:
        """It cannot be rotated, and its reader might never read: refused, and not waited for."""
        path = tmp_path / "fifo"
        os.mkfifo(path)
        reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK) if is_read else None
        try:
            with pytest.raises(HostIOError, match="is not a regular file"):
                Recorder(str(path), limit=1)
        finally:
            if reader is not None:
                os.close(reader)


@needs_loopback
class TestMetricsServer:
    """Prometheus scrapes it."""

    @pytest.fixture
    def server(self) -> Iterator[MetricsServer]:
        """Serve one line."""
        with closing(MetricsServer("127.0.0.1", 0, lambda: "memqos_x 1\n")) as server:
            yield server

    def test_metrics(self, server: MetricsServer) -> None:
        """The text of the last cycle, and 404 for the rest."""
        with urllib.request.urlopen(f"http://{server.endpoint}/metrics") as answer:
            assert answer.read() == b"memqos_x 1\n"
            assert answer.headers["Content-Type"].startswith("text/plain; version=0.0.4")
        with pytest.raises(urllib.error.HTTPError) as failed:
            urllib.request.urlopen(f"http://{server.endpoint}/")
        failed.value.close()
        assert failed.value.code == 404
        with pytest.raises(HostIOError, match="in use"):
            MetricsServer("127.0.0.1", server.port, str)

    @pytest.mark.parametrize("address", ["::1", "::"])
    def test_ipv6(self, address: str) -> None:
        """An address of the other family, told in brackets, as in a URL."""
        try:
            with socket.socket(socket.AF_INET6) as probe:
                probe.bind(("::1", 0))
        except OSError as error:
            pytest.skip(f"no IPv6 here: {error}")
        with closing(MetricsServer(address, 0, lambda: "memqos_x 1\n")) as server:
            assert server.endpoint == f"[{address}]:{server.port}"
            with urllib.request.urlopen(f"http://[::1]:{server.port}/metrics") as answer:
                assert answer.read() == b"memqos_x 1\n"
            with pytest.raises(HostIOError, match=rf"^\[{address}\]:{server.port}: .*in use"):
                MetricsServer(address, server.port, str)

    def test_no_ipv6(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """A kernel without it knows no such sockets."""

        def refuse(family: int, *_: object) -> None:
            assert family == socket.AF_INET6
            raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))

        monkeypatch.setattr(socket, "socket", refuse)
        with pytest.raises(HostIOError) as failed:
            MetricsServer("::1", 9810, str)
        assert str(failed.value) == "[::1]:9810: Address family not supported by protocol"

    def test_clients_that_fail(self, capfd: pytest.CaptureFixture[str]) -> None:
        """No traceback: one for each broken scrape would drown the kills."""
        asked = threading.Event()

        def render() -> str:
            asked.set()
            raise ValueError

        with (
            closing(MetricsServer("127.0.0.1", 0, render)) as server,
            socket.create_connection(("127.0.0.1", server.port), 20) as client,
        ):
            client.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
            assert client.recv(1) == b""
        assert asked.is_set()
        assert capfd.readouterr().err == ""

    def test_many_clients(self, server: MetricsServer) -> None:
        """A scrape is answered while 100 say nothing; of these, the last 15 may stay."""
        place = ("127.0.0.1", server.port)
        with ExitStack() as stack:
            slow = [stack.enter_context(socket.create_connection(place, 60)) for _ in range(100)]
            with urllib.request.urlopen(f"http://{server.endpoint}/metrics") as answer:
                assert answer.read() == b"memqos_x 1\n"
            for client in slow[:85]:
                assert client.recv(1) == b""
            slow[-1].sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
            assert slow[-1].recv(12) == b"HTTP/1.0 200"

    def test_a_request_has_one_deadline(
        self, server: MetricsServer, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """A client that says something now and then is sent away, too."""
        seconds = count(step=2.0)  # between one look at the clock and the next
        monkeypatch.setattr(metrics_server, "monotonic", lambda: next(seconds))
        with (
            suppress(ConnectionError),
            socket.create_connection(("127.0.0.1", server.port), 60) as slow,
        ):
            while not select.select([slow], [], [], 0.1)[0]:
                slow.sendall(b"X")
            assert slow.recv(1) == b""

    def test_no_thread(self, server: MetricsServer, monkeypatch: pytest.MonkeyPatch) -> None:
        """Where none can be started for a while, there is room again afterwards."""
        start = threading.Thread.start

        def refuse(_thread: threading.Thread) -> None:
            raise RuntimeError

        monkeypatch.setattr(threading.Thread, "start", refuse)
        for _ in range(20):
            with socket.create_connection(("127.0.0.1", server.port), 20) as client:
                assert client.recv(1) == b""
        monkeypatch.setattr(threading.Thread, "start", start)
        with urllib.request.urlopen(f"http://{server.endpoint}/metrics") as answer:
            assert answer.read() == b"memqos_x 1\n"

    def test_no_name_is_looked_up(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """It would wait for DNS, which a node that starves may not answer."""
        monkeypatch.setattr(socket, "getfqdn", lambda *_: pytest.fail("asks for its name"))
        MetricsServer("127.0.0.1", 0, str).close()


class TestSystemd:
    """sd_notify(3)."""

    @pytest.mark.parametrize("abstract", [False, True])
    def test_notify(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, abstract: bool) -> None:
        """A datagram to the socket that systemd names, in a file or an abstract one."""
        name = f"@memqos-test-{os.getpid()}" if abstract else str(tmp_path / "s")
        monkeypatch.setenv("NOTIFY_SOCKET", name)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
            server.bind(f"\0{name[1:]}" if abstract else name)
            notify("READY=1")
            assert server.recv(64) == b"READY=1"

    def test_nobody_reads(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        """A full socket is not waited for."""
        path = tmp_path / "s"
        monkeypatch.setenv("NOTIFY_SOCKET", str(path))
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
            server.bind(str(path))

            def fill() -> None:
                for _ in range(2_000):
                    notify("WATCHDOG=1")

            thread = threading.Thread(target=fill, daemon=True)
            thread.start()
            thread.join(20)
            assert not thread.is_alive()

    def test_nobody_listens(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        """Without systemd nothing happens."""
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "s"))
        notify("READY=1")
        monkeypatch.delenv("NOTIFY_SOCKET")
        notify("READY=1")


UID = "5f0c9a1e-0000-4000-8000-00000000000a"


class TestPreferences:
    """A file of the operator, and what cgroups say of themselves."""

    def test_file(self, tmp_path: Path) -> None:
        """A fault names the file and the line."""
        path = tmp_path / "pods"
        assert read_preferences(None) == {}
        path.write_text(f"{UID} never\n")
        assert read_preferences(str(path)) == {UID: Preference.NEVER}
        path.write_bytes(b"# \xff\n\xff\n")
        with pytest.raises(InputError, match=f"{path}: line 2: expected a pod's UID"):
            read_preferences(str(path))
        with pytest.raises(HostIOError, match="No such file"):
            read_preferences(str(tmp_path / "gone"))

    @pytest.mark.parametrize(
        ("owner", "expected"),
        [
            (0, ("user.oomd_omit", "trusted.oomd_prefer")),
            (1000, ("trusted.oomd_prefer",)),
            (None, ()),
        ],
    )
    def test_attributes(
        self, monkeypatch: pytest.MonkeyPatch, owner: int | None, expected: tuple[str, ...]
    ) -> None:
        """Only "1" is set, errors are not, and user.… counts on root's directories only."""
        texts = {"user.oomd_omit": b"1", "trusted.oomd_prefer": b"1", "user.oomd_avoid": b"0"}

        def stat(path: str) -> SimpleNamespace:
            assert path == "/mount/system/x"
            if owner is None:
                raise FileNotFoundError
            return SimpleNamespace(st_uid=owner)

        def getxattr(path: str, name: str) -> bytes:
            assert path == "/mount/system/x"
            if name not in texts:
                raise OSError(errno.ENODATA, "No data available")
            return texts[name]

        fake = SimpleNamespace(path=os.path, stat=stat, getxattr=getxattr)
        monkeypatch.setattr(oom_files, "os", fake)
        assert read_attributes("/mount", "system/x") == expected

    def test_attributes_of_a_real_directory(self, tmp_path: Path) -> None:
        """Without any, on whatever file system this is."""
        assert read_attributes(str(tmp_path), "") == ()
        assert read_attributes(str(tmp_path), "gone") == ()


@pytest.fixture
def oom_score(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Return a file that stands for /proc/self/oom_score_adj."""
    place = tmp_path / "oom_score_adj"
    monkeypatch.setattr(self_protection, "_OOM_SCORE", str(place))
    return place


@pytest.mark.parametrize(
    ("before", "after"), [("-900\n", "0"), ("0\n", "0\n"), ("999\n", "999\n"), (None, None)]
)
def test_hooks_get_no_lowered_score(
    oom_score: Path, tmp_path: Path, before: str | None, after: str | None
) -> None:
    """A hook gives up a score that protects it, keeps any other, and runs in any case."""
    if before is not None:
        oom_score.write_text(before)
    command = f"touch {tmp_path}/ran"
    assert hooks.run_hook(command, 20, victim="/v", outcome="") is None
    assert (tmp_path / "ran").exists()
    assert (oom_score.read_text() if oom_score.exists() else None) == after


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("true", None),
        (" ", "the command is empty"),
        ("sh -c 'exit 3'", "exit status 3"),
        ("sh -c 'kill -9 $$'", "terminated by signal 9"),
    ],
)
def test_hooks_that_fail_are_told(command: str, expected: str | None) -> None:
    """That a hook did not do its work is no secret."""
    assert hooks.run_hook(command, 20, victim="/v", outcome="") == expected


def test_a_hook_that_does_not_start(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its program may lie on a disk that does not answer; the kill does not wait for that."""
    answers = threading.Event()

    def start(*_: object, **__: object) -> None:
        answers.wait()
        raise OSError

    monkeypatch.setattr(hooks, "_EXIT_WAIT_SECONDS", 0)
    monkeypatch.setattr(subprocess, "Popen", start)
    assert hooks.run_hook("true", 0.01, victim="/v", outcome="") == "did not start within 0.01 s"
    answers.set()


@pytest.mark.parametrize(
    ("script", "problem"),
    [
        ("sleep 1000 > {} &", None),
        ("sleep 1000 > {} & wait", "timed out after 1 s, and was killed"),
        ("setsid sleep 1000 > {} & wait; sleep 1000", "timed out after 1 s, and was killed"),
        ("setsid setsid -f sleep 1000 > {}; sleep 1000", "timed out after 1 s, and was killed"),
    ],
)
def test_hooks_end_whole(tmp_path: Path, script: str, problem: str | None) -> None:
    """What they have started ends too: it would pile up, kill by kill."""
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    descriptor = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
    try:
        command = shlex.join(["sh", "-c", script.format(fifo)])
        seconds = 60 if problem is None else 1
        assert hooks.run_hook(command, seconds, victim="/v", outcome="") == problem
        os.set_blocking(descriptor, True)
        assert os.read(descriptor, 1) == b""  # nobody has it open any more
    finally:
        os.close(descriptor)
