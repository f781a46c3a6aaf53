"""Verify the properties of the guest that the other tests rely on."""

import re

import pytest

import memqos
from tests.support.cluster.control_plane import free_port
from tests.support.guest.image import locked
from tests.support.guest.machine import RUN, Guest, GuestError, GuestResult


FACTS = """
uname -r > release
cp /proc/iomem /proc/pressure/memory /sys/fs/cgroup/cgroup.controllers .
stat -f -c %T /sys/fs/cgroup > cgroup
cat /sys/devices/system/node/online > nodes
grep -h MemTotal /sys/devices/system/node/node*/meminfo > totals
memqos --version > version
echo +memory > /sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/test
(echo $BASHPID > /sys/fs/cgroup/test/cgroup.procs; exec memtool anon 32 > progress) &
until grep -qs touched_mib=32 progress; do sleep 0.1; done
grep '^anon ' /sys/fs/cgroup/test/memory.stat > held
cat "$1" > given
exit 7
"""


@pytest.fixture(scope="module")
def facts(guest: Guest) -> GuestResult:
    """Boot once and collect system information."""
    return guest.run(FACTS, "/job/in/some/file", files={"some/file": b"\0 bytes"})


def test_script_receives_inputs_and_returns_outputs(facts: GuestResult) -> None:
    assert (facts.status, facts.stdout, facts.stderr) == (7, "", "")
    assert facts.files["given"] == b"\0 bytes"


def test_kernel_has_memory_controller_and_psi(facts: GuestResult) -> None:
    assert facts.files["cgroup"] == b"cgroup2fs\n"
    assert b"memory" in facts.files["cgroup.controllers"].split()
    assert facts.files["memory"].startswith(b"some avg10=")


def test_memory_is_split_over_two_numa_nodes(facts: GuestResult) -> None:
    assert facts.files["nodes"] == b"0-1\n"
    sizes = [
        int(size) << 10 for size in re.findall(rb"MemTotal: +(\d+) kB", facts.files["totals"])
    ]
    assert all(900 << 20 < size <= 1 << 30 for size in sizes)
    assert len(sizes) == 2


def test_iomem_shows_kernel_addresses_to_root(facts: GuestResult) -> None:
    match = re.search(
        rb"^ *([0-9a-f]+)-([0-9a-f]+) : Kernel code$", facts.files["iomem"], re.MULTILINE
    )
    assert match
    assert 0 < int(match[1], 16) < int(match[2], 16) < 2 << 30


def test_guest_has_same_memqos_version_as_host(facts: GuestResult) -> None:

    assert memqos.__version__ in facts.files["version"].decode()


def test_memtool_allocation_is_charged_to_its_cgroup(facts: GuestResult) -> None:
    held = int(facts.files["held"].split()[1])
    assert 32 << 20 <= held < 48 << 20


def test_script_is_killed_on_timeout(guest: Guest) -> None:
    with pytest.raises(GuestError, match="script was killed after 1 s\n  so far"):
        guest.run("echo so far; sleep 60", timeout=1)


def test_guest_is_killed_and_cleaned_up_on_timeout(guest: Guest) -> None:
    with pytest.raises(GuestError, match="machine was killed after 2 s"):
        guest.run("sleep 60", timeout=1, boot_timeout=1)
    with locked(RUN.with_suffix(".lock")):  # another worker may be running a guest
        assert not RUN.exists()


def test_kernel_panic_is_reported_with_its_cause(guest: Guest) -> None:
    cause = "sysrq triggered crash"
    with pytest.warns(UserWarning, match=cause) as panics, pytest.raises(GuestError, match=cause):
        guest.run("echo c > /proc/sysrq-trigger; sleep 60", ports={free_port(): 8000})
    assert len(panics) == 1
