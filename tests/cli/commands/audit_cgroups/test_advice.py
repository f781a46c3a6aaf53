"""Tests that following the advice of an audit finding resolves it.

Commands that write files are executed. kubectl, mount and kubelet are simulated.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
from attrs import define

from memqos.reporting.rules.memory_qos import AUDIT
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.audit_command import (
    ID,
    OFF,
    TIERED,
    VECTOR,
    arrange,
    audit,
    host,
    measure,
    pod_list,
    pods_of,
)
from tests.support.memory_qos.cgroups import MIB, Tree, captured, changed, scenario, write_tree


pytestmark = pytest.mark.usefixtures("as_root")

#: The values in a new cgroup.
DEFAULTS = {"memory.min": "0", "memory.low": "0", "memory.high": "max", "memory.max": "max"}


@define
class Node:
    """A simulated node that advice can be applied to."""

    root: Path
    arguments: list[str | Path]
    pods: list[Any] | None
    config: dict[str, Any]

    def findings(self) -> list[Any]:
        """Audit the node."""
        pods = None if self.pods is None else pod_list(*self.pods)
        result = audit(self.root, *self.arguments, pods=pods, config=self.config)
        findings: list[Any] = result.json["findings"]
        return findings

    def follow(self, finding: Any) -> None:
        """Apply the advice of a finding."""
        step = finding["advice"]
        match step["place"]:
            case "the KubeletConfiguration":
                self.config |= step["fields"]
                self.start_kubelet()
            case "the kernel's command line":
                for name in ("memory", "unified"):
                    shutil.rmtree(self.root / name, ignore_errors=True)
                (self.root / "memory.min").write_text("0\n")
            case "the node":
                self.set_option("--kernel", step["fields"]["kernel"])
            case None:
                self.run(step["command"], finding)
            case _:
                for path, value in step["fields"].items():
                    self.change_pod(path, value)
                self.start_kubelet()

    def set_option(self, name: str, value: str) -> None:
        """Replace the value of an option."""
        self.arguments[self.arguments.index(name) + 1] = value

    def change_pod(self, path: str, value: str) -> None:
        """Set a memory request in the only pod."""
        assert path == "containers[c].resources.requests.memory"
        assert self.pods is not None
        self.pods[0]["spec"]["containers"][0]["resources"]["requests"]["memory"] = value
        del self.pods[0]["status"]["qosClass"]
        self.remove_pods()

    def remove_pods(self) -> None:
        """Delete the cgroups of all pods."""
        for cgroup_dir in [*self.root.rglob("pod*")]:
            shutil.rmtree(cgroup_dir)

    def run(self, command: str, finding: Any) -> None:
        """Run a command as root."""
        if command == "grep cgroup2 /proc/mounts":  # The step after it remounts.
            self.arguments[self.arguments.index("--no-memory-recursiveprot")] = (
                "--memory-recursiveprot"
            )
        elif command == "kubectl get pods -A -o json > current-pods.json":
            self.pods = []  # the pod has terminated
        elif command.startswith("memqos measure-events "):
            assert command.split()[2] == finding["path"]
        else:
            assert re.match(r"echo (0|max) > /sys/fs/cgroup/", command)
            in_copy = command.replace("/sys/fs/cgroup", str(self.root))
            subprocess.run(["sh", "-ec", in_copy], check=True)
        for file in self.root.rglob("memory.pressure"):
            file.write_text("")

    def round_to_pages(self) -> None:
        """Round values down to pages, as the kernel does."""
        for name in ("min", "low", "high", "max"):
            for file in self.root.rglob(f"memory.{name}"):
                text = file.read_text().strip()
                if text.isdigit():
                    file.write_text(f"{int(text) // 4096 * 4096}\n")

    def start_kubelet(self) -> None:
        """Write the values that kubelet sets at startup and for new pods."""
        config = self.root.parent / "coming.json"
        config.write_text(json.dumps({**KUBELET_TYPE, **self.config}))
        result = memqos(
            *("plan-cgroups", "-f", "-", "--kubelet-config", config, "-o", "json"),
            *("--cgroup-driver", "cgroupfs", "--allow-empty"),
            stdin=pod_list(*(self.pods or ())),
        )
        for cgroup in result.json["cgroups"]:
            cgroup_dir = self.root / cgroup["path"].replace("?", ID)
            is_new = not cgroup_dir.is_dir()
            cgroup_dir.mkdir(parents=True, exist_ok=True)
            for name, text in ((DEFAULTS if is_new else {}) | cgroup["files"]).items():
                (cgroup_dir / name).write_text(f"{text}\n")
        self.round_to_pages()


def key(finding: Any) -> tuple[str, str | None, str | None]:
    """Return the fields that identify a finding."""
    return finding["code"], finding["path"], finding["evidence"].get("file")


def resolve_each_finding(make: Callable[[Path], Node], directory: Path) -> set[str]:
    """Apply each finding's advice on a fresh node until it is resolved. Return the codes."""
    (directory / "first").mkdir()
    findings = make(directory / "first").findings()
    for number, finding in enumerate(findings):
        if not finding["advice"]["steps"]:
            continue
        (directory / str(number)).mkdir()
        node = make(directory / str(number))
        steps = []
        while remaining := [item for item in node.findings() if key(item) == key(finding)]:
            assert remaining[0]["advice"] not in steps
            steps.append(remaining[0]["advice"])
            node.follow(remaining[0])
        assert steps
    return {item["code"] for item in findings}


