"""Plant faults on a systemd node with a real kubelet, and check the diagnoses and advice.

The tests share one boot. Each starts with a healthy node that runs the Guaranteed pod db and
the Burstable pod web.
"""

import json
import re
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from attrs import evolve

from memqos.memory_manager.checkpoint.encoder import encode_v1
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, load
from tests.support.cluster.control_plane import run_control_plane
from tests.support.docs.snippets import snippet
from tests.support.guest.machine import Guest
from tests.support.guest.standalone_node import (
    CHECKPOINT,
    CONFIG_FILE,
    MOUNT,
    StandaloneNode,
    boot_standalone,
    container,
    kubelet_config,
    pod_object,
    wait,
)


MIB = 1 << 20
UNIT = "memqos-rebaseline.service"
# Emulation needs a longer timeout. The reload stands in for the next boot.
INSTALL_UNIT = f"""
set -e
cd /run
{snippet("docs/deployment.md", "--print-unit").replace("sudo ", "")}
{snippet("docs/deployment.md", "644 memqos-rebaseline.service").replace("sudo ", "")}
grep '^ExecStart=/usr/local/bin/memqos ' /etc/systemd/system/{UNIT}
sed -i 's/^TimeoutStartSec=.*/TimeoutStartSec=600/' /etc/systemd/system/{UNIT}
systemctl daemon-reload
"""
PODS = {"db": container("db", "64Mi", "64Mi"), "web": container("web", "32Mi", "128Mi")}


def finish(name: str) -> str:
    """Return a command that tells `stalls` that a container has done its work."""
    return f"/busybox touch /scratch/{name}.done"


def allocate(name: str, mebibytes: int) -> str:
    """Return a script that holds anonymous memory: dd fills its buffer and blocks on the pipe."""
    reader = f"/busybox head -c 1 && {finish(name)} && /busybox sleep 1000000"
    return f"/busybox dd if=/dev/zero bs={mebibytes}M count=1 | ({reader})"


@pytest.fixture(scope="module")
def booted(guest: Guest) -> Iterator[StandaloneNode]:
    """Boot the node, with a file that is larger than memory.high."""
    with boot_standalone(guest, {}) as node:
        node.shell("memtool mkfile /scratch/data 96")
        yield node


@pytest.fixture
def node(booted: StandaloneNode) -> StandaloneNode:
    """Return the node without the faults of earlier tests."""
    if booted.shell("systemctl is-active kubelet || true") != "active":
        booted.shell(f"rm -f {CHECKPOINT}")
    booted.start_kubelet()
    running = booted.pods().keys()
    if others := running - PODS.keys():
        booted.remove_pods(*others)
    for name in sorted(PODS.keys() - running):
        booted.start_pod(name, PODS[name])
    return booted


def stalls(node: StandaloneNode, pod: str, name: str) -> bool:
    """Wait until a container has done its work or is stalled, and return whether it is stalled."""
    cgroup = node.cgroup(pod, name)

    def outcome() -> str | None:
        if node.shell(f"find /scratch -name {name}.done"):
            return "done"
        text = node.shell(f"cd {MOUNT}{cgroup} && cat memory.high memory.stat memory.pressure")
        match = re.match(r"(\d+)\nanon (\d+)\n.*^full avg10=(\S+)", text, re.DOTALL | re.MULTILINE)
        is_stalled = match and int(match[2]) > int(match[1]) and float(match[3]) > 60
        return "stalled" if is_stalled else None

    return wait(f"the container {name}", outcome) == "stalled"


def run_workloads(node: StandaloneNode, *containers: dict[str, Any]) -> set[str]:
    """Start containers in the pod app, and return the names of those that stall."""
    node.shell("rm -f /scratch/*.done && memtool drop /scratch/data")
    node.start_pod("app", *containers)
    return {each["name"] for each in containers if stalls(node, "app", each["name"])}


def plant_drift(node: StandaloneNode) -> None:
    """Give the checkpoint 8Mi more on NUMA node 0, and see kubelet refuse to start."""
    node.shell("systemctl stop kubelet")
    loaded = load(node.shell(f"cat {CHECKPOINT}").encode(), minor_version=34)
    assert isinstance(loaded, LoadedCheckpoint)
    state: dict[int, Any] = dict(loaded.content.machine_state or {})
    table = state[0].memory_map["memory"]
    larger = {name: getattr(table, name) + 8 * MIB for name in ("total", "allocatable", "free")}
    state[0] = evolve(
        state[0], memory_map={**state[0].memory_map, "memory": evolve(table, **larger)}
    )
    node.write(CHECKPOINT, encode_v1(evolve(loaded.content, machine_state=state)))
    node.shell("systemctl start kubelet")
    wait("kubelet to exit", lambda: node.shell("systemctl is-active kubelet || true") == "failed")
    node.shell("grep 'machine state is different from the real one' /var/log/kubelet.log")


