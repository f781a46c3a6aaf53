"""Only the mixes of files that docs/inputs.md lists are accepted, and are checked strictly."""

import json
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.host import Host
from tests.support.commands.program import CommandResult, memqos
from tests.support.commands.reports import errors
from tests.support.kubelet.installations import (
    CONFIG,
    FIELDS,
    FLAGS,
    HEALTHY,
    KUBELET,
    PAUSE,
    START,
    SYSTEM,
    UNIT,
    Node,
    config_text,
    eks,
    k3s,
    kubeadm_deb,
    kubelet_arg,
    rke2,
    service,
    variable,
    write_node,
)
from tests.support.memory_manager.nodes import write_files


K3S = "etc/rancher/k3s/config.yaml"
COMMAND = " ".join([*KUBELET, *FLAGS])
WITHOUT_VERSION = config_text(FIELDS).partition("\n")[2]
CONFIGZ = json.dumps({"kubeletconfig": FIELDS})


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, as_root: None) -> None:  # noqa: ARG001 - a fixture
    monkeypatch.chdir(tmp_path)


def pass_files(command: str, files: dict[str, str], *options: str) -> CommandResult:
    write_files(Path(), files)
    passed = [f"--kubelet-config={file}" for file in files]
    return memqos(command, *passed, *options, "-ojson")


def on_node(files: dict[str, str], *options: str, layout: Any = kubeadm_deb) -> CommandResult:
    write_node(Path("node"), layout, HEALTHY)
    return pass_files("validate-checkpoint", files, "--root=node", *options)


def refusal(result: CommandResult) -> str:
    assert (result.code, result.json["findings"]) == (3, [])
    return " ".join(note["message"] for note in result.json["notes"] if note["unchecked"])


def extra_args(*flags: str) -> str:
    return variable("KUBELET_EXTRA_ARGS", list(flags))


def plan(files: dict[str, str], *options: str) -> CommandResult:
    return pass_files("plan-cgroups", files, "--kubelet-version=1.37", *options)


def resource(api_version: str, kind: str, **content: Any) -> str:
    return json.dumps({"apiVersion": api_version, "kind": kind, **content})


def node_config(**kubelet: Any) -> str:
    return resource("node.eks.aws/v1alpha1", "NodeConfig", spec={"kubelet": kubelet})


def kubeadm_init(**content: Any) -> str:
    return resource("kubeadm.k8s.io/v1beta3", "InitConfiguration", **content)


def talos_config(**kubelet: Any) -> str:
    return json.dumps({"version": "v1alpha1", "machine": {"type": "worker", "kubelet": kubelet}})


def only_main_file(_flags: list[str], config: str) -> Node:
    """The copy of this node has neither its unit nor its process."""
    return Node({CONFIG: config}, ["sleep"])


def old_flag_without_unit(flags: list[str], config: str) -> Node:
    own_flags = {"var/lib/kubelet/kubeadm-flags.env": variable("KUBELET_KUBEADM_ARGS", [PAUSE])}
    return only_main_file(flags, config).plus(own_flags)


def with_only_list(layout: Any) -> Any:
    """Return a layout of k3s or RKE2 that has all of kubelet's settings in config.yaml."""

    def make(flags: list[str], config: str) -> Node:
        node: Node = layout(flags, config)
        (path,) = (path for path in node.files if path.endswith("/config.yaml"))
        return node.plus({path: kubelet_arg(ONLY_LIST)})._replace(generated={})

    return make


