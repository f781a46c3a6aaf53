"""The chart directory never has a login, and what a scan finds in it is whole."""

import base64
import json
import os
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path
from threading import Barrier, Event

import pytest

from memqos.adapters.repository import tools
from tests.support.commands.program import PROGRAM
from tests.support.repository.chart_servers import (
    ALLOW_LOOPBACK,
    STORE,
    application,
    download,
    outcomes,
    packed_chart,
)
from tests.support.repository.repositories import limits, plan, unrendered, write_files
from tests.support.tools.programs import tool


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

FIRST_LAYOUT = Path(__file__).parents[3] / "data/stored/e620f510c/charts"
NAMES = ("a", "b", "c")


@pytest.fixture(autouse=True)
def temporary(tmp_path_factory, monkeypatch):
    directory = tmp_path_factory.mktemp("temporary")
    monkeypatch.setenv("TMPDIR", str(directory))
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    return directory


@pytest.fixture
def private_site(site, tmp_path_factory, monkeypatch):
    """Serve three charts to a user who has logged in, and declare a release of each."""
    site.authorization = f"Basic {base64.b64encode(b'user:hunter2').decode()}"
    logins = tmp_path_factory.mktemp("helm") / "repositories.yaml"
    logins.write_text(f"repositories: [{{url: '{site.url}', username: user, password: hunter2}}]")
    monkeypatch.setenv("HELM_REPOSITORY_CONFIG", str(logins))
    for name in NAMES:
        site.add(name, "1.0.0")
        write_files(
            {f"{name}.json": application(name, site.url, "1.x" if name == "a" else "1.0.0")}
        )
    return site


