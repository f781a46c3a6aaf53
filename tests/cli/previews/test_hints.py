"""Someone who does what the refusal or the preview of a faulty file says ends at that fault."""

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.inputs.archives import extract_archive
from tests.support.kubelet.installations import (
    CONFIG,
    FIELD,
    FIELDS,
    FLAGS,
    HEALTHY,
    KUBELET,
    MERGED_FIELDS,
    RAISED,
    Layout,
    Node,
    config_text,
    eks,
    k0s,
    k3s,
    kubeadm_deb,
    kubelet_arg,
    openshift,
    rke2,
    script_adds_a_flag,
    service,
    variable,
    without_systemd,
    write_node,
)
from tests.support.memory_manager.nodes import write_files


FAULT = ["reserved-memory-invalid"]
FAULTY_FILE = config_text(FIELD.fields)
FAULTY_FIELDS = MERGED_FIELDS | FIELD.fields
CONFIGZ = {
    "configz.json": json.dumps({"kubeletconfig": MERGED_FIELDS}),
    "edited.json": json.dumps({"kubeletconfig": FAULTY_FIELDS}),
}
DROP_IN = "etc/k.d/20-memory.conf"
K3S = "etc/rancher/k3s/config.yaml"
K3S_UNIT = "etc/systemd/system/k3s.service"
K3S_FLAGS = [*FLAGS, "--kube-reserved=memory=512Mi"]
FAULTY_LIST = kubelet_arg([*FLAGS, "--kube-reserved=memory=2Gi"])

WITH_DROP_IN = kubeadm_deb([*FLAGS, "--config-dir=/etc/k.d"], config_text(FIELDS)).plus(
    {DROP_IN: config_text(FIELDS)}
)
ONLY_LIST = k3s([], "").plus({K3S: kubelet_arg(K3S_FLAGS)})._replace(generated={})


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, as_root: None) -> None:  # noqa: ARG001 - a fixture
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path, CONFIGZ)


def install(node: Node) -> None:
    write_node(Path("node"), lambda *_: node, HEALTHY)
    assert check(root="node").code == 0


def take_snapshot(name: str) -> str:
    memqos("snapshot", "--root=node", "--allow-incomplete", name)
    return name


def check(*files: str, root: str = "", command: str = "validate-checkpoint") -> CommandResult:
    options = [f"--root={root}"] if root else []
    return memqos(command, *options, *(f"--kubelet-config={file}" for file in files))


def hint(result: CommandResult) -> str:
    assert result.code == 3
    return " ".join((result.out + result.err).split())


def errors(result: CommandResult) -> list[str]:
    assert result.code == 1
    return re.findall(r"error\[(.*?)\]", result.out)


def talos(**fields: object) -> str:
    machine = {"type": "worker", "kubelet": {"extraConfig": fields}}
    return json.dumps({"version": "v1alpha1", "machine": machine})


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("node", "original", "text", "obstacle"),
    [
        (WITH_DROP_IN, DROP_IN, FAULTY_FILE, DROP_IN),
        (
            kubeadm_deb(FLAGS, config_text(FIELDS)),
            "etc/default/kubelet",
            variable("KUBELET_EXTRA_ARGS", RAISED.flags),
            "etc/default/kubelet",
        ),
        (k3s(FLAGS, config_text(FIELDS)), K3S, FAULTY_LIST, "etc/rancher/k3s/kubelet.yaml"),
        (ONLY_LIST.plus({f"{K3S}.d/a.yaml": "kubelet-arg+: [v=2]"}), K3S, FAULTY_LIST, f"{K3S}.d"),
        (
            ONLY_LIST.plus({K3S_UNIT: service("ExecStart=/bin/k3s server --kubelet-arg=v=2")}),
            K3S,
            FAULTY_LIST,
            K3S_UNIT,
        ),
    ],
    ids=["drop-in", "flags", "k3s-main-file", "k3s-directory", "k3s-unit"],
)
def test_refusal_names_the_obstacle_and_leads_to_the_nodes_files(
    node: Node, original: str, text: str, obstacle: str
) -> None:
    install(node)
    edited = f"{Path(original).name}.new"
    Path(edited).write_text(text)

    refusal = hint(check(edited, root="node"))

    assert f"node/{obstacle}" in refusal
    assert f"node/{original}" in refusal
    assert "starts with" not in refusal
    assert ("into the *.conf file itself" in refusal) is (original == DROP_IN)
    assert re.search("own files in the directory 'node'.*whole directory.*--root", refusal)
    shutil.copytree("node", "copy", symlinks=True)
    for root in ("copy", "node"):
        shutil.copy(edited, Path(root, original))
        assert errors(check(root=root)) == FAULT