def codes(report: dict[str, Any], severity: str) -> set[str]:
    """Return the codes of the findings with a severity, without their symptoms."""
    return {
        finding["code"]
        for finding in report["findings"]
        if finding["severity"] == severity and not finding["duplicateOf"]
    }


def named(report: dict[str, Any], code: str, key: str) -> list[str]:
    """Return the value of a key in each finding with a code."""
    return [finding[key] for finding in report["findings"] if finding["code"] == code]


def wait_for_restart(node: StandaloneNode, name: str, count: int) -> None:
    """Wait until the container of a single-container pod runs again after `count` restarts."""

    def has_restarted() -> bool:
        status = node.status(name, name)
        return status["restartCount"] >= count and "running" in status["state"]

    wait(f"the restart of {name}", has_restarted)


@pytest.mark.parametrize("name", ["kubelet.conf.d/20-memory.conf", "kubelet.env"])
def test_mounted_copy_is_checked_without_changing_the_node(
    node: StandaloneNode, name: str
) -> None:
    """The copy raises kubeReserved, so that reservedMemory no longer adds up."""
    unit_drop_in = "/run/systemd/system/kubelet.service.d/files.conf"
    command = node.shell("systemctl cat kubelet | grep ^ExecStart=")
    files = {
        "kubelet.conf.d/20-memory.conf": kubelet_config(),
        "kubelet.env": "ARGS=--kube-reserved=memory=200Mi",
    }
    if name != "kubelet.env":  # The flag would override the drop-in.
        files["kubelet.env"] = "ARGS="
    check = snippet("docs/kubelet-does-not-start.md", "unshare").removeprefix("sudo ").strip()
    check = check.replace("COPY", "/run/copy").replace("ORIGINAL", f"/run/{name}")

    node.shell(f"mkdir -p /run/kubelet.conf.d $(dirname {unit_drop_in})")
    for file, text in files.items():
        node.write(f"/run/{file}", text)
    node.write("/run/copy", files[name].replace("200Mi", "300Mi", 1))
    start = f"ExecStart=\n{command} --config-dir=/run/kubelet.conf.d $ARGS"
    node.write(unit_drop_in, f"[Service]\nEnvironmentFile=/run/kubelet.env\n{start}\n")
    try:
        screen = node.shell(f"{check} 2>&1; echo exit=$?")
        after = node.memqos("validate-checkpoint")
        original = node.shell(f"cat /run/{name}")
    finally:
        node.shell(f"rm -r /run/kubelet.conf.d {unit_drop_in}")

    assert screen.endswith("exit=1"), screen
    assert "error[reserved-memory-invalid]" in screen
    assert "differs from the running kubelet" in " ".join(screen.split())
    assert (after["exitCode"], original) == (0, files[name])


def test_doctor_passes_a_healthy_node(node: StandaloneNode) -> None:
    report = node.memqos("doctor")

    assert (report["status"], report["exitCode"]) == ("OK", 0)
    assert {area["status"] for area in report["areas"]} == {"OK"}
    assert not codes(report, "warning") & {"oom-kill", "reservation-exceeded", "stale-high"}


def test_doctor_calculates_available_memory_as_kubelet_does(node: StandaloneNode) -> None:
    node.shell("memtool drop /scratch/data && cat /scratch/data >/dev/null")  # inactive page cache

    def agrees() -> bool:
        ours = node.memqos("doctor")["memory"]
        theirs = node.get("/stats/summary")["node"]["memory"]
        capacity = theirs["availableBytes"] + theirs["workingSetBytes"]
        return bool(abs(ours["availableBytes"] - theirs["availableBytes"]) <= capacity / 100)

    # The readings are not simultaneous, and kubelet's is cached.
    assert any(agrees() for _ in range(5))


