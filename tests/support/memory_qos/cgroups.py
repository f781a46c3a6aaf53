"""Write captured or hand-made cgroup trees to disk.

`tests/data/cgroups/<scenario>.json` holds exact file contents from a real kernel. `trees` is keyed
by capture time, cgroup and file. `pods` and `containers` map names to cgroup paths.
g1 is Guaranteed (256Mi), b1 Burstable (128Mi/256Mi), b2 Burstable, e1 and e2 BestEffort.
"""

import json
import shutil
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

from tests.support.paths import DATA, ROOT


CAPTURES_DIR = DATA / "cgroups"

type Tree = Mapping[str, Mapping[str, str]]

MIB = 1 << 20

DRIFTED = ROOT / "examples/kep-6232"

# The contents of /proc/1/mounts.
MOUNTS = (
    "proc /proc proc rw 0 0\n"
    "//nas/share /mnt cifs rw,username=hunter2 0 0\n"
    "cgroup2 /sys/fs/cgroup cgroup2 rw,nosuid,memory_recursiveprot 0 0\n"
)
POD = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"  # b1 of the captures


@cache
def scenario(name: str) -> Any:
    """Load a captured scenario."""
    return json.loads((CAPTURES_DIR / f"{name}.json").read_text(encoding="utf-8"))


def captured(name: str, time: str) -> Tree:
    """Return the tree of a scenario at a point in time."""
    tree: Tree = scenario(name)["trees"][time]
    return tree


def write_tree(root: Path, tree: Mapping[str, Mapping[str, object]]) -> Path:
    """Write a tree as files."""
    for path, files in tree.items():
        directory = root / path.lstrip("/")
        directory.mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            (directory / name).write_text(text if isinstance(text, str) else f"{text}\n")
    return root


def capture(root: Path, name: str, time: str) -> Path:
    """Write the tree of a scenario at a point in time as files."""
    return write_tree(root / name / time, captured(name, time))


def changed(tree: Tree, changes: Mapping[str, Mapping[str, object]]) -> Tree:
    """Return a copy of a tree with some file contents replaced."""
    return {
        path: {**files, **{name: f"{text}\n" for name, text in changes.get(path, {}).items()}}
        for path, files in tree.items()
    }


def make_cgroup_host(root: Path) -> Path:
    """Create a host root with a captured cgroup tree and the log directory of one pod."""
    shutil.copytree(DRIFTED, root)
    extra_files = {"cgroup.events": "populated 1\nfrozen 0\n", "memory.peak": "9641984\n"}
    tree = captured("oom-systemd", "t1-b1-after")
    write_tree(
        root / "sys/fs/cgroup",
        {path: {**files, **extra_files} for path, files in tree.items() if files},
    )
    write_tree(
        root,
        {
            "sys/fs/cgroup": {"cgroup.controllers": "memory\n", "cgroup.procs": "1\n"},
            "proc/1": {"mounts": MOUNTS, "environ": "PASSWORD=hunter2"},
            "proc/sys/kernel": {"osrelease": "6.12.117\n"},
            "sys/kernel/mm/lru_gen": {"enabled": "0x0007\n"},
            f"var/log/pods/default_web_{POD}/web": {"0.log": "password: hunter2\n"},
        },
    )
    return root