@pytest.mark.parametrize("draft", ["next.yaml", "kubelet.config", "kubelet.conf.new"])
def test_copy_of_the_main_file_is_checked_under_the_name_in_the_refusal(draft: str) -> None:
    install(WITH_DROP_IN.plus({DROP_IN: config_text({})}))
    Path(draft).write_text(FAULTY_FILE)

    refusal = hint(check(draft, root="node"))

    (name,) = re.findall(r"starts with (\S+)\. Do not rename a drop-in", refusal)
    Path(draft).rename(name)
    assert errors(check(name, root="node")) == FAULT


def test_refused_diff_leads_to_a_plan_that_has_the_change() -> None:
    install(WITH_DROP_IN)
    write_files(Path(), {"k.d/20-memory.conf": FAULTY_FILE})
    extract_archive(EXAMPLES / "worker-1/before.tar.gz", Path("example"))
    shutil.copytree("example/sys/fs/cgroup", "node/sys/fs/cgroup")  # A plan reads the usage.
    preview = ("plan-cgroups", "--diff=k.d/20-memory.conf")

    in_snapshot = hint(memqos(*preview, f"--root={take_snapshot('node.tar')}"))
    on_node = hint(memqos(*preview, "--root=node"))

    assert re.search("whole command line.*omit --diff", in_snapshot)
    Path("command").write_text(" ".join([*KUBELET, *FLAGS, "--config-dir=/etc/k.d"]))
    files = ("command", f"node/{CONFIG}", "k.d")
    assert errors(check(*files, root="node.tar", command="plan-cgroups")) == FAULT
    assert "without --diff or --kubelet-config" in on_node
    Path("node", DROP_IN).write_text(FAULTY_FILE)
    assert errors(check(root="node", command="plan-cgroups")) == FAULT


def test_draft_after_configz_leads_to_the_override_that_wins() -> None:
    install(WITH_DROP_IN.plus({"etc/k.d/10-loses.conf": config_text(FIELDS)}))
    Path("draft.yaml").write_text(FAULTY_FILE)

    refusal = hint(check("configz.json", "draft.yaml", root="node"))
    in_snapshot = hint(check("configz.json", "draft.yaml", root=take_snapshot("node.tar")))

    assert re.search("on the node without --kubelet-config.*undo.*copy.*--root", in_snapshot)
    (path,) = re.findall(r"kubeReserved with the drop-in (\S+)\.", refusal)
    shutil.copy("draft.yaml", path)
    assert errors(check(root="node")) == FAULT


@pytest.mark.parametrize("root", ["node.tar", "unpacked", "without-unit"])
def test_root_that_would_ignore_a_drop_in_leads_to_the_whole_command(root: str) -> None:
    install(WITH_DROP_IN)
    extract_archive(Path(take_snapshot("node.tar")), Path("unpacked"))
    write_node(Path("without-unit"), lambda _, text: Node({CONFIG: text}, ["sleep"]), HEALTHY)
    write_files(Path(), {"k.d/20-memory.conf": FAULTY_FILE})

    refusal = hint(check("k.d/20-memory.conf", root=root))

    assert "whole command line" in refusal
    assert "without --kubelet-config" not in refusal
    Path("command").write_text(" ".join([*KUBELET, *FLAGS, "--config-dir=/etc/k.d"]))
    assert "names /etc/k.d," in hint(check("command", f"node/{CONFIG}", root=root))
    assert errors(check("command", f"node/{CONFIG}", "k.d", root=root)) == FAULT