ONLY_LIST = [*FLAGS, "--kube-reserved=memory=512Mi"]
MAIN, DROP_IN = {"main.yaml": config_text(FIELDS)}, {"20.conf": config_text({"maxPods": 9})}
FLAG_FILE = {"flags.env": extra_args("--topology-manager-policy=none")}
NODE_CONFIG = {"node.yaml": node_config(config={"maxPods": 58})}
NODE_CLASS = {
    "class.yaml": resource("karpenter.k8s.aws/v1", "EC2NodeClass", spec={"kubelet": FIELDS})
}
TALOS = {"talos.yaml": talos_config(extraArgs={"kube-reserved": "memory=1Gi"})}
TALOS_PATCH = {"patch.yaml": "machine: {kubelet: {extraArgs: {kube-reserved: memory=2Gi}}}"}


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize(
    "files",
    [
        {"configz": CONFIGZ} | MAIN | {"10.conf": config_text({})} | DROP_IN | FLAG_FILE,
        FLAG_FILE | MAIN | DROP_IN,
        MAIN | FLAG_FILE | DROP_IN,
        {"configz": CONFIGZ} | NODE_CONFIG | {"more.yaml": node_config(flags=[SYSTEM])},
        NODE_CONFIG | NODE_CLASS,
        TALOS | TALOS_PATCH,
    ],
    ids=" ".join,
)
def test_listed_sequence_is_accepted_without_a_node(files: dict[str, str]) -> None:
    assert plan(files).code == 0


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize(
    "files",
    [
        MAIN | {"configz": CONFIGZ},
        FLAG_FILE | {"configz": CONFIGZ},
        MAIN | {"second.yaml": config_text({})},
        DROP_IN | MAIN,
        DROP_IN | {"10.conf": config_text({})},
        DROP_IN | {"new/20.conf": config_text({})},
        MAIN | NODE_CONFIG,
        NODE_CLASS | NODE_CONFIG,
        TALOS_PATCH | TALOS,
        TALOS | {"other-pool.yaml": talos_config()},
        TALOS | FLAG_FILE,
        FLAG_FILE | {"more.env": extra_args()},
        {"command": f"kubelet {SYSTEM}"} | MAIN,
        {"command": COMMAND} | DROP_IN,
        {"kubelet.service": service(START)} | DROP_IN,
    ],
    ids=" ".join,
)
def test_other_sequence_is_refused_without_a_node(files: dict[str, str]) -> None:
    *_, last = files

    assert last in refusal(plan(files))


def test_unit_asks_for_all_flags_instead_of_a_second_file_of_flags() -> None:
    unit = {"kubelet.service": service("EnvironmentFile=/etc/k.env", f"{START} $ARGS")}

    assert "flags in one file" in json.dumps(plan(unit | MAIN).json["notes"])
    assert plan({"command": COMMAND} | MAIN).code == 0


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize(
    ("layout", "files"),
    [
        (kubeadm_deb, MAIN | FLAG_FILE),
        (kubeadm_deb, {"kubelet.service": service(f"ExecStart={COMMAND}")} | MAIN),
        (kubeadm_deb, {"command": COMMAND}),
        (kubeadm_deb, {"command": f"{COMMAND} --config-dir=/d"} | MAIN | DROP_IN),
        (kubeadm_deb, {"command": f"k0s worker --kubelet-extra-args={SYSTEM}"} | MAIN),
        (eks, NODE_CONFIG | DROP_IN),
        (eks, {"config.json.conf": config_text(FIELDS)}),
        (k3s, {"config.yaml": kubelet_arg(ONLY_LIST)}),
        (with_only_list(k3s), {"command": "k3s server --kubelet-arg=max-pods=9"}),
        (with_only_list(k3s), {"config.yaml": kubelet_arg(ONLY_LIST)} | DROP_IN),
        (with_only_list(k3s), MAIN),
        (with_only_list(k3s), {"init.yaml": f"---\n{kubeadm_init()}\n---\n{config_text(FIELDS)}"}),
        (kubeadm_deb, {"configz": CONFIGZ, "draft.yaml": config_text({"systemReserved": {}})}),
    ],
)
def test_other_mix_is_refused_beside_a_node(layout: Any, files: dict[str, str]) -> None:
    assert "without --kubelet-config" in refusal(on_node(files, layout=layout))


@pytest.mark.parametrize(
    ("layout", "files"),
    [(only_main_file, MAIN | DROP_IN), (old_flag_without_unit, MAIN | FLAG_FILE)],
)
def test_copy_without_a_unit_asks_for_the_command_instead_of_an_edit(
    layout: Any, files: dict[str, str]
) -> None:
    assert "whole command line" in refusal(on_node(files, layout=layout))


@pytest.mark.parametrize(("draft", "code"), [({"failSwapOn": False}, 0), (FIELDS, 3)])
def test_draft_after_configz_is_refused_only_if_a_drop_in_overrides_it(
    draft: dict[str, Any], code: int
) -> None:
    flags = [*FLAGS, "--config-dir=/etc/k.d"]
    write_node(Path("node"), kubeadm_deb, HEALTHY._replace(flags=flags, running=flags))
    write_files(Path("node"), {"etc/k.d/20.conf": config_text(FIELDS)})
    Path("node/var/lib/kubelet/memory_manager_state").unlink()
    files = {"configz": CONFIGZ, "draft.yaml": config_text(draft)}

    assert pass_files("validate-checkpoint", files, "--root=node", "--first-start").code == code


