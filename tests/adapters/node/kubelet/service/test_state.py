"""Tests for detecting a running kubelet and memqos-rebaseline.service."""

from pathlib import Path
from shutil import copytree, make_archive

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem
from pyfakefs.helpers import get_uid, set_uid

from memqos import validate_checkpoint
from memqos.adapters import read_validation_input, validate_node
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.kubelet.service.state import (
    KubeletState,
    is_rebaselined,
    read_kubelet_state,
)
from tests.support.docs.examples import EXAMPLES
from tests.support.tools.programs import run_tool


UNIT = "memqos-rebaseline.service"
SERVICE = "[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/bin/true\n"
LOCAL = f"etc/systemd/system/kubelet.service.wants/{UNIT}"
VENDOR = f"usr/lib/systemd/system/kubelet.service.wants/{UNIT}"
LINK = Path("..", UNIT)
DROP_INS = "etc/systemd/system/kubelet.service.d"
COMMAND = "ExecStartPre=-/bin/memqos rebaseline-checkpoint --write\n"
DROP_IN = {f"{DROP_INS}/10.conf": f"[Service]\n{COMMAND}"}
#: The files of a node that has the unit, and whether a re-baseline runs. A path is a link.
LAYOUTS = [
    pytest.param({LOCAL: LINK}, True, id="link"),
    pytest.param({VENDOR: Path("/etc/systemd/system", UNIT)}, True, id="vendor-link"),
    pytest.param({VENDOR: LINK, LOCAL: Path("/dev/null")}, False, id="masked-link"),
    pytest.param({VENDOR: LINK, LOCAL: SERVICE}, False, id="link-behind-a-copy"),
    pytest.param({LOCAL: SERVICE}, False, id="copy"),
    pytest.param({LOCAL: ""}, False, id="empty-file"),
    pytest.param({LOCAL.replace("wants", "requires"): LINK}, True, id="required"),
    pytest.param(DROP_IN, True, id="drop-in"),
    pytest.param({f"{DROP_INS}/x.conf.bak": f"[Service]\n{COMMAND}"}, False, id="backup"),
    pytest.param({f"{DROP_INS}/10.conf": COMMAND}, False, id="drop-in-without-section"),
    pytest.param(DROP_IN | {f"{DROP_INS}/20.conf": "[Service]\nExecStartPre="}, False, id="reset"),
]


def install(root: Path, files: dict[str, Path | str]) -> None:
    units = {f"etc/systemd/system/{name}": SERVICE for name in ("kubelet.service", UNIT)}
    for name, content in {**units, **files}.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, str):
            path.write_text(content)
        else:
            path.symlink_to(str(content))


@pytest.mark.parametrize(("files", "is_enabled"), LAYOUTS)
def test_rebaseline_counts_only_if_systemd_runs_it(
    tmp_path: Path, files: dict[str, Path | str], *, is_enabled: bool
) -> None:
    root = copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    install(root, files)
    archive = make_archive(str(root), "tar", root)

    assert is_rebaselined(Host(root)) is is_enabled
    assert is_rebaselined(open_host(archive)) is is_enabled


@pytest.mark.tools
@pytest.mark.parametrize(("files", "is_enabled"), LAYOUTS)
def test_systemd_wants_the_unit_in_the_same_layouts(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    files: dict[str, Path | str],
    *,
    is_enabled: bool,
) -> None:
    install(tmp_path, files)
    monkeypatch.setenv("SYSTEMD_LOG_LEVEL", "debug")  # This prints the unit's dependencies.

    dump = run_tool("systemd-analyze", "verify", f"--root={tmp_path}", "kubelet.service").stdout

    assert "Unit kubelet.service" in dump
    signs = (f"Wants: {UNIT}", f"Requires: {UNIT}", "rebaseline-checkpoint")
    assert any(sign in dump for sign in signs) is is_enabled


@pytest.mark.parametrize(
    ("files", "program"),
    [({LOCAL: LINK}, "/bin/true"), (DROP_IN, "/bin/memqos")],
    ids=["unit", "drop-in"],
)
def test_rebaseline_on_a_live_node_needs_its_program(
    fs: FakeFilesystem, files: dict[str, Path | str], program: str
) -> None:
    install(Path("/"), files)
    assert not is_rebaselined(Host())

    fs.create_file(program)
    assert is_rebaselined(Host())


def test_unit_that_starts_the_archive_with_another_python_does_not_count(
    fs: FakeFilesystem,
) -> None:
    install(Path("/"), {LOCAL: LINK})
    command = "/usr/bin/python3 /usr/local/bin/memqos rebaseline-checkpoint --write"
    Path(f"/{LOCAL}").write_text(SERVICE.replace("/bin/true", command))
    fs.create_file("/usr/bin/python3")
    fs.create_file("/opt/memqos/bin/memqos")
    fs.create_symlink("/usr/local/bin/memqos", "/opt/memqos/bin/memqos")
    assert is_rebaselined(Host())

    fs.create_file("/opt/memqos/memqos.cdx.json")
    assert not is_rebaselined(Host())


def test_marker_of_a_snapshot_does_not_count_on_a_live_node(fs: FakeFilesystem) -> None:
    fs.create_file(f"/{LOCAL}")

    assert not is_rebaselined(Host())


