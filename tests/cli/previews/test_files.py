"""A preview has the answer that the real change has, or it is refused.

Each test edits one file of a node, in a copy. The plain answer for that copy is the truth. The
edited file is then passed beside the unchanged node in several ways. Following the hint of a
refusal, once, must also give the truth. Only the ways that docs/inputs.md lists are answered.
"""

import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml

from tests.support.commands.program import memqos
from tests.support.kubelet import installations as installed
from tests.support.kubelet.installations import (
    CONFIG,
    FIELDS,
    FLAGS,
    HEALTHY,
    KUBELET,
    NUMA,
    POLICY,
    RUNTIME,
    START,
    SYSTEM,
    UNIT,
    Node,
    config_text,
    kubelet_arg,
    service,
    variable,
    write_node,
)
from tests.support.memory_manager.nodes import write_files
from tests.support.memory_qos.plan_command import pod_manifest
from tests.support.memory_qos.plans import resources


#: These add up to reservedMemory, so raising or removing a reservation stops kubelet.
ALL = FIELDS | {
    "systemReserved": {"memory": "512Mi"},
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": n, "limits": {"memory": "512Mi"}} for n in (0, 1)],
}
HARMLESS, BREAKING = {"memoryThrottlingFactor": 0.7}, {"kubeReserved": {"memory": "2Gi"}}
OWN, EXTRA = "var/lib/kubelet/kubeadm-flags.env", "etc/default/kubelet"
DROP_INS = "etc/kubernetes/kubelet.conf.d"
CONFIG_DIR = f"--config-dir=/{DROP_INS}/"
K3S, K3S_DROP_INS = "etc/rancher/k3s/config.yaml", "var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
EKS = "etc/kubernetes/kubelet/config.json"
SPARE = "--max-pods=110"  # Each file of flags has it, and an edit can replace it.


class Layout(NamedTuple):
    """A running node, and the files that its administrator edits."""

    node: Node
    main: str = ""
    directory: str = ""
    flag_files: tuple[str, ...] = ()

    @property
    def rancher_flags(self) -> list[str]:
        """The items of kubelet-arg as flags, or none unless this is k3s or RKE2."""
        files = [self.node.files[path] for path in self.flag_files if "rancher" in path]
        lists = [value for text in files for value in yaml.safe_load(text).values()]
        return [f"--{item}" for items in lists for item in items]


def kubeadm(fields: Any, own: list[str], extra: list[str], drop_ins: Any = None) -> Layout:
    own, extra = [*own, SPARE], [*extra, SPARE]
    files = installed.kubeadm_files(config_text(fields), own)
    files[EXTRA] = variable("KUBELET_EXTRA_ARGS", extra)
    files |= {f"{DROP_INS}/{name}": config_text(part) for name, part in (drop_ins or {}).items()}
    directory = "" if drop_ins is None else DROP_INS
    return Layout(Node(files, [*KUBELET, RUNTIME, *own, *extra]), CONFIG, directory, (OWN, EXTRA))


def k3s(files: dict[str, str]) -> Node:
    unit = {"etc/systemd/system/k3s.service": service("ExecStart=/usr/local/bin/k3s server")}
    defaults = {f"{K3S_DROP_INS}/00-k3s-defaults.conf": installed.RANCHER_DEFAULTS}
    return installed.k3s([], "")._replace(files=unit | files, generated=defaults)