def test_doctor_names_a_daemon_above_the_reservation(node: StandaloneNode) -> None:
    node.shell("systemd-run --unit=agent memtool anon 400")
    try:
        usage = f"cat {MOUNT}/system.slice/agent.service/memory.current"
        wait("the daemon", lambda: int(node.shell(usage)) > 400 * MIB)
        report = node.memqos("doctor")
    finally:
        node.shell("systemctl stop agent")

    assert codes(report, "error") == set()
    assert "reservation-exceeded" in codes(report, "warning")


def test_doctor_names_an_unpinned_container_until_it_restarts(node: StandaloneNode) -> None:
    cgroup, restarts = node.cgroup("db", "db"), node.status("db", "db")["restartCount"]
    node.shell(f"echo 0-1 >{MOUNT}{cgroup}/cpuset.mems")
    try:
        report = node.memqos("doctor")
    finally:
        node.shell(f"echo 1 >{MOUNT}{cgroup}/cgroup.kill")
        wait_for_restart(node, "db", restarts + 1)

    assert codes(report, "error") == {"numa-pinning"}
    assert named(report, "numa-pinning", "path") == [cgroup]
    assert node.memqos("doctor")["status"] == "OK"


def test_doctor_names_a_container_stalled_above_memory_high(node: StandaloneNode) -> None:
    # memory.high is 416Mi, and the allocation above it would take minutes.
    hog = container("hog", "32Mi", "512Mi", allocate("hog", 504))
    assert run_workloads(node, hog) == {"hog"}

    report = node.memqos("doctor")

    assert codes(report, "error") == {"livelock-suspected"}
    assert named(report, "livelock-suspected", "path") == [node.cgroup("app", "hog")]


def test_doctor_names_a_stale_value_after_a_rollback(node: StandaloneNode) -> None:
    node.start_kubelet(featureGates={"MemoryQoS": False}, memoryThrottlingFactor=None)

    report = node.memqos("doctor")

    assert codes(report, "error") == set()
    assert "stale-protection-effective" in codes(report, "warning")
    assert named(report, "stale-high", "path") == [node.cgroup("web", "web")]


def test_doctor_names_a_drift_and_the_printed_unit_repairs_it(node: StandaloneNode) -> None:
    entries = json.loads(node.shell(f"cat {CHECKPOINT}"))["entries"]
    container_id = node.status("db", "db")["containerID"]
    plant_drift(node)

    report = node.memqos("doctor")
    try:
        node.shell(INSTALL_UNIT)
        node.start_kubelet()
        result = node.shell(f"systemctl show {UNIT} --property=Result")
    finally:
        node.shell(f"systemctl disable {UNIT} || true")

    assert codes(report, "error") == {"total-differs"}
    assert result == "Result=success"
    assert node.pods()["db"]["metadata"]["uid"] in entries
    assert json.loads(node.shell(f"cat {CHECKPOINT}"))["entries"] == entries
    assert node.status("db", "db")["containerID"] == container_id


def enforced_on(cgroup: str) -> dict[str, Any]:
    """Return the fields that limit a cgroup to the 200Mi of kubeReserved."""
    return {"enforceNodeAllocatable": ["pods", "kube-reserved"], "kubeReservedCgroup": cgroup}


def test_missing_cgroup_of_an_enforced_reservation_stops_kubelet(node: StandaloneNode) -> None:
    node.write(CONFIG_FILE, kubelet_config(**enforced_on("/absent.slice")))

    report = node.memqos("validate-checkpoint")
    node.shell("systemctl restart kubelet")
    wait("kubelet to exit", lambda: node.shell("systemctl is-active kubelet || true") == "failed")
    node.start_kubelet()

    assert report["status"] == "UNKNOWN"
    assert node.shell("grep 'Failed to enforce Kube Reserved.*absent' /var/log/kubelet.log")


def restart_until_exit(node: StandaloneNode) -> str:
    """Restart kubelet, wait until it has failed, and return the end of that start's log."""
    node.shell("systemctl stop kubelet")
    earlier_lines = int(node.shell("wc -l </var/log/kubelet.log"))
    node.shell("systemctl start kubelet")
    wait("kubelet to exit", lambda: node.shell("systemctl is-active kubelet || true") == "failed")
    return node.shell(f"tail -n +{earlier_lines + 1} /var/log/kubelet.log | tail -n 20")