@pytest.mark.sweep(keep=4)
@VECTOR
def test_advice_resolves_every_vector_finding(case: Any, tmp_path: Path) -> None:

    def make(directory: Path) -> Node:
        arguments, pods, config = arrange(case, directory)
        return Node(directory / "now", arguments, deepcopy(pods), dict(config))

    codes = resolve_each_finding(make, tmp_path)

    if not case["input"].get("events"):  # measure-events reports the findings of the others
        assert codes == {item["code"] for item in case["expect"]["findings"]}


def unprotected(name: str) -> Tree:
    """Return a node whose pods and containers lost their protection."""
    layout = scenario(name)
    paths = [*layout["pods"].values(), *layout["containers"].values()]
    lost = {"memory.min": 0, "memory.low": 0, "memory.oom.group": 0}
    return changed(captured(name, "t0"), dict.fromkeys(paths, lost))


def files(**contents: object) -> dict[str, str]:
    """Build ``memory.*`` files from keyword arguments."""
    return {f"memory.{name}": f"{text}\n" for name, text in contents.items()}


POD = f"/kubepods/poda/{ID}"
HIGH = {"/kubepods": {}, "/kubepods/poda": {}, POD: files(current=MIB, high=MIB)}
TREES: dict[str, tuple[Mapping[str, Any], list[str], list[Any] | None]] = {
    "stale-high": (HIGH, ["--rollback"], None),
    "stale-protection-neutral": (
        {"/kubepods": files(current=MIB), "/kubepods/poda": files(current=MIB, low=MIB)},
        ["--rollback"],
        None,
    ),
    "stale-protection-effective": (
        {"/kubepods": files(current=MIB, min=MIB)},
        ["--rollback"],
        None,
    ),
    "high-below-protection": ({"/kubepods": files(current=MIB, min=2 * MIB, high=MIB)}, [], None),
    "protection-exceeds-allocatable": (
        {"/a": files(min=3 * MIB), "/kubepods": files(min=2 * MIB)},
        ["--capacity", f"memory={4 * MIB}"],
        None,
    ),
    "ineffective-ancestor": (
        {
            "/edge": files(current=8192, min=0),
            "/edge/a": files(current=8192, min=0),
            "/edge/a/kubepods": files(current=8192, min=8192),
        },
        [],
        None,
    ),
    "unexpected": (
        {"/kubepods": {}, "/kubepods/burstable": {}, "/kubepods/besteffort": files(low=MIB)},
        [],
        [],
    ),
}


@pytest.mark.parametrize("code", TREES)
def test_advice_resolves_findings_without_a_vector(code: str, tmp_path: Path) -> None:
    tree, options, pods = TREES[code]
    config = OFF if "--rollback" in options or pods is not None else TIERED

    def make(directory: Path) -> Node:
        root = write_tree(directory / "now", tree)
        return Node(root, ["-o", "json", *options], pods, dict(config))

    assert code in resolve_each_finding(make, tmp_path)


EVENTS = {
    "oom": ("oom 1", files(max=4 * MIB), "MemoryMax="),
    "low-breached": ("low 1", files(low=MIB), "MemoryMin="),
}


@pytest.mark.parametrize("code", EVENTS)
def test_event_advice_names_the_responsible_setting(code: str, tmp_path: Path) -> None:
    text, extra, setting = EVENTS[code]
    for directory, count in (("before", text.split()[0] + " 0"), ("now", text)):
        counters = files(events=count, **{"events.local": count})
        write_tree(tmp_path / directory, {"/a.service": counters | extra})

    (finding,) = measure(tmp_path / "before", tmp_path / "now").json["findings"]

    assert finding["code"] == code
    assert finding["advice"]["steps"] == []
    assert setting in finding["advice"]["explanation"]


@pytest.mark.parametrize("runtime", ["containerd", "docker"])
def test_value_that_differs_advises_checking_the_inputs_and_has_no_command(
    runtime: str, tmp_path: Path
) -> None:
    pods = pods_of("idle-systemd").replace(b"containerd://", f"{runtime}://".encode())
    besteffort = "/kubepods.slice/kubepods-besteffort.slice"
    tree = changed(unprotected("idle-systemd"), {besteffort: {"memory.low": MIB}})
    root = write_tree(tmp_path / "now", tree)
    config = TIERED | {"memoryThrottlingFactor": 0.5}

    findings = audit(root, "-o", "json", pods=pods, config=config).json["findings"]

    codes = {"value-missing", "value-differs", "unexpected"}
    assert codes <= {item["code"] for item in findings}
    for advice in (item["advice"] for item in findings if item["code"] in codes):
        assert advice["steps"] == []
        assert advice["explanation"].startswith(
            ("Check that the pod list", "First check whether", "First wait")
        )


