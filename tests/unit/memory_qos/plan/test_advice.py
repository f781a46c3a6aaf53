"""What `next` of a plan's finding says is done, and the finding is gone: for every code."""

import json
import shlex
from collections.abc import Mapping
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from memqos.memory_qos import NextStep, compare_plans
from memqos.memory_qos.findings import write
from tests.unit.memory_qos.plan.test_planner import CASES, CHANGES, REFUSED, SMALL, planned


SET = "systemctl set-property --runtime "


@pytest.mark.parametrize(
    ("path", "value", "command"),
    [
        ("kubepods.slice/memory.low", 0, f"{SET}kubepods.slice MemoryLow=0"),
        ("a.slice/a-b.slice/c-1.scope/memory.high", "max", f"{SET}c-1.scope MemoryHigh=infinity"),
        # no unit, a file that is no property, and a unit of another systemd
        ("kubepods/burstable/memory.low", 0, None),
        ("kubepods.slice/memory.oom.group", 1, None),
        ("system.slice/docker-1.scope/kubepods.slice/memory.low", 0, None),
    ],
)
def test_systemd_is_told(path: str, value: object, command: str | None) -> None:
    """What is written past it comes back with the next daemon-reload."""
    file = f"/sys/fs/cgroup/{path}"

    assert write("", (file, value)).command == (command or f"echo {value} > {file}")
    assert write("", (f"/host{file}", value)).command == f"echo {value} > /host{file}"


def follow(step: NextStep, old: Mapping[str, Any], pods_and_node: Mapping[str, Any]) -> Any:
    """Do what a next step says; return the KubeletConfiguration, and pods and node."""
    settings, given = dict(old), deepcopy(dict(pods_and_node))
    match step.place:
        case "the KubeletConfiguration":
            settings |= step.fields
        case "the kernel's command line":
            assert step.fields == {"systemd.unified_cgroup_hierarchy": 1}
            given["cgroup_version"] = 2
        case "the node" if "kubelet" in step.fields:
            given["release"] = int(str(step.fields["kubelet"]).removeprefix("1."))
        case "the node":
            given |= step.fields
        case None:
            run(shlex.split(step.command or ""), given)
        case place:
            assert place == "Pod/default/p"
            for path, value in step.fields.items():
                set_field(given["pods"][0]["spec"], path, value)
    return settings, given


def set_field(spec: Any, path: str, value: object) -> None:
    """Set a field of a PodSpec; a container is called by its name."""
    if path.startswith("containers["):
        name, _, path = path.removeprefix("containers[").partition("].")
        spec = next(
            item
            for field in ("containers", "initContainers")
            for item in spec.get(field, ())
            if item["name"] == name
        )
    *folders, last = path.split(".")
    for folder in folders:
        spec = spec.setdefault(folder, {})
    spec[last] = value


def run(words: list[str], given: dict[str, Any]) -> None:
    """Do what a command does to a node."""
    if words[:3] == ["kubectl", "get", "nodes"]:
        given["capacity_bytes"] = 16 << 30
        return
    assert words[:6] == ["kubectl", "-n", "default", "patch", "pod", "p"]
    patch = json.loads(words[words.index("--patch") + 1])
    containers = given["pods"][0]["spec"]["containers"]
    for container, change in zip(containers, patch["spec"]["containers"], strict=True):
        container.update(change)
    given["pods"][0]["status"] = {}  # as kubelet has nothing to do any more


def codes(settings: Any, given: Mapping[str, Any]) -> list[str]:
    """Return the codes of a plan."""
    options = {name: value for name, value in given.items() if name != "pods"}
    found = planned(settings, *given.get("pods", ()), **options)
    return [str(item.code) for item in found.findings]


@pytest.mark.parametrize(("code", "settings", "given"), [(case[0], *case[2]) for case in CASES])
def test_the_finding_is_gone(code: str, settings: Any, given: Any) -> None:
    """One step is enough, and it brings no worse finding in its place."""
    options = {name: value for name, value in given.items() if name != "pods"}
    found = planned(settings, *given.get("pods", ()), **options).findings
    step = next(item.next for item in found if item.code == code)

    after = codes(*follow(step, settings, given))

    assert code not in after
    new = {*after} - {str(item.code) for item in found}
    assert new <= {"protection-node-wide", "reserved-limited"}


@pytest.mark.parametrize("settings", [settings for settings, codes in REFUSED if codes])
def test_kubelet_starts(settings: Any) -> None:
    """What kubelet refuses is mended, each thing in one step."""
    given: dict[str, Any] = {"pods": [SMALL]}
    for _ in codes(settings, given):
        found = planned(settings, SMALL)
        if found.kubelet_starts:
            break
        settings, given = follow(found.findings[0].next, settings, given)
        assert found.findings[0].code not in codes(settings, given)
    assert planned(settings, SMALL).kubelet_starts


@pytest.mark.parametrize(
    ("code", "before", "after"), [case[:3] for case in CHANGES if case[3] is True]
)
def test_nothing_is_left_behind(code: str, before: Any, after: Any) -> None:
    """A change leaves nothing on a node without pods, and files are written by hand."""
    now, then = (
        planned(settings, SMALL, release=release) for release, settings in (before, after)
    )
    compared = compare_plans(now, then)
    files = {f"{Path(item.path).name}/{item.file}": item for item in compared.changes or ()}
    found = [item for item in compared.findings if item.code == code]

    assert found
    for item in found:
        if item.next.command is None:
            settings, _ = follow(item.next, after[1], {})
            assert code not in {
                item.code
                for item in compare_plans(now, planned(settings, SMALL, release=after[0])).findings
            }
        elif item.next.command.startswith("kubectl drain"):
            drained = [planned(settings, release=release) for release, settings in (before, after)]
            assert code not in {item.code for item in compare_plans(*drained).findings}
        else:
            unit, setting = item.next.command.removeprefix(SET).split()
            name = setting.replace("Memory", "memory.").lower().partition("=")[0]
            change = files[f"{unit}/{name}"]
            assert (change.when, setting[9:]) == ("never", f"={change.after or 0}")