def test_reserved_cgroup_without_hugetlb_stops_kubelet_until_it_has_its_own_slice(
    node: StandaloneNode,
) -> None:
    add_drop_ins = snippet("docs/reserved-cgroup.md", "zz-slice.conf").replace("sudo ", "")
    restart = snippet("docs/reserved-cgroup.md", "daemon-reload").replace("sudo ", "")
    keep_limit = snippet("docs/reserved-cgroup.md", "MemoryMax=400M").replace("sudo ", "")
    show_slice = snippet("docs/reserved-cgroup.md", "systemd-cgls")
    show_peaks = snippet("docs/reserved-cgroup.md", "pids.peak")
    lift_threads = snippet("docs/reserved-cgroup.md", "slice TasksMax").replace("sudo ", "")
    lift_all = snippet("docs/reserved-cgroup.md", "MemoryMin=0").replace("sudo ", "")
    # The guide's drop-in has to override this one.
    old_drop_in = "/etc/systemd/system/kubelet.service.d/slice.conf"
    node.shell(f"mkdir -p $(dirname {old_drop_in})")
    node.write(old_drop_in, "[Service]\nSlice=system.slice\n")
    node.write(CONFIG_FILE, kubelet_config(**enforced_on("/system.slice/kubelet.service")))
    db_cgroup = node.cgroup("db", "db")
    in_slice = enforced_on("/kubereserved.slice")
    with_pid = {"memory": "200Mi", "pid": "1000"}

    def read_slice() -> dict[str, str]:
        return dict(re.findall(r"^(\w+\.\w+):(\w+)$", node.shell(show_slice), re.MULTILINE))

    try:
        peaks = node.shell(show_peaks)
        before = node.memqos("validate-checkpoint")
        log = restart_until_exit(node)

        node.shell(add_drop_ins)
        node.write(CONFIG_FILE, kubelet_config(**in_slice, kubeReserved=with_pid))
        node.shell(restart)
        node.wait_for_pods()
        enforced = read_slice()

        node.write(CONFIG_FILE, kubelet_config(**in_slice))
        node.shell(lift_threads)
        node.wait_for_pods()
        lifted = read_slice()

        node.shell(keep_limit.replace("400M", "200M"))
        node.shell("systemctl daemon-reload")
        # containerd moves only at the guide's reboot, which this guest cannot do.
        runtime_slice = node.shell("systemctl show --value -p Slice containerd")
        reloaded, processes = read_slice(), node.shell(show_slice)
        after = node.memqos("validate-checkpoint")

        node.shell(lift_all)
        released = read_slice()
        node.shell(keep_limit.replace("400M", "infinity"))
    finally:
        node.shell("systemctl stop kubelet && rm /etc/systemd/system/*.service.d/*slice.conf")
        node.shell("systemctl daemon-reload")
        node.start_kubelet()

    assert before["status"] == "UNKNOWN"
    (missing,) = set(re.findall(r"missing controllers: ([a-z, ]+)", log))
    assert "hugetlb" in missing
    assert all(name in json.dumps(before["notes"]) for name in missing.split(", "))
    assert after["status"] == "OK"
    assert re.findall(r"(\w+)\.service/(\w+)\.peak:[1-9]", peaks) == [
        (unit, resource) for unit in ("containerd", "kubelet") for resource in ("memory", "pids")
    ]
    assert enforced["memory.max"] == reloaded["memory.max"] == str(200 * MIB)
    assert 0 < int(enforced["pids.current"]) < int(enforced["pids.max"]) == 1000
    assert (lifted["memory.max"], lifted["pids.max"]) == (str(200 * MIB), "max")
    assert released["memory.max"] == "max"
    assert "/kubelet --config" in processes
    assert runtime_slice == "kubereserved.slice"
    assert node.cgroup("db", "db") == db_cgroup


def test_corrected_flag_in_a_drop_in_starts_kubelet_only_after_the_reload(
    node: StandaloneNode,
) -> None:
    unit_drop_in = "/run/systemd/system/kubelet.service.d/enforce.conf"
    command = node.shell("systemctl cat kubelet | grep ^ExecStart=")

    def enforce(keys: list[str]) -> None:
        flag = f"--enforce-node-allocatable={','.join(keys)}"
        node.write(unit_drop_in, f"[Service]\nExecStart=\n{command} {flag}\n")

    # systemd forgets a stopped unit that nothing refers to, and reads it again at the next start.
    # It keeps a failed one, as it does the enabled unit of a real node.
    node.shell(f"mkdir -p $(dirname {unit_drop_in})")
    enforce(["pods", "kube-reserved"])
    try:
        node.shell("systemctl daemon-reload")
        restart_until_exit(node)
        (finding,) = node.memqos("validate-checkpoint")["findings"]
        edit, reload, restart = finding["advice"]["steps"]

        enforce(edit["fields"]["enforceNodeAllocatable"])
        log_without_reload = restart_until_exit(node)
        node.shell(f"{reload['command']} && {restart['command']}")
        node.wait_for_pods()
    finally:
        node.shell(f"rm {unit_drop_in} && systemctl daemon-reload && systemctl restart kubelet")

    assert finding["code"] == "kube-reserved-cgroup-missing"
    assert edit["place"].endswith(unit_drop_in)
    assert reload["argv"] == ["systemctl", "daemon-reload"]
    assert "--kube-reserved-cgroup" in log_without_reload