KUBE, EVICTION = "--kube-reserved=memory=412Mi", "--eviction-hard=memory.available<100Mi"
# Without --config, kubelet has no default eviction threshold.
ONLY_FLAGS = [POLICY, NUMA, SYSTEM, "--kube-reserved=memory=512Mi", SPARE]
LAYOUTS = {
    "kubeadm": kubeadm(ALL, [], []),
    "overridden-flag": kubeadm(FIELDS, ["--system-reserved=memory=256Mi"], FLAGS),
    "drop-ins": kubeadm(
        FIELDS, [], [CONFIG_DIR], {"10-pods.conf": {"maxPods": 200}, "20-memory.conf": ALL}
    ),
    "subdirectory": kubeadm(FIELDS, [CONFIG_DIR], [], {"10-site/memory.conf": ALL}),
    "eks": Layout(
        installed.eks([SPARE], config_text(ALL)), EKS, f"{EKS}.d", ("etc/eks/kubelet/environment",)
    ),
    "flags-in-unit": Layout(
        Node(
            {UNIT: service(" ".join([START, *FLAGS, SPARE])), CONFIG: config_text(FIELDS)},
            [*KUBELET, *FLAGS, SPARE],
        ),
        CONFIG,
        flag_files=(UNIT,),
    ),
    "flags-only": Layout(
        Node(
            {
                UNIT: service(f"EnvironmentFile=/{EXTRA}", f"ExecStart={KUBELET[0]} $ARGS"),
                EXTRA: variable("ARGS", ONLY_FLAGS),
            },
            [KUBELET[0], *ONLY_FLAGS],
        ),
        flag_files=(EXTRA,),
    ),
    "k3s": Layout(k3s({K3S: kubelet_arg([*FLAGS, KUBE, EVICTION, SPARE])}), flag_files=(K3S,)),
    "k3s-two-files": Layout(
        k3s(
            {
                K3S: kubelet_arg([*FLAGS, SPARE]),
                f"{K3S}.d/more.yaml": kubelet_arg([KUBE, EVICTION, SPARE]).replace(":", "+:", 1),
            }
        ),
        flag_files=(K3S, f"{K3S}.d/more.yaml"),
    ),
    "k3s-drop-in": Layout(
        k3s({K3S: kubelet_arg([SPARE]), f"{K3S_DROP_INS}/50-memory.conf": config_text(ALL)}),
        directory=K3S_DROP_INS,
        flag_files=(K3S,),
    ),
    "rke2": Layout(
        installed.rke2([*FLAGS, SPARE], config_text(FIELDS)),
        "etc/rancher/rke2/kubelet.yaml",
        flag_files=("etc/rancher/rke2/config.yaml",),
    ),
}


class Edit(NamedTuple):
    """The new text of a file, or None to delete it. An edit of flags replaces one of them."""

    name: str
    path: str
    text: str | None
    old_flag: str = ""
    new_flag: str = ""


def drop_ins_of(layout: Layout, files: dict[str, str]) -> list[str]:
    return sorted(path for path in files if path.startswith(f"{layout.directory}/"))


def edits_of(layout: Layout) -> Iterator[Edit]:
    files = layout.node.files
    drop_ins = drop_ins_of(layout, files)
    for path in filter(None, [layout.main, *drop_ins]):
        for name, fields in (("harmless", HARMLESS), ("breaking", BREAKING)):
            yield Edit(name, path, yaml.safe_dump(yaml.safe_load(files[path]) | fields))
    for path in drop_ins:
        yield Edit("no-version", path, files[path].partition("\n")[2])
        if not layout.rancher_flags and "10-site" not in path:
            yield Edit("deleted", path, None)
    if layout.directory:
        for name in ("05-new.conf", "90-new.conf"):
            yield Edit("new", f"{layout.directory}/{name}", config_text(BREAKING))
    for path in layout.flag_files:
        for name, old, new in (
            ("harmless", SPARE, "--feature-gates=MemoryQoS=false"),
            ("breaking", SPARE, "--feature-gates=NoSuchGate=true"),
            ("no-reservation", SYSTEM, "--v=2"),
            ("no-directory", CONFIG_DIR, "--v=2"),
        ):
            if old[2:] in files[path]:
                yield Edit(name, path, files[path].replace(old[2:], new[2:]), old, new)


def ways_to_pass(layout: Layout, edit: Edit) -> dict[str, list[str]]:
    """Return the files that a user may pass, by a name for that way."""
    it = [f"copy/{edit.path}"]
    main = [f"copy/{layout.main}"] if layout.main else []
    flags = [f"copy/{path}" for path in layout.flag_files]
    has_directory = layout.directory and edit.name != "no-directory"
    directory = [f"copy/{layout.directory}"] if has_directory else []

    ways = {"command line": ["command", *main, *directory]}
    if edit.text is not None:
        ways |= {"alone": it, "renamed": ["renamed"], "suffix": [f"{Path(edit.path).name}.new"]}
    if main:
        ways |= {"main, others": main + directory + flags}
    return ways


