"""On the regression cases, a function's ``to_dict()`` is the JSON that its command prints.

``test_parity.py`` has the checks whose commands read more than a function can take.
"""

import json
import re
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from memqos import NodeFacts, explain_oom, parse_quantity, plan_cgroups, reserve_memory
from memqos.adapters import Host, diagnose_node
from memqos.adapters.node.checkpoint.machine import read_topology
from memqos.errors import HostIOError, InputError
from memqos.kubelet.sources.settings.overrides import is_drop_in
from tests.support.commands.cases import case_directories, load_case
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("as_root", "workstation")

#: The options of each command whose facts its function can take.
OPTIONS = {
    "doctor": "-f --root --kernel-log --kubelet-version",
    "explain-oom": "-f",
    "plan-cgroups": "-f --kubelet-config --kubelet-version --capacity --diff --diff-version",
    "reserve-memory": "--kubelet-config --kubelet-version --machine-info --numa-node",
}


def parse(arguments: list[str]) -> Namespace | None:
    """Parse a command line. Return None if it has other options than `OPTIONS`, or repeats one."""
    names = OPTIONS[arguments[0]].split()
    parser = ArgumentParser(allow_abbrev=False, add_help=False)
    parser.add_argument("path", nargs="?")
    parser.add_argument("-v", action="store_true")
    parser.add_argument("--fail-on", action="extend", default=[], type=lambda x: x.split(","))
    for name in (*names, "-o"):
        parser.add_argument(name)
    options, others = parser.parse_known_args(arguments[1:])
    return None if others or any(arguments.count(name) > 1 for name in names) else options


def read(name: str | None) -> str | None:
    return Path(name).read_text(errors="replace") if name else None


def diagnose(options: Namespace) -> Any:
    return diagnose_node(
        options.root or options.path or "/",
        pods=read(options.f),
        kernel_log=read(options.kernel_log),
        kubelet_version=options.kubelet_version,
    )


def explain(options: Namespace) -> Any:
    return explain_oom(read(options.path), read(options.f) or ())


def preview(options: Namespace) -> Any:
    capacity = options.capacity and parse_quantity(options.capacity.removeprefix("memory="))
    return plan_cgroups(
        read(options.kubelet_config),
        NodeFacts(capacity_bytes=capacity),
        read(options.path or options.f),
        kubelet_version=options.kubelet_version,
        proposed_config=read(options.diff),
        proposed_version=options.diff_version,
    )


def reserve(options: Namespace) -> Any:
    machine = options.machine_info and read_topology(Host(), options.machine_info)[0]
    return reserve_memory(
        read(options.kubelet_config),
        machine,
        numa_nodes=[int(options.numa_node)] if options.numa_node else [],
        kubelet_version=options.kubelet_version,
    )


FUNCTIONS: dict[str, Callable[[Namespace], Any]] = {
    "doctor": diagnose,
    "explain-oom": explain,
    "plan-cgroups": preview,
    "reserve-memory": reserve,
}


#: kubelet cannot load these cases' files. The library takes settings, and needs no whole file.
UNLOADABLE_FILES = (
    "json-config-syntax",
    "kind-patch-of-the-first-node",
    "missing-api-version-without-a-node",
)


def can_take(command: str, options: Namespace, directory: Path) -> bool:
    """Return whether the inputs are single texts whose file names do not matter."""
    files = [vars(options).get(name) for name in ("f", "kubelet_config", "diff", "kernel_log")]
    if command == "plan-cgroups":
        if not (options.diff or options.diff_version):
            return False
        files.append(options.path)
    if command == "explain-oom":
        if not options.path:
            return False
        files.append(options.path)
    if command == "reserve-memory" and (options.path or not options.kubelet_config):
        return False
    return all((directory / name).is_file() and not is_drop_in(name, ()) for name in files if name)


def regression_steps() -> Iterator[Any]:
    for directory in case_directories():
        if (directory / ".memqos.yaml").exists() or directory.name in UNLOADABLE_FILES:
            continue
        for index, step in enumerate(load_case(directory).steps):
            command, *rest = step.run
            if command == "validate-checkpoint":  # These cases have many more configurations.
                command, rest = "reserve-memory", [*rest, "--numa-node", "0"]
            if command not in OPTIONS or step.exit == 2 or step.stdin:
                continue
            options = parse([command, *rest])
            if options and can_take(command, options, directory):
                name = f"{command}:{directory.name}-{index}"
                yield pytest.param(directory, [command, *rest], id=name)


def comparable(document: dict[str, Any], files: list[str]) -> Any:
    """Remove the locations, the names of the inputs, and the hints about the command line."""
    notes = [note for note in document["notes"] if not note["message"].startswith("--")]
    names = "|".join(
        map(re.escape, [*files, "text", "proposed_config", "log", "pods", "kernel_log"])
    )
    text = re.sub(rf"\b(?:{names})(?::\d+)?\b", "INPUT", json.dumps(document | {"notes": notes}))
    text = re.sub(r"; to check it, run '[^']*'", "", text)
    return json.loads(text, object_hook=without_location)


def without_location(item: dict[str, Any]) -> dict[str, Any]:
    if item.get("place"):  # The place of an edit is a file name, and its description repeats it.
        return item | {"place": None, "description": None}
    return item | {"location": None}


def check_same_document(arguments: list[str]) -> None:
    options = parse(arguments)
    assert options is not None
    printed = memqos(*arguments, "-o", "json").json
    try:
        returned = FUNCTIONS[arguments[0]](options).to_dict(options.fail_on)
    except InputError, HostIOError:
        assert (printed["status"], printed["findings"]) == ("UNKNOWN", [])
        return
    files = [name for name in arguments if Path(name).is_file()]
    assert comparable(returned, files) == comparable(printed, files)


@pytest.mark.sweep(keep=20)
@pytest.mark.parametrize(("directory", "arguments"), list(regression_steps()))
def test_function_returns_the_document_of_its_command(
    directory: Path, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    check_same_document(arguments)