def test_nested_variable_and_null_thresholds_stop_kubelet(node: StandaloneNode) -> None:
    """The two mistakes share a test, so that kubelet has to recover only once."""
    unit_drop_in = "/run/systemd/system/kubelet.service.d/extra.conf"
    command = node.shell("systemctl cat kubelet | grep ^ExecStart=")

    def restart_with(flags: str) -> tuple[dict[str, Any], str]:
        """Return memqos' only finding before the restart, and the error on which kubelet exits."""
        unit = f'[Service]\nEnvironment="ARGS={flags}"\nExecStart=\n{command} $ARGS\n'
        node.write(unit_drop_in, unit)
        report = node.memqos("validate-checkpoint")
        node.shell("systemctl daemon-reload && systemctl restart kubelet")
        wait("the exit", lambda: node.shell("systemctl is-active kubelet || true") == "failed")
        (finding,) = [item for item in report["findings"] if item["severity"] == "error"]
        return finding, node.shell("grep 'command failed' /var/log/kubelet.log | tail -n 1")

    node.shell(f"mkdir -p /run/kubelet.conf.d $(dirname {unit_drop_in})")
    header = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    node.write("/run/kubelet.conf.d/eviction.conf", json.dumps(header | {"evictionHard": None}))
    try:
        variable, variable_error = restart_with("$ARGS --max-pods=60")
        total, total_error = restart_with("--config-dir=/run/kubelet.conf.d")
    finally:
        node.shell(f"rm -r /run/kubelet.conf.d {unit_drop_in} && systemctl daemon-reload")
        node.start_kubelet()

    assert variable["code"] == "flag-invalid"
    assert variable["location"] == {"file": unit_drop_in, "line": 2}
    assert "unknown command $ARGS" in variable_error
    # The reservations total 400Mi. With the default threshold, 500Mi would still be right.
    assert total["code"] == "reserved-memory-invalid"
    for text in (total["message"], total_error.replace("\\", "")):
        assert '"500Mi" of type "memory" is not equal to the value "400Mi"' in text


def pinned_nodes(node: StandaloneNode) -> str:
    """Return the NUMA nodes from which the pod db gets its memory."""
    return node.shell(f"cat {MOUNT}{node.cgroup('db', 'db')}/cpuset.mems")


def test_undo_of_a_lost_policy_starts_kubelet_and_keeps_the_pinning(node: StandaloneNode) -> None:
    before = node.status("db", "db")["containerID"], pinned_nodes(node)
    lost = dict.fromkeys(("memoryManagerPolicy", "reservedMemory", "kubeReserved"))
    node.write(CONFIG_FILE, kubelet_config(**lost))
    node.shell("systemctl restart kubelet")
    wait("kubelet to exit", lambda: node.shell("systemctl is-active kubelet || true") == "failed")

    screen = node.shell("memqos validate-checkpoint || true")
    undo, _, _ = screen.partition("If you meant the change")
    (policy,) = re.findall(r'"memoryManagerPolicy": (.*),', undo)  # The guest's file is JSON.
    (reserved,) = re.findall(r'"reservedMemory": (.*),', undo)
    (total_mib,) = re.findall(r"(\d+)Mi\s+in\s+total", undo)
    node.start_kubelet(
        memoryManagerPolicy=json.loads(policy),
        reservedMemory=json.loads(reserved),
        kubeReserved=None,
        systemReserved={"memory": f"{int(total_mib) - 100}Mi"},  # evictionHard has the rest.
    )

    assert "without a drain" in undo
    assert before[1] in ("0", "1")
    assert (node.status("db", "db")["containerID"], pinned_nodes(node)) == before
    assert node.memqos("validate-checkpoint")["status"] == "OK"


