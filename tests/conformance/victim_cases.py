"""Compare OOM victims with those of Talos' own code: python -m tests.conformance.victim_cases.

Each case is a random tree with pods, services, Talos' containers and virtual machines. Talos'
responses to the first cases are recorded for `make test`.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from attrs import evolve

from memqos.adapters.oom.reader import select_node_victim
from memqos.adapters.oom.watcher import Watcher
from memqos.cgroup.paths import MOUNT
from memqos.core.victim import Selection
from memqos.oom.config import parse_oom_config
from memqos.oom.layout import detect_layout
from memqos.oom.recording import replay
from memqos.oom.samples import Sample
from tests.conformance.build import TALOS_OOM, build_talos_oom


RECORDS = Path(__file__).parents[1] / "data" / "vectors" / "talos-victims.jsonl"
RECORDED = 60
_COMPARED = 2000

_VMS = "virtualmachines.partition"
_CGROUPS = (
    "kubepods/besteffort/pod1",
    "kubepods/burstable/pod2",
    "kubepods/burstable/pod2/container",
    "kubepods/pod3",
    "podruntime/kubelet",
    "system/apid",
    "taloscontainers/db",
    "taloscontainers/db/child",
    "taloscontainers/web",
    # Only the parent of the virtual machines has pools.
    "taloscontainers/cache.partition/child",
    f"{_VMS}/qemu-1-db.libvirt-qemu",
    f"{_VMS}/qemu-1-db.libvirt-qemu/emulator",
    f"{_VMS}/partition",
    f"{_VMS}/empty.partition",
    f"{_VMS}/shared.partition/qemu-2-web.libvirt-qemu",
    f"{_VMS}/shared.partition/qemu-3-ci.libvirt-qemu/emulator",
    f"{_VMS}/fast.partition/qemu-4-db.libvirt-qemu",
    # A pool cannot contain another.
    f"{_VMS}/fast.partition/nested.partition/guest",
    "virtualmachines/guest",
)
_USAGE = "double(memory_current.orValue(0u))"
_RANKINGS = (
    None,
    None,
    _USAGE,
    f"class == Burstable ? {_USAGE} : 0.0",
    f'path.contains("db") ? 0.0 : {_USAGE}',
    f'path.contains("/kubepods/") ? 1.0 : {_USAGE} - 500.0',
    "double(memory_peak.value())",  # This fails for a cgroup without the file.
)


class Case(NamedTuple):
    """A policy, and the files of each cgroup. A ranking of None is Talos' default."""

    ranking: str | None
    strict: bool
    tree: dict[str, dict[str, str]]


def random_case(number: int) -> Case:
    """Return the same case for the same number."""
    rng = Random(number)
    share = rng.choice((0.2, 0.5, 0.9))
    tree = {}
    for leaf in ("init", *(path for path in _CGROUPS if rng.random() < share)):
        for path in (leaf, *map(str, Path(leaf).parents[:-1])):
            tree[path] = _random_files(rng)
    return Case(rng.choice(_RANKINGS), rng.random() < 0.5, tree)


def _random_files(rng: Random) -> dict[str, str]:
    usage = rng.choice((0, 4096, rng.randrange(1000), rng.randrange(1 << 36)))
    files = {
        "memory.current": f"{usage}\n",
        "memory.max": rng.choice(("max\n", "max\n", "8192\n")),
    }
    if rng.random() < 0.8:
        files["memory.peak"] = f"{2 * usage}\n"
    return files


def write_node(case: Case, root: Path) -> Path:
    """Create the cgroups of a case below a node's root directory, and return their mount."""
    mount = root / MOUNT.removeprefix("/")
    for path, files in case.tree.items():
        (mount / path).mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            (mount / path / name).write_text(text, encoding="utf-8")
    return mount


def differing_commands(case: Case, root: Path, response: dict[str, Any]) -> list[str]:
    """Return the commands that disagree with Talos about the node that `write_node` created."""
    config = parse_oom_config(
        trigger="true", ranking=case.ranking, strict=case.strict, talos=TALOS_OOM
    )
    watcher = Watcher(mount=f"{root}{MOUNT}", detect=detect_layout, config=config)
    recorded = evolve(watcher, record=True).observe()
    (step,) = replay(config, [Sample(seconds=0, tree=recorded.tree, proc={})])
    selections = {
        "select-victim": select_node_victim(root, config=config),
        "watch-oom": watcher.observe().cycle.selection,
        "watch-oom --record": recorded.cycle.selection,
        "replay-oom": step.selection,
    }
    return [
        command
        for command, selection in selections.items()
        if selection is None or not _agrees(selection, response)
    ]


def _agrees(selection: Selection, response: dict[str, Any]) -> bool:
    eligible = {
        item.path.removeprefix(f"{MOUNT}/"): {
            "class": item.candidate.oom_class,
            "score": item.score,
        }
        for item in selection.scored
        if item.eligible
    }
    if eligible != response["eligible"]:
        return False
    if selection.victim is None:
        return not response["victim"]
    # Talos breaks a tie at random.
    victims = [item.path for item in (selection.victim, *selection.tied)]
    return f"{MOUNT}/{response['victim']}" in victims


def main() -> None:
    program = build_talos_oom()
    responses = []
    differences = 0
    for number in range(_COMPARED):
        case = random_case(number)
        with TemporaryDirectory() as directory:
            mount = write_node(case, Path(directory))
            query = {"root": str(mount), "ranking": case.ranking, "strict": case.strict}
            response = subprocess.check_output([program], input=json.dumps(query), text=True)
            commands = differing_commands(case, Path(directory), json.loads(response))
        responses.append(response)
        if commands:
            differences += 1
            print(f"victims/{number}: {', '.join(commands)} and Talos differ on {case}")
    RECORDS.write_text("".join(responses[:RECORDED]), encoding="utf-8")
    print(f"Talos {TALOS_OOM}, victims: {_COMPARED - differences} of {_COMPARED} cases agree")
    sys.exit(1 if differences else 0)


if __name__ == "__main__":
    main()