@pytest.mark.parametrize("layout", [script_adds_a_flag, without_systemd])
def test_node_that_would_ignore_edited_flags_leads_to_the_whole_command(layout: Layout) -> None:
    install(layout(FLAGS, config_text(FIELDS)))
    Path("kubelet.new").write_text(variable("ARGS", RAISED.flags))

    refusal = hint(check("kubelet.new", root="node"))

    assert "whole command line" in refusal
    assert "without --kubelet-config" not in refusal
    Path("command").write_text(" ".join([*KUBELET, *RAISED.flags]))
    assert errors(check("command", f"node/{CONFIG}", root="node")) == FAULT


def test_snapshot_of_k3s_refuses_a_main_file_as_its_node_does() -> None:
    install(ONLY_LIST)
    Path("config.yaml.new").write_text(FAULTY_FILE)

    on_node = hint(check("config.yaml.new", root="node"))
    in_snapshot = hint(check("config.yaml.new", root=take_snapshot("old.tar")))

    assert f"node/{K3S}" in on_node
    assert re.search("configz.*kubelet-arg.*new snapshot", in_snapshot)
    assert errors(check("edited.json", root="old.tar")) == FAULT
    Path("node", K3S).write_text(FAULTY_LIST)
    assert errors(check(root=take_snapshot("new.tar"))) == FAULT


def test_talos_node_leads_to_its_machine_configuration() -> None:
    path = "etc/kubernetes/kubelet.yaml"
    files = {
        "proc/sys/kernel/osrelease": "6.12.1-talos\n",
        path: config_text(FAULTY_FIELDS | FIELDS),
    }
    install(Node(files, ["kubelet", f"--config=/{path}"], "/podruntime/kubelet"))
    write_files(Path(), {"flags": "--kube-reserved=memory=2Gi", "worker": talos(**FAULTY_FIELDS)})

    assert re.search("machine configuration.*configz", hint(check("flags", root="node")))
    assert errors(check("worker", root="node")) == FAULT
    assert errors(check("edited.json", root="node")) == FAULT


def test_talos_files_lead_to_one_run_for_each_machine_configuration() -> None:
    files = {
        "faulty": talos(**FAULTY_FIELDS),
        "healthy": talos(),
        "pods": "machine: {kubelet: {extraConfig: {maxPods: 9}}}",
        "clock": "machine: {time: {disabled: true}}",
        "name": "{apiVersion: v1alpha1, kind: HostnameConfig, hostname: a}",
    }
    write_files(Path(), files)

    for first in ("healthy", "pods", "clock", "name"):
        refusal = hint(check(first, "faulty"))
        assert re.search("machine configuration.*first.*patch", refusal)
        assert not re.search(r"\.conf|KubeletConfiguration", refusal)
    assert errors(check("faulty", "pods", "clock", "name")) == FAULT


def test_late_configz_leads_to_the_other_order() -> None:
    Path("draft.yaml").write_text(FAULTY_FILE)

    assert "configz first" in hint(check("draft.yaml", "configz.json"))
    assert errors(check("configz.json", "draft.yaml")) == FAULT


def test_second_configz_in_a_plan_leads_to_the_edited_one_or_to_diff() -> None:
    refusal = hint(check(*CONFIGZ, command="plan-cgroups"))

    assert re.search("only the edited one.*--diff", refusal)
    assert errors(check("edited.json", command="plan-cgroups")) == FAULT
    preview = memqos("plan-cgroups", "--kubelet-config=configz.json", "--diff=edited.json")
    assert errors(preview) == FAULT


def test_null_thresholds_lead_to_a_copy_with_one_meaning() -> None:
    case = CASES / "validate-checkpoint/null-thresholds-in-a-main-file"
    shutil.copytree(case, ".", dirs_exist_ok=True)

    refusal = hint(check("configz.json", "wrong.yaml"))

    ((line, suffix),) = re.findall(r"write '(.*?)'.*ends in (\S+)", refusal)
    for name in ("right", "wrong"):
        Path(name).write_text(Path(f"{name}.yaml").read_text().replace("evictionHard:", line))
    assert errors(check("configz.json", "wrong")) == FAULT
    assert check("configz.json", "right").code == 0
    # The reservations of this file include the default threshold, which a drop-in removes.
    shutil.copy("right.yaml", f"copy{suffix}")
    assert errors(check("configz.json", f"copy{suffix}")) == FAULT