def test_steps_for_a_meant_change_turn_on_the_static_policy(node: StandaloneNode) -> None:
    node.remove_pods("db")
    node.shell(f"systemctl stop kubelet && rm {CHECKPOINT}")
    node.start_kubelet(memoryManagerPolicy=None)
    node.start_pod("db", PODS["db"])
    node.write(CONFIG_FILE, kubelet_config())

    (finding,) = node.memqos("validate-checkpoint")["findings"]
    for step in finding["advice"]["steps"]:
        if step["argv"][:2] == ["kubectl", "drain"]:
            node.remove_pods("db")  # The step says to remove Guaranteed static pods.
        elif step["argv"][0] != "kubectl":
            node.shell(step["command"])
    node.start_pod("db", PODS["db"])

    assert finding["advice"]["condition"]
    assert pinned_nodes(node) in ("0", "1")
    assert node.memqos("validate-checkpoint")["status"] == "OK"


def test_only_the_container_that_the_preview_names_stalls(node: StandaloneNode) -> None:
    # A factor of 0.3 sets memory.high to 61Mi.
    scripts = {
        "anon": allocate("anon", 92),
        "cache": f"/busybox cat /scratch/data >/dev/null && {finish('cache')}",
        "small": allocate("small", 16),
    }
    containers = [container(name, "32Mi", "128Mi", script) for name, script in scripts.items()]

    def stalled_with(factor: float) -> set[str]:
        node.remove_pods("app")
        node.start_kubelet(memoryThrottlingFactor=factor)
        return run_workloads(node, *containers)

    assert run_workloads(node, *containers) == set()
    node.write("/run/next.yaml", kubelet_config(memoryThrottlingFactor=0.3))
    node.write("/run/pods.json", json.dumps(node.get("/pods")))

    plan = node.memqos("plan-cgroups --root / -f /run/pods.json --diff /run/next.yaml")

    assert named(plan, "would-stall", "container") == ["anon"]
    assert named(plan, "cache-above-high", "container") == ["cache"]
    assert stalled_with(0.3) == {"anon"}
    assert stalled_with(plan["usage"]["suggestedFactor"]) == set()


def test_drained_kubelet_does_not_rewrite_a_checkpoint_that_a_pod_moved(
    node: StandaloneNode,
) -> None:
    """The steps for Talos 1.12 move the file while kubelet runs, and then change the settings."""

    def has_checkpoint() -> bool:
        return bool(node.shell(f"ls {CHECKPOINT} 2>/dev/null || true"))

    path = "/scratch/kubelet/memory_manager_state"
    debugger = container("debug", "16Mi", "32Mi", f"/busybox mv {path} {path}.old")
    node.shell("mkdir -p /scratch/kubelet && mount --bind /var/lib/kubelet /scratch/kubelet")
    node.remove_pods("db")  # web stays, as the pod of a DaemonSet would.
    try:
        node.start_pod("debug", debugger)
        wait("the move", lambda: not has_checkpoint())
        node.remove_pods("debug")
        node.shell("systemctl stop kubelet")
        assert not has_checkpoint()

        node.start_kubelet(
            systemReserved={"memory": "300Mi"},
            reservedMemory=[{"numaNode": i, "limits": {"memory": "300Mi"}} for i in (0, 1)],
        )
        assert f'"systemReserved":{300 * MIB}' in node.shell(f"cat {CHECKPOINT}")

        # Without a drain, the file does come back.
        node.shell(f"rm {CHECKPOINT}")
        node.start_pod("db", PODS["db"])
        assert has_checkpoint()
        node.remove_pods("db")
    finally:
        node.shell(f"systemctl stop kubelet && rm -f {CHECKPOINT} {CHECKPOINT}.old")
        node.shell("umount /scratch/kubelet")


def test_doctor_names_a_stopped_kubelet(node: StandaloneNode) -> None:
    node.shell("systemctl stop kubelet")
    try:
        live = node.memqos("doctor")
        node.memqos("snapshot /run/stopped.tar")
    finally:
        node.start_kubelet()

    assert codes(live, "error") == {"kubelet-not-running"}
    assert codes(node.memqos("doctor /run/stopped.tar"), "error") == {"kubelet-not-running"}
    assert codes(node.memqos("doctor"), "error") == set()


