"""Roll back Memory QoS on a node with the systemd cgroup driver, containerd and crun.

crun runs each container in a child of its scope, and writes kubelet's values to both cgroups.
"""

from collections.abc import Iterator

import pytest

from tests.support.guest.machine import Guest
from tests.support.guest.standalone_node import MOUNT, StandaloneNode, boot_standalone, container
from tests.support.tools.debian import debian_root


LIBRARIES = "usr/lib/x86_64-linux-gnu"
LINKER = b"/lib64/ld-linux-x86-64.so.2"
RUN_CRUN = """\
#!/bin/sh
export DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/dbus/system_bus_socket
LD_LIBRARY_PATH=/job/in/crun exec /job/in/crun/crun "$@"
"""
# crun asks systemd for its scopes over D-Bus, which the guest does not otherwise run.
BUS = """\
<busconfig>
  <type>system</type>
  <listen>systemd:</listen>
  <policy context="default">
    <allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
  </policy>
</busconfig>
"""
USE_CRUN = """
set -e
cat >/run/systemd/system/dbus.socket <<END
[Socket]
ListenStream=/run/dbus/system_bus_socket
END
cat >/run/systemd/system/dbus.service <<END
[Service]
Environment=LD_LIBRARY_PATH=/job/in/dbus
ExecStart=/job/in/dbus/dbus-daemon --config-file=/job/in/dbus/bus.conf
END
cat >>/job/in/containerd.toml <<END
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "/job/in/crun/run", SystemdCgroup = true}
END
systemctl daemon-reload
systemctl start dbus.socket dbus.service
systemctl restart containerd
# ctr does not wait if the socket exists but refuses the connection.
timeout 300 sh -c 'until ctr version; do sleep 1; done'
"""


def runtime_files() -> dict[str, bytes]:
    """Return crun 1.21 of Debian 13 and a D-Bus daemon, with their libraries."""
    crun, dbus = debian_root("trixie", "crun"), debian_root("bookworm", "dbus-daemon")
    # crun needs a newer linker than the guest has. It runs itself again, so it has to name that
    # linker in its own file.
    linker = b"/job/in/crun/ld.so".ljust(len(LINKER), b"\0")
    return {
        **{f"crun/{path.name}": path.read_bytes() for path in crun.glob(f"{LIBRARIES}/*.so.?")},
        **{f"dbus/{path.name}": path.read_bytes() for path in dbus.glob(f"{LIBRARIES}/*.so.?")},
        "crun/ld.so": (crun / LIBRARIES / "ld-linux-x86-64.so.2").read_bytes(),
        "crun/crun": (crun / "usr/bin/crun").read_bytes().replace(LINKER, linker, 1),
        "crun/run": RUN_CRUN.encode(),
        "dbus/dbus-daemon": (dbus / "usr/bin/dbus-daemon").read_bytes(),
        "dbus/bus.conf": BUS.encode(),
    }


@pytest.fixture(scope="module")
def node(guest: Guest) -> Iterator[StandaloneNode]:
    """Boot the node, and start a Guaranteed and a Burstable pod with Memory QoS on."""
    with boot_standalone(guest, runtime_files()) as booted:
        booted.shell(USE_CRUN)
        booted.start_kubelet(cgroupDriver="systemd")
        booted.start_pod("db", container("db", "64Mi", "64Mi"))
        booted.start_pod("web", container("web", "32Mi", "128Mi"))
        yield booted


def files_with_values(node: StandaloneNode) -> set[str]:
    """Return the Memory QoS files in and below kubepods that do not have the kernel's default."""
    names = "-name memory.min -o -name memory.low -o -name memory.high"
    lines = node.shell(f"find {MOUNT}/kubepods.slice {names} | xargs grep .").splitlines()
    values = dict(line.split(":") for line in lines)
    return {path for path, value in values.items() if value not in ("0", "max")}


def test_printed_commands_leave_no_old_value_in_either_cgroup(node: StandaloneNode) -> None:
    scope = MOUNT + node.cgroup("web", "web")
    node.start_kubelet(
        cgroupDriver="systemd", featureGates={"MemoryQoS": False}, memoryThrottlingFactor=None
    )
    assert files_with_values(node) >= {
        f"{cgroup}/{file}"
        for cgroup in (scope, f"{scope}/container")
        for file in ("memory.min", "memory.high")
    }
    screen = node.shell("memqos audit-cgroups --rollback -v; [ $? = 1 ]")
    for line in screen.splitlines():
        if line.lstrip().startswith(("systemctl set-property --runtime ", "echo ")):
            node.shell(line)
    node.shell("systemctl daemon-reload")  # This restores any value that systemd still has.

    assert files_with_values(node) == set()
    assert node.shell(f"cat {scope}/container/memory.oom.group") == "1"
    assert node.status("web", "web")["restartCount"] == 0
    assert node.memqos("audit-cgroups --rollback")["exitCode"] == 0