@pytest.mark.parametrize(("directory", "unit"), [("usr/lib", "microshift"), ("lib", "rke2-agent")])
def test_rebaseline_counts_only_if_the_unit_that_runs_kubelet_wants_it(
    directory: str, unit: str, fs: FakeFilesystem
) -> None:
    fs.create_file("/bin/true")
    fs.create_file(f"/{directory}/systemd/system/{unit}.service")
    fs.create_file(f"/etc/systemd/system/{UNIT}", contents=SERVICE)
    fs.create_symlink(f"/etc/systemd/system/kubelet.service.wants/{UNIT}", f"../{UNIT}")
    assert not is_rebaselined(Host())

    fs.create_symlink(f"/etc/systemd/system/{unit}.service.wants/{UNIT}", f"../{UNIT}")
    assert is_rebaselined(Host())


@pytest.mark.parametrize("mask", [None, "empty", "link", "dependency", "outside-search-path"])
def test_enabled_unit_removes_the_reboot_risk_unless_it_is_masked(
    tmp_path: Path, mask: str | None
) -> None:
    root = copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    name = "memqos-rebaseline.service"
    vendor, local = root / "usr/lib/systemd/system", root / "etc/systemd/system"
    wants = local / "kubelet.service.wants"
    for directory in (vendor, wants):
        directory.mkdir(parents=True)
    (vendor / name).write_text((EXAMPLES / "systemd" / name).read_text())
    (wants / name).symlink_to(f"/usr/lib/systemd/system/{name}")
    if mask == "empty":
        (local / name).touch()
    elif mask == "link":
        (local / name).symlink_to("/dev/null")
    elif mask == "dependency":
        (wants / name).unlink()
        (wants / name).touch()
    elif mask == "outside-search-path":
        (vendor / name).rename(root / name)
        (wants / name).unlink()
        (wants / name).symlink_to(f"/{name}")

    for validation in (validate_node(root), validate_checkpoint(read_validation_input(root))):
        assert (validation.reboot_risk is None) == (mask is None)


@pytest.mark.parametrize(
    "files",
    [
        pytest.param({LOCAL.replace("etc/", "run/"): LINK}, id="gone-after-a-reboot"),
        pytest.param(
            {f"{DROP_INS}/10.conf": f"[Service]\n{COMMAND.replace(' --write', '')}"}, id="dry-run"
        ),
    ],
)
def test_rebaseline_does_not_count_if_the_next_boot_writes_nothing(
    tmp_path: Path, files: dict[str, Path | str]
) -> None:
    install(tmp_path, files)

    assert not is_rebaselined(Host(tmp_path))


@pytest.mark.parametrize(("content", "is_enabled"), [("", True), (SERVICE, False)])
def test_marker_of_a_snapshot_counts_only_if_it_is_empty(
    fs: FakeFilesystem, content: str, *, is_enabled: bool
) -> None:
    fs.create_file(f"/copy/{LOCAL}", contents=content)

    assert is_rebaselined(Host("/copy")) is is_enabled


@pytest.mark.parametrize("target", ["/opt/removed.service", "/etc/systemd"])
def test_link_to_no_unit_file_is_not_enabled(tmp_path: Path, target: str) -> None:
    install(tmp_path, {LOCAL: LINK, f"etc/systemd/system/{UNIT}": Path(target)})

    assert not is_rebaselined(Host(tmp_path))


def test_unit_that_only_root_can_read_is_not_masked(fs: FakeFilesystem) -> None:
    fs.create_file(f"/etc/systemd/system/{UNIT}", contents=SERVICE, st_mode=0o100600)
    fs.create_symlink(f"/{LOCAL}", LINK)
    set_uid(get_uid() + 1)  # The fixture restores the user.

    assert is_rebaselined(Host())


@pytest.mark.parametrize(
    ("running", "age", "expected"),
    [
        ("true\n", "90\n", KubeletState(True, 90)),
        ("true", "-1", KubeletState(True)),
        ("false", "", KubeletState(False)),
        ("yes", "", KubeletState(None)),
    ],
)
def test_recorded_state_counts_only_in_a_snapshot(
    fs: FakeFilesystem, running: str, age: str, expected: KubeletState
) -> None:
    for root in ("", "/copy"):
        fs.create_file(f"{root}/memqos/kubelet-running", contents=running)
        fs.create_file(f"{root}/memqos/kubelet-age", contents=age)

    assert read_kubelet_state(Host("/copy")) == expected
    assert read_kubelet_state(Host()) == KubeletState(None)


def add_process(fs: FakeFilesystem, pid: int, name: str, start_seconds: int = 0) -> None:
    files = {
        "comm": name,
        "cmdline": f"/usr/bin/{name}\0",
        "status": f"Name:\t{name}\nUid:\t0\t0\t0\t0\nNSpid:\t{pid}\n",
        "cgroup": f"0::/system.slice/{name}.service\n",
        "stat": f"{pid} ({name}) S {'0 ' * 18}{start_seconds * 100}",
    }
    for file, content in files.items():
        fs.create_file(f"/proc/{pid}/{file}", contents=content)


@pytest.mark.parametrize(
    ("uptime", "age"), [("130.50 0.00", 30), ("100.00 0.00", 0), ("99.00 0.00", None), ("", None)]
)
def test_age_is_the_uptime_minus_the_start_time(
    fs: FakeFilesystem, uptime: str, age: int | None
) -> None:
    add_process(fs, 1, "systemd")
    add_process(fs, 700, "kubelet", start_seconds=100)
    fs.create_file("/proc/uptime", contents=uptime)

    assert read_kubelet_state(Host()) == KubeletState(True, age)


def test_kubelet_is_down_only_on_a_machine_where_it_has_run(fs: FakeFilesystem) -> None:
    add_process(fs, 1, "systemd")
    add_process(fs, 2, "kthreadd")
    assert read_kubelet_state(Host()) == KubeletState(None)

    fs.create_dir("/var/lib/kubelet")
    assert read_kubelet_state(Host()) == KubeletState(False)