def test_doctor_warns_before_kubelet_evicts_on_allocatable_memory(node: StandaloneNode) -> None:
    def restart(**changes: Any) -> None:
        node.shell(f"systemctl stop kubelet && rm {CHECKPOINT}")
        node.start_kubelet(**changes)

    def evictions() -> str:
        return node.shell("grep -c 'attempting to reclaim.*memory' /var/log/kubelet.log || true")

    def memory_of_pods() -> Any:
        cgroups = node.get("/stats/summary")["node"]["systemContainers"]
        return next(item["memory"] for item in cgroups if item["name"] == "pods")

    earlier = evictions()
    # kubepods gets about 720Mi, so the daemons leave most of their reservation unused.
    capacity = node.memqos("doctor")["memory"]["capacityBytes"]
    node.remove_pods("db")
    restart(
        memoryManagerPolicy="None",
        reservedMemory=None,
        kubeReserved={"memory": f"{capacity // MIB - 920}Mi"},
        evictionHard={"memory.available": "300Mi"},
    )
    try:
        assert run_workloads(node, container("etl", "32Mi", "1Gi", allocate("etl", 320))) == set()
        # kubelet caches its reading, which can be from before the allocation.
        wait("kubelet's next reading", lambda: memory_of_pods()["workingSetBytes"] >= 320 * MIB)
        node.write("/run/pods.json", json.dumps(node.get("/pods")))
        report = node.memqos("doctor -f /run/pods.json")
        theirs = memory_of_pods()["availableBytes"]
        has_evicted = evictions() != earlier
    finally:
        node.remove_pods("app")
        restart()

    ours = report["memory"]["allocatableAvailableBytes"]
    sys.stdout.write(f"\ndoctor: {report['memory']}\nkubelet: {theirs} for pods\n")
    (finding,) = [item for item in report["findings"] if item["code"] == "eviction-headroom"]
    assert (report["exitCode"], finding["severity"], has_evicted) == (0, "warning", False)
    assert finding["evidence"]["signal"] == "allocatableMemory.available"
    assert "default/app-node" in finding["message"]
    assert abs(ours - theirs) <= max(theirs / 20, 20 * MIB)


def test_doctor_names_an_evicted_pod(node: StandaloneNode) -> None:
    pods = "/api/v1/namespaces/default/pods"
    hog = container("hog", "32Mi", "1Gi", allocate("hog", 600))
    threshold = node.get("/stats/summary")["node"]["memory"]["availableBytes"] - 400 * MIB
    eviction = {
        "evictionSoft": {"memory.available": str(threshold)},
        "evictionSoftGracePeriod": {"memory.available": "1s"},
    }
    # kubelet never evicts a static pod, so this one comes from an API server.
    with run_control_plane() as plane, node.joined(plane, **eviction):
        plane.call("POST", pods, pod_object({"name": "hog"}, hog))
        wait("the eviction", lambda: plane.call("GET", f"{pods}/hog")["status"].get("reason"))
        node.write("/run/pods.json", json.dumps(plane.call("GET", pods)))

    report = node.memqos("doctor -f /run/pods.json")

    assert codes(report, "error") == {"eviction"}
    assert named(report, "eviction", "pod") == ["Pod/default/hog"]


def kills_in(report: dict[str, Any], cgroup: str) -> set[tuple[str, str | None]]:
    """Return the severity of each kill whose path contains a name, and what has changed since."""
    return {
        (finding["severity"], finding["evidence"].get("change"))
        for finding in report["findings"]
        if finding["code"] == "process-memory" and cgroup in finding["path"]
    }


def test_doctor_fails_for_a_killed_service_until_its_limit_is_higher(node: StandaloneNode) -> None:
    cgroup = f"{MOUNT}/system.slice/batch.service"

    def set_limit(size: int) -> None:
        node.shell(f"systemctl set-property --runtime batch MemoryMax={size}")
        wait("the limit", lambda: node.shell(f"cat {cgroup}/memory.max || true") == str(size))

    def exceed_limit() -> None:
        join = f"echo 0 >/proc/self/oom_score_adj && echo $$ >{cgroup}/cgroup.procs"
        node.shell(
            f"sh -c '{join} && exec dd if=/dev/zero of=/dev/null bs=96M count=1'; [ $? = 137 ]"
        )

    def verdict() -> tuple[int, set[tuple[str, str | None]]]:
        report = node.memqos("doctor")
        return report["exitCode"], kills_in(report, "batch.service")

    # The main process survives the kills, so that the service keeps its cgroup.
    node.shell(
        "systemd-run --unit=batch -p OOMPolicy=continue -p OOMScoreAdjust=-1000 sleep 1000000"
    )
    try:
        set_limit(16 * MIB)
        exceed_limit()
        assert verdict() == (1, {("error", None)})
        set_limit(32 * MIB)
        assert verdict() == (0, {("info", "limit-raised")})
        exceed_limit()
        assert verdict() == (1, {("error", None)})
    finally:
        node.shell("systemctl stop batch && busybox dmesg -c >/dev/null")