def test_config_yaml_of_k3s_is_refused_if_its_unit_has_arguments_too() -> None:
    unit = service("ExecStart=/usr/local/bin/k3s server --kubelet-arg=max-pods=9")

    def layout(flags: list[str], config: str) -> Any:
        return with_only_list(k3s)(flags, config).plus({"etc/systemd/system/k3s.service": unit})

    assert "config.yaml" in refusal(on_node({K3S: kubelet_arg(ONLY_LIST)}, layout=layout))


def test_shell_that_computes_a_setting_needs_the_whole_command_line() -> None:
    unit = service(f"ExecStart=/bin/sh -c '{COMMAND} --kube-reserved=memory=$$(size)'")
    write_node(Path("node"), lambda *_: Node({UNIT: unit}, []), HEALTHY, is_running=False)
    write_files(Path("node"), {CONFIG: config_text(FIELDS)})

    def check(files: dict[str, str]) -> CommandResult:
        return pass_files("validate-checkpoint", files, "--root=node")

    assert "whole command line" in refusal(check(MAIN | FLAG_FILE))
    assert check(MAIN | {"command": COMMAND}).code == 0


def test_refusal_of_a_proposed_file_names_its_option() -> None:
    write_node(Path("node"), kubeadm_deb, HEALTHY)
    cgroups = {"cgroup.controllers": "memory", "kubepods.slice/memory.current": "0"}
    write_files(Path("node/sys/fs/cgroup"), cgroups)
    write_files(Path(), DROP_IN)

    assert "without --diff" in refusal(plan({}, "--root=node", "--diff=20.conf"))
    memqos("snapshot", "--root=node", "--allow-incomplete", "node.tar")
    assert refusal(plan({}, "--root=node.tar", "--diff=20.conf")).endswith("omit --diff")


@pytest.mark.parametrize(
    ("layout", "files"),
    [
        (only_main_file, MAIN | {"flags.env": extra_args(*FLAGS)}),
        (kubeadm_deb, {"command": f"# ExecStart=\n{COMMAND}"} | MAIN),
        (eks, {"map.json": resource("v1", "ConfigMap", data={"kubelet": config_text(FIELDS)})}),
        (eks, {"kubeadm.yaml": f"---\n{kubeadm_init()}\n---\n{config_text(FIELDS)}"}),
    ],
)
def test_listed_mix_is_accepted_beside_a_node(layout: Any, files: dict[str, str]) -> None:
    assert on_node(files, layout=layout).code == 0


@pytest.mark.parametrize(
    "files",
    [
        {"main.yaml": f"# apiVersion: kubeadm.k8s.io/v1beta4\n{WITHOUT_VERSION}"},
        {"command": COMMAND, "main.yaml": WITHOUT_VERSION},
        {"configz": CONFIGZ, "20.conf": WITHOUT_VERSION},
    ],
    ids=" ".join,
)
def test_file_without_api_version_fails_beside_a_node(files: dict[str, str]) -> None:
    assert errors(on_node(files)) == ["config-undecodable"]


@pytest.mark.parametrize(("layout", "code"), [(kubeadm_deb, 0), (k3s, 1)])
def test_repeated_key_fails_if_the_main_file_becomes_a_drop_in(layout: Any, code: int) -> None:
    files = {"kubelet.yaml": config_text(FIELDS) + "maxPods: 9\nmaxPods: 9\n"}

    assert on_node(files, layout=layout).code == code