def resets(root: Path, config: Any) -> set[str]:
    """Return the systemd settings that a rollback audit prints."""
    findings = audit(root, "--rollback", "-o", "json", config=config).json["findings"]
    assert findings
    return {step["argv"][-1] for item in findings for step in item["advice"]["steps"]}


@pytest.mark.parametrize(
    ("removed", "expected"),
    [
        ([], set()),  # a preview
        (["memoryThrottlingFactor"], {"MemoryHigh=infinity"}),
        (["memoryReservationPolicy"], {"MemoryMin=0", "MemoryLow=0"}),
        (
            ["memoryThrottlingFactor", "memoryReservationPolicy"],
            {"MemoryHigh=infinity", "MemoryMin=0", "MemoryLow=0"},
        ),
    ],
)
def test_rollback_resets_only_what_the_configuration_no_longer_sets(
    removed: list[str], expected: set[str], tmp_path: Path
) -> None:
    root = write_tree(tmp_path / "now", captured("idle-systemd", "t0"))
    write_tree(root, {"/system.slice": files(current=MIB, min=MIB)})
    config = {name: value for name, value in TIERED.items() if name not in removed}

    assert resets(root, config | {"systemReservedCgroup": "/system.slice"}) == expected


def test_rollback_resets_nothing_that_an_unknown_version_may_set(tmp_path: Path) -> None:
    """With only the gate, 1.34 sets memory.min and memory.high."""
    root = write_tree(tmp_path / "now", captured("idle-systemd", "t0"))

    assert resets(root, {"featureGates": {"MemoryQoS": True}}) == {"MemoryLow=0"}


def test_leftovers_are_one_problem_that_points_to_rollback(tmp_path: Path) -> None:
    root = write_tree(tmp_path / "now", captured("idle-systemd", "t0"))

    result = audit(root, "--kubelet-version", "1.37", "-o", "json", config=OFF)

    findings = [item for item in result.json["findings"] if item["severity"] != "info"]
    (problem,) = (item for item in findings if item["duplicateOf"] is None)
    assert {"stale-high", "min-equals-max"} < {item["code"] for item in findings}
    assert "audit-cgroups --rollback" in problem["advice"]["explanation"]
    assert [step for item in findings for step in item["advice"]["steps"]] == []


def test_fresh_pod_list_resolves_a_missing_cgroup(tmp_path: Path) -> None:
    tree: Tree = {"/kubepods": {}, "/kubepods/burstable": {}, "/kubepods/besteffort": {}}
    pods = json.loads(pods_of("idle-systemd"))["items"][1:2]
    node = Node(write_tree(tmp_path / "now", tree), ["-o", "json"], pods, dict(OFF))
    finding = next(item for item in node.findings() if item["code"] == "cgroup-missing")

    node.follow(finding)

    assert key(finding) not in [key(item) for item in node.findings()]


def test_low_not_floor_appears_only_with_mglru(tmp_path: Path) -> None:
    root = host(tmp_path)
    arguments = ("audit-cgroups", "--root", root, "-o", "json")
    steps = {item["code"]: item["advice"] for item in memqos(*arguments).json["findings"]}

    assert steps["low-not-floor"]["type"] == "no-action"
    (root / "sys/kernel/mm/lru_gen/enabled").write_text("0x0000\n")
    assert "low-not-floor" not in {item["code"] for item in memqos(*arguments).json["findings"]}


def test_commands_use_sudo_for_other_users(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    root = write_tree(tmp_path / "now", HIGH)

    (finding,) = audit(root, "--rollback", "-o", "json").json["findings"]
    command = f"echo max > /sys/fs/cgroup{POD}/memory.high"
    assert [(step["command"], step["needsRoot"]) for step in finding["advice"]["steps"]] == [
        (command, True)
    ]
    assert f"sudo sh -c '{command}'" in audit(root, "--rollback", "-v").out


def test_every_finding_code_has_an_advice_test() -> None:
    vectors = {
        item["code"] for mark in VECTOR.args[1] for item in mark.values[0]["expect"]["findings"]
    }
    tested_codes = {*TREES, *EVENTS, "cgroup-missing", "low-not-floor"}
    # Their advice has no command to run; test_headroom.py tests the corrected nodes.
    tested_codes |= {"eviction-headroom", "numa-pinning", "reservation-exceeded"}
    tested_codes.add("no-eviction-threshold")  # test_doctor_advice.py follows its advice.

    assert {rule.code for rule in AUDIT} - vectors - tested_codes == set()