# The remaining tests are last, because their kills stay in the kernel log.
def test_doctor_fails_for_an_oom_kill_until_the_pod_is_replaced(node: StandaloneNode) -> None:
    once = f"[ -e /scratch/leak.done ] || {{ {finish('leak')} && {allocate('leak', 64)}; }}"
    node.start_pod("leak", container("leak", "32Mi", "32Mi", once))
    wait_for_restart(node, "leak", 1)

    report = node.memqos("doctor")

    assert codes(report, "error") == {"process-memory"}
    assert [area["name"] for area in report["areas"] if area["status"] == "FAIL"] == ["oom-kills"]
    assert report["exitCode"] == 1
    (advice,) = {
        item["advice"]["explanation"] for item in report["findings"] if item["severity"] == "error"
    }
    # The container's name needs its log link, which kubelet may already have removed.
    assert "resources.limits.memory of" in advice
    assert "64Mi" in advice

    # The edited pod gets a new UID. kubelet removes the old logs within a minute or so.
    uid = node.pods()["leak"]["metadata"]["uid"]
    node.start_pod("leak", container("leak", "128Mi", "128Mi", allocate("fixed", 64)))
    wait("the allocation", lambda: node.shell("find /scratch -name fixed.done"))
    wait(
        "the old pod's removal",
        lambda: uid not in node.shell(f"ls /var/log/pods {MOUNT}/kubepods"),
    )
    report = node.memqos("doctor")

    assert (report["exitCode"], kills_in(report, uid)) == (0, {("warning", "pod-gone")})


def test_doctor_names_protected_page_cache_and_its_advice_saves_the_pod(
    node: StandaloneNode,
) -> None:
    read = f"/busybox dd if=/scratch/data of=/dev/null bs=1M && {finish('read')}"
    # After the kill, the restarted container only sleeps.
    script = f"[ -e /scratch/start.done ] || {{ {finish('start')} && {read}; }}"

    def start_reader(request: str) -> None:
        node.shell("rm -f /scratch/*.done && memtool drop /scratch/data")
        node.start_pod("reader", container("reader", request, "64Mi", script))

    start_reader("64Mi")
    wait_for_restart(node, "reader", 1)
    node.write("/run/pods.json", json.dumps(node.get("/pods")))

    report = node.memqos("doctor -f /run/pods.json")

    (kill,) = [
        finding
        for finding in report["findings"]
        if (finding["pod"], finding["severity"]) == ("Pod/default/reader-node", "error")
    ]
    assert (kill["code"], kill["evidence"]["certain"]) == ("protected-page-cache", True)
    node.remove_pods("reader")
    start_reader(kill["advice"]["fields"]["containers[reader].resources.requests.memory"])
    wait("the end of the file", lambda: node.shell("find /scratch -name read.done"))
    assert node.status("reader", "reader")["restartCount"] == 0


def test_enforced_limit_kills_a_daemon_but_does_not_block_the_unit(node: StandaloneNode) -> None:
    """Keep this test last: its kill stays in the kernel log, and makes doctor fail."""
    fields, cgroup = enforced_on("/agents.slice"), f"{MOUNT}/agents.slice"
    node.shell("systemd-run --collect --slice=agents.slice -p Delegate=yes memtool anon 300")
    try:
        wait("the daemon", lambda: int(node.shell(f"cat {cgroup}/memory.current")) > 300 * MIB)
        plant_drift(node)
        node.write(CONFIG_FILE, kubelet_config(**fields))
        before = node.memqos("validate-checkpoint")
        node.shell(INSTALL_UNIT)
        node.start_kubelet(**fields)
        wait("the kill", lambda: "oom_kill 1" in node.shell(f"cat {cgroup}/memory.events"))
        after = node.memqos("validate-checkpoint")
    finally:
        node.shell(f"systemctl disable {UNIT}; systemctl stop agents.slice")

    assert codes(before, "error") == {"total-differs"}
    assert codes(before, "warning") == {"reservation-below-usage"}
    assert (after["status"], after["findings"]) == ("OK", [])