def accepted_ways(layout: Layout, edit: Edit, *, is_snapshot: bool) -> set[str]:
    """Return the ways that must be answered. All others must be refused."""
    ways = set() if layout.rancher_flags else {"command line"}
    reads_drop_ins = layout.directory or layout.rancher_flags
    if edit.path == layout.main and not reads_drop_ins:
        return ways | {"alone", "renamed", "suffix"}
    # A snapshot has its main file under kubeadm's name.
    if edit.path == layout.main and (layout.main == CONFIG or not is_snapshot):
        return ways | {"alone", "suffix"}
    if layout is LAYOUTS["k3s"] and not is_snapshot:
        return {"alone", "renamed", "suffix"}
    return ways


class Answer(NamedTuple):
    """What a check of kubelet's start and a plan say."""

    codes: tuple[int, int]
    errors: set[str]
    values: Any


def ask(root: str, files: list[str]) -> Answer | str:
    """Return the answer, or else the message of the refusal."""
    options = [f"--root={root}", "-ojson", *(f"--kubelet-config={file}" for file in files)]
    check = memqos("validate-checkpoint", *options)
    if check.code == 3:
        return " ".join(note["message"] for note in check.json["notes"] if note["unchecked"])
    plan = memqos("plan-cgroups", "pod.json", *options)
    errors = {item["code"] for item in check.json["findings"] if item["severity"] == "error"}
    values = plan.json["cgroups"] if check.code == 0 else None
    return Answer((check.code, plan.code), errors, values)


def write_inputs(layout: Layout, edit: Edit) -> None:
    """Write the node, its edited copy, and the other files that `ways_to_pass` names."""
    write_node(
        Path("node"), lambda _flags, _config: layout.node, HEALTHY._replace(installed="1.37")
    )
    cgroups = {"cgroup.controllers": "memory", "kubepods.slice/memory.current": "0"}
    write_files(Path("node/sys/fs/cgroup"), cgroups)
    shutil.copytree("node", "copy", symlinks=True)
    if edit.text is None:
        Path("copy", edit.path).unlink()
    else:
        names = (f"copy/{edit.path}", "renamed", f"{Path(edit.path).name}.new")
        write_files(Path(), dict.fromkeys(names, edit.text))

    words = list(layout.rancher_flags or layout.node.argv[1:])
    if edit.old_flag:
        words[words.index(edit.old_flag)] = edit.new_flag
    command = ["kubelet", *words]
    if layout.rancher_flags:
        command = ["k3s", "server", *(f"--kubelet-arg={word[2:]}" for word in words)]
    manifest = json.dumps(pod_manifest(**resources("256Mi", "1Gi")))
    write_files(Path(), {"command": shlex.join(command), "pod.json": manifest})


@pytest.mark.sweep(keep=3)
@pytest.mark.usefixtures("as_root")
@pytest.mark.parametrize(
    ("layout", "edit", "root"),
    [
        pytest.param(layout, edit, root, id=f"{name}-{edit.name}-{Path(edit.path).name}-{root}")
        for name, layout in LAYOUTS.items()
        for edit in edits_of(layout)
        for root in ("node", "snapshot.tar")
        if root == "node" or edit.name not in ("harmless", "no-version")
    ],
)
def test_preview_has_the_answer_of_the_real_change_or_is_refused(
    layout: Layout, edit: Edit, root: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    write_inputs(layout, edit)
    is_snapshot = root != "node"
    if is_snapshot:
        memqos("snapshot", "--root=node", "--allow-incomplete", root)
    truth = ask("copy", [])
    assert isinstance(truth, Answer)
    ways = ways_to_pass(layout, edit)

    for way, files in ways.items():
        answer = ask(root, files)
        if way in accepted_ways(layout, edit, is_snapshot=is_snapshot):
            assert answer == truth, way
        elif not is_snapshot:
            assert "without --kubelet-config" in answer, way
        elif layout.rancher_flags:
            assert "take a new snapshot" in answer, way
        else:  # That way is among the accepted ones.
            assert "whole command line" in answer, way