PAUSE_NAME, _, PAUSE_IMAGE = PAUSE[2:].partition("=")


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    "text",
    [
        extra_args(PAUSE),
        f"kubelet {PAUSE}",
        service(f"ExecStart=/usr/bin/kubelet {PAUSE}"),
        kubeadm_init(nodeRegistration={"kubeletExtraArgs": {PAUSE_NAME: PAUSE_IMAGE}}),
        node_config(flags=[PAUSE]),
        talos_config(extraArgs={PAUSE_NAME: PAUSE_IMAGE}),
        kubelet_arg([PAUSE]),
    ],
)
def test_passed_flag_fails_only_for_a_known_version_that_has_removed_it(text: str) -> None:
    def check(*options: str) -> CommandResult:
        return pass_files("plan-cgroups", {"flags": text}, *options)

    unknown = check()

    assert errors(check("--kubelet-version=1.35")) == ["flag-invalid"]
    assert errors(check("--kubelet-version=1.34")) == errors(unknown) == []
    assert unknown.code == 3
    assert "kubelet-version" in [note["needs"] for note in unknown.json["notes"]]


@pytest.mark.parametrize(("layout", "expected"), [(k3s, ["flag-invalid"]), (rke2, [])])
def test_only_rke2_keeps_log_dir_from_kubelet(layout: Any, expected: list[str]) -> None:
    files = {"config.yaml": kubelet_arg([*ONLY_LIST, "--log-dir=/var/log"])}
    command = {"command": f"{layout.__name__} agent --kubelet-arg=log-dir=/var/log"}

    assert errors(on_node(files, layout=with_only_list(layout))) == expected
    assert errors(plan(command)) == expected
    assert {"check": "flag-invalid", "needs": "node-root"} in plan(files).json["skippedChecks"]


@pytest.mark.parametrize(
    ("layout", "files"),
    [
        (kubeadm_deb, {"kubelet": extra_args(*FLAGS, "--config=/secret/a.conf")}),
        (kubeadm_deb, {"command": "kubelet --config=/secret/a.conf --config-dir=/secret"}),
        (kubeadm_deb, {"10-kubeadm.conf": service("EnvironmentFile=/secret/a.conf")}),
        (k3s, {"config.yaml": kubelet_arg(["--config=/secret/a.conf", "--config-dir=/secret"])}),
    ],
)
def test_passed_file_cannot_make_memqos_read_another(
    layout: Any, files: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    write_files(Path("node"), {"secret/a.conf": config_text({})})
    paths, read = [], Host.read

    def record(host: Host, path: str, **options: int) -> bytes:
        paths.append(path)
        return read(host, path, **options)

    monkeypatch.setattr(Host, "read", record)

    assert on_node(files, layout=layout).code == 3
    assert "proc/900/cmdline" in paths
    assert "secret/a.conf" not in paths


def test_config_yaml_without_a_list_removes_the_flags_of_k3s() -> None:
    files = {"config.yaml": "write-kubeconfig-mode: 644"}

    assert errors(on_node(files, layout=with_only_list(k3s))) == ["policy-mismatch"]


def test_mistake_in_a_drop_in_of_the_node_is_located_and_corrected_there() -> None:
    flags = [*FLAGS, "--config-dir=/etc/k.d"]
    write_node(Path("node"), kubeadm_deb, HEALTHY._replace(flags=flags, running=flags))
    wrong = "node/etc/k.d/90-factor.conf"
    write_files(Path(), {wrong: config_text({"memoryThrottlingFactor": 90})})
    files = {"config.yaml.new": config_text(FIELDS | {"memoryThrottlingFactor": 0.9})}

    result = pass_files("validate-checkpoint", files, "--root=node")

    finding = result.json["findings"][0]
    targets = [step["place"] for step in finding["advice"]["steps"] if step["fields"]]
    assert (finding["location"], targets) == ({"file": wrong, "line": 3}, [wrong])


@pytest.mark.parametrize(
    ("current", "proposed", "code"),
    [
        (MAIN, {"next.yaml": config_text(FIELDS)}, 0),
        (DROP_IN, {"next/20.conf": config_text({})}, 0),
        ({"20.conf.old": config_text({})}, DROP_IN, 0),
        (MAIN | DROP_IN, {"configz": CONFIGZ}, 0),
        (MAIN | DROP_IN, {"next.yaml": config_text(FIELDS)}, 3),
        (MAIN, DROP_IN, 3),
        (MAIN, {"flags.env": extra_args(SYSTEM)}, 3),
    ],
)
def test_diff_replaces_one_file_of_its_kind_or_is_complete(
    current: dict[str, str], proposed: dict[str, str], code: int
) -> None:
    write_files(Path(), proposed)

    assert plan(current, "--diff", *proposed).code == code