@contextmanager
def running_download():
    command = [PROGRAM, "download-charts", "--chart-dir", STORE, ALLOW_LOOPBACK, "--use-logins"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def files_in(directory):
    return [path for path in Path(directory).rglob("*") if path.is_file()]


def names_in(directory):
    return [path.name for path in Path(directory).iterdir()]


def has_password(directory):
    return any(b"hunter2" in file.read_bytes() for file in files_in(directory))


def planned():
    result = plan("--chart-dir", STORE)
    return result.code, sorted(limits(result).values())


@pytest.mark.parametrize("path", ["/index.yaml", "/a-1.0.0.tgz", "/c-1.0.0.tgz"])
def test_killed_download_leaves_no_login_and_the_next_one_cleans_up(path, private_site, temporary):
    response, private_site.responses[path] = private_site.responses[path], private_site.stall
    with running_download():
        assert private_site.stalled.wait(60)

    assert not has_password(STORE)
    assert planned()[0] == 3

    private_site.responses[path] = response
    assert download(ALLOW_LOOPBACK, "--use-logins").code == 0
    assert planned() == (0, [100, 100, 100])
    assert names_in(STORE) == ["v2"]
    assert not has_password(STORE)
    assert names_in(temporary) == []


def test_login_that_an_earlier_version_has_left_is_removed():
    write_files({f"{STORE}/.partial-1a2b/tmp/repositories.yaml": "hunter2", "a.yaml": "{}"})

    assert download().code == 0
    assert names_in(STORE) == []


def test_temporary_directory_in_the_chart_directory_is_refused(private_site, temporary):
    result = download("--chart-dir", str(temporary), ALLOW_LOOPBACK, "--use-logins")

    assert result.code == 3
    assert private_site.requests == []


def test_three_downloads_share_a_directory_with_a_plan(private_site):
    assert download(ALLOW_LOOPBACK, "--use-logins").code == 0
    newer = packed_chart("a", "1.1.0", "200Mi")
    all_waiting, released = Barrier(4, timeout=60), Event()

    def answer_when_released(request):
        all_waiting.wait()
        released.wait(60)
        private_site.responses[request.path] = newer
        private_site.answer(request)

    private_site.add("a", "1.1.0", answer_when_released)
    with running_download() as first, running_download() as second, running_download() as third:
        all_waiting.wait()
        assert planned() == (0, [100, 100, 100])
        released.set()
        assert planned() in ((0, [100, 100, 100]), (0, [100, 100, 200]))
        assert [process.wait(60) for process in (first, second, third)] == [0, 0, 0]

    assert planned() == (0, [100, 100, 200])
    assert names_in(STORE) == ["v2"]
    assert not has_password(STORE)


@pytest.mark.parametrize("damage", [Path.unlink, lambda file: file.write_text("")])
def test_each_lost_or_empty_file_leaves_the_plan_open_until_the_next_download(damage, site):
    site.add("web", "1.0.0")
    write_files({"web.json": application("web", site.url)})
    download(ALLOW_LOOPBACK)
    files = files_in(STORE)
    assert len(files) == 4

    for file in files:
        damage(file)

        assert list(unrendered(plan("--chart-dir", STORE)).values()) == ["missing-chart"]
        assert download(ALLOW_LOOPBACK).code == 0
        assert planned() == (0, [100])


def test_copy_without_times_and_modes_needs_no_server(site):
    site.add("web", "1.0.0")
    write_files({"web.json": application("web", site.url)})
    download(ALLOW_LOOPBACK, "--chart-dir", "../original")
    shutil.copytree("../original", STORE, copy_function=shutil.copyfile)
    site.responses.clear()

    assert download(ALLOW_LOOPBACK).code == 0
    assert planned() == (0, [100])


def test_first_layout_needs_no_server():
    shutil.copytree(FIRST_LAYOUT, STORE)
    write_files({"web.json": application("web", "http://127.0.0.1:18879")})

    assert [item["cached"] for item in download().json["charts"]] == [True]
    assert planned() == (0, [100])


@pytest.mark.parametrize(
    ("stated", "outcome"), [("9.9.9", "wrong-version"), ("v1.0.0+a", "v1.0.0+a"), ("1.0", "1.0")]
)
def test_archive_must_have_the_pinned_version(stated, outcome, site):
    site.add("web", "1.0.0", packed_chart("web", stated))
    write_files({"web.json": application("web", site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == {"web": outcome}
    assert planned()[0] == (3 if outcome == "wrong-version" else 0)


def test_server_that_hangs_costs_one_time_limit(site, monkeypatch):
    names = [f"chart{number}" for number in range(20)]
    clock = [0]
    monkeypatch.setattr(tools, "monotonic", lambda: clock[0])

    def pass_the_limit():
        clock[0] += tools.MAX_SECONDS

    all_waiting = Barrier(8, pass_the_limit, timeout=60)

    def hang(request):
        all_waiting.wait()
        site.stall(request)

    for name in names:
        site.add(name, "1.0.0", hang)
        write_files({f"{name}.json": application(name, site.url)})

    assert outcomes(download(ALLOW_LOOPBACK)) == dict.fromkeys(names, "timeout")
    assert clock == [tools.MAX_SECONDS]


@pytest.mark.root
@pytest.mark.parametrize("full", ["store", "temporary"])
def test_full_disk_is_reported_as_such(full, site, temporary):
    site.add("web", "1.0.0", packed_chart("web", "1.0.0", files={"data": os.urandom(1 << 20)}))
    write_files({"web.json": application("web", site.url)})
    directory = Path(STORE) if full == "store" else temporary
    directory.mkdir(exist_ok=True)
    script = 'mount -t tmpfs -o size=256k tmpfs "$0" && exec "$@"'
    command = [PROGRAM, "download-charts", "--chart-dir", STORE, ALLOW_LOOPBACK, "-o", "json"]

    result = subprocess.run(
        [tool("unshare"), "--mount", "sh", "-c", script, directory, *command],
        capture_output=True,
        check=False,
        timeout=60,
    )

    assert result.returncode == 3
    assert json.loads(result.stdout)["charts"][0]["problem"] == "disk-full"