@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
def test_appended_list_leads_to_one_joined_list(command: str) -> None:
    base, appended = ["--kube-reserved=memory=2Gi"], FLAGS
    files = {
        "config.yaml": kubelet_arg(base),
        "10.yaml": kubelet_arg(appended).replace("kubelet-arg", "kubelet-arg+"),
        "joined.yaml": kubelet_arg(base + appended),
        "flags.env": variable("KUBELET_EXTRA_ARGS", appended),
    }
    write_files(Path(), files)

    for passed in (["10.yaml"], ["config.yaml", "10.yaml"]):
        assert "kubelet-arg joins" in hint(check(*passed, command=command))
    assert "kubelet-arg" not in hint(check("flags.env", command=command))
    assert errors(check("joined.yaml", command=command)) == FAULT


def test_joined_list_replaces_only_the_files_with_flags() -> None:
    files = {
        "config.yaml": kubelet_arg(FLAGS),
        "10.yaml": "kubelet-arg+: [v=2]",
        "joined.yaml": kubelet_arg([*FLAGS, "--v=2"]),
        "20.conf": FAULTY_FILE,
    }
    write_files(Path(), files)

    refusal = hint(check("config.yaml", "10.yaml", "20.conf"))

    assert re.search("pass the flags in one file.*any --kubelet-arg", refusal)
    assert errors(check("joined.yaml", "20.conf")) == FAULT


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    "node",
    [
        WITH_DROP_IN,
        *(
            make(FLAGS, config_text(FIELDS))
            for make in (rke2, k0s, eks, openshift, without_systemd)
        ),
        ONLY_LIST,
    ],
)
@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"memoryManagerPolicy": "None"}, "policy-mismatch"),
        (
            {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}]},
            "system-reserved-differs",
        ),
    ],
)
def test_hint_of_a_preview_leads_to_the_checkpoint_that_kubelet_will_reject(
    node: Node, change: dict[str, object], code: str
) -> None:
    install(node)
    files = {
        "old.yaml": config_text(MERGED_FIELDS),
        "new.yaml": config_text(MERGED_FIELDS | change),
        "FILE": json.dumps({"kubeletconfig": MERGED_FIELDS | change}),
    }
    write_files(Path(), files)

    preview = memqos("plan-cgroups", "--kubelet-config=old.yaml", "--diff=new.yaml")
    (command,) = re.findall(r"/configz' as FILE.*?'memqos (.*?)'", " ".join(preview.out.split()))

    assert preview.code == 3
    assert preview.out.count("validate-checkpoint") == 1
    for root in ("node", take_snapshot("node.tar")):
        assert errors(memqos(*command.split(), "--root", root)) == [code]


@pytest.mark.parametrize(
    ("policy", "has_hint"), [({}, True), ({"memoryManagerPolicy": "None"}, False)]
)
def test_preview_of_a_drop_in_allows_for_the_static_policy_in_another_file(
    policy: dict[str, str], has_hint: bool
) -> None:
    for node in (0, 1):
        entries = [{"numaNode": node, "limits": {"memory": "1Gi"}}]
        Path(f"{node}.conf").write_text(config_text({**policy, "reservedMemory": entries}))

    preview = memqos("plan-cgroups", "--kubelet-config=0.conf", "--diff=1.conf", "--fail-on=info")

    assert (preview.code, "validate-checkpoint" in preview.out) == (1 if has_hint else 0, has_hint)


@pytest.mark.parametrize(
    ("old", "new", "has_hint"),
    [("unset", "none", True), ("none", "unset", True), ("unset", "unset", False)],
)
def test_preview_skips_the_checkpoints_if_a_drop_in_gains_or_loses_the_none_policy(
    old: str, new: str, has_hint: bool
) -> None:
    Path("unset.conf").write_text(config_text(FIELDS))
    Path("none.conf").write_text(config_text({**FIELDS, "memoryManagerPolicy": "None"}))

    preview = memqos("plan-cgroups", f"--kubelet-config={old}.conf", f"--diff={new}.conf")

    assert (preview.code, "validate-checkpoint" in preview.out) == (3 if has_hint else 0, has_hint)
