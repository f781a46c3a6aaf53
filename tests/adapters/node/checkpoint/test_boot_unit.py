"""Test the unit that --print-unit prints, and the installations that it refuses."""

import os
from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem
from pyfakefs.helpers import set_uid

from memqos.adapters.node.checkpoint.boot_unit import check_installation, render_unit
from memqos.errors import InputError
from tests.support.docs.examples import SYSTEMD


PROGRAM = ("/usr/local/bin/memqos",)
ROOT_DIR = "/var/lib/kubelet"


def test_default_unit_is_the_example() -> None:
    example = (SYSTEMD / "memqos-rebaseline.service").read_text()

    assert render_unit(PROGRAM, ROOT_DIR, "kubelet") == example


def test_unit_has_the_program_root_directory_and_service_of_the_node() -> None:
    unit = render_unit(("/usr/bin/python3", "-m", "memqos_cli"), "/data/k", "node", ("--a", "1"))

    assert ROOT_DIR not in unit
    assert (
        "\nExecStart=/usr/bin/python3 -m memqos_cli rebaseline-checkpoint --a 1 --write " in unit
    )
    assert "\nConditionPathExists=/data/k/memory_manager_state\n" in unit
    assert "\nBefore=node.service " in unit
    assert unit.endswith("\nWantedBy=node.service\n")


@pytest.mark.parametrize("root_dir", ["/a b", "/a\nExecStart=/x", "/%h", "/home/kubelet"])
def test_root_directory_that_the_unit_cannot_use_is_refused(root_dir: str) -> None:
    with pytest.raises(InputError):
        render_unit(PROGRAM, root_dir, "kubelet")


@pytest.fixture
def installed(fs: FakeFilesystem) -> FakeFilesystem:
    """Create /bin/memqos, a link to /opt/app/memqos, with everything owned by root."""
    set_uid(0)  # pyfakefs resets it after the test
    fs.create_file("/opt/app/memqos")
    fs.create_symlink("/bin/memqos", "../opt/app/memqos")
    for path in ("/", "/bin", "/opt", "/opt/app", "/opt/app/memqos"):
        os.chown(path, 0, 0)
        Path(path).chmod(0o755)
    return fs


@pytest.mark.usefixtures("installed")
def test_installation_that_only_root_can_change_is_accepted() -> None:
    assert check_installation(["/bin/memqos", "/opt/app"], ROOT_DIR) is None


@pytest.mark.usefixtures("installed")
@pytest.mark.parametrize("path", ["/bin", "/opt", "/opt/app/memqos"])
@pytest.mark.parametrize(("owner", "mode"), [(1000, 0o755), (0, 0o775), (0, 0o757)])
def test_installation_that_another_user_can_change_is_refused(
    path: str, owner: int, mode: int
) -> None:
    Path(path).chmod(mode)
    os.chown(path, owner, 0)

    assert str(check_installation(["/bin/memqos"], ROOT_DIR)).endswith(f" {path}")


def test_link_into_a_hidden_directory_is_refused(installed: FakeFilesystem) -> None:
    installed.create_file("/root/memqos")
    installed.create_symlink("/opt/app/link", "/root/memqos")

    assert "hides /root" in str(check_installation(["/opt/app"], ROOT_DIR))
