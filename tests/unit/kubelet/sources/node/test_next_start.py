"""Tests for the choice of kubelet's unit, and for its comparison with the process."""

import pytest

from memqos.kubelet.faults import NextStart
from memqos.kubelet.sources.flags.arguments import split_flags
from memqos.kubelet.sources.flags.systemd import parse_unit
from memqos.kubelet.sources.node.command_line import CommandLine
from memqos.kubelet.sources.node.kubeadm import (
    KUBEADM_CONFIG,
    find_replacing_file,
    runs_without_config,
)
from memqos.kubelet.sources.node.launchers import (
    Service,
    find_launcher,
    k0s_flags,
    may_have_started,
    rank_service,
    unit_name,
)
from memqos.kubelet.sources.node.next_start import Installation, predict_next_start
from memqos.kubelet.sources.node.rancher import RKE2_CONFIG_DIR


def service(command: str) -> Service:
    text = f"ExecStart={command}"
    return Service("kubelet", {"unit": text}, parse_unit(text, []), sees_files=True)


def next_start(running: str, command: str) -> NextStart:
    files, flags = service(command), split_flags(f"--v=2 {running}")
    line = CommandLine(files.flags, files.texts, files.unit)
    launcher = find_launcher("/bin/kubelet", flags, files.unit)
    start = predict_next_start(Installation(launcher, "/bin/kubelet", flags, line, files))
    assert start is not None
    return start


@pytest.mark.parametrize(
    ("running", "command", "is_full", "edits"),
    [
        ("--config=/a", "/bin/kubelet --config=/b --config=/./a", True, []),
        ("--config=/a", "/bin/kubelet", True, ["config"]),
        ("--config=/a", "/opt/start", False, []),
        ("--config=/a", "/bin/kubelet --config=%S/a", False, []),
        ("--config-dir=/a", "/bin/kubelet --config-dir=/b", True, ["config-dir"]),
        ("", "/bin/kubelet --root-dir=/var/lib/kubelet", True, []),
        ("", "/bin/kubelet --root-dir=/a", False, ["root-dir"]),
        ("--kubeconfig=/a", "/bin/kubelet --kubeconfig=/b", False, []),
        ("--kubeconfig=/a", "/bin/kubenswrapper /bin/kubelet --kubeconfig=/a", True, []),
        ("--fail-swap-on=0", "/bin/kubelet --fail-swap-on=false", True, []),
        ("--fail-swap-on=0", "/bin/kubelet --fail-swap-on=no", True, ["fail-swap-on"]),
        ("--network-plugin=a", "/bin/kubelet --network-plugin=b", True, []),
        ("--network-plugin=a", "/bin/kubelet", True, ["network-plugin"]),
        ("--network-plugin=a", "/bin/k0s", True, []),
        ("", "/opt/start --network-plugin=a", False, []),
        ("", "/bin/k0s --network-plugin=a", True, ["network-plugin"]),
        ("--fail-swap-on=0", "/bin/kubelet --fail-swap-on=1", True, ["fail-swap-on"]),
        ("--fail-swap-on=no", "/bin/kubelet --fail-swap-on=no", True, []),
        ("--reserved-cpus=0,1", "/opt/start --reserved-cpus=0", False, ["reserved-cpus"]),
        ("--feature-gates=A=1,B=1", "/opt/start --feature-gates=A=1", False, []),
        ("--kubeconfig=/a", "/bin/kubelet --kubeconfig=${UNSET}", True, []),
        ("", "/bin/kubelet --config=${UNSET}", False, []),
        (f"--config-dir={RKE2_CONFIG_DIR}", "/bin/rke2 --root-dir=/a", False, ["root-dir"]),
        ("", "/bin/kubelet $UNSET", False, []),
        ("", "/bin/kubelet --v=2 %i", False, []),
        ("", "/bin/sh -c '/bin/kubelet --node-ip=$$(ip)'", False, []),
        ("--config=/run/k0s/a", "/opt/start-k0s", False, []),
        (f"--config-dir={RKE2_CONFIG_DIR}", "/bin/rke2 --config=/a", True, []),
        (f"--config-dir={RKE2_CONFIG_DIR}", "/bin/rke2 --v=2 --node-labels+=a", False, []),
        ("--kubeconfig=/agent/kubelet.kubeconfig", "/bin/rke2 --config=/a", False, ["config"]),
    ],
)
def test_comparison_finds_the_flags_whose_effect_changes(
    running: str, command: str, is_full: bool, edits: list[str]
) -> None:
    start = next_start(running, command)

    assert (start.checks_file_flags, [edit.flag for edit in start.edits]) == (is_full, edits)
    assert start.is_uncertain == (bool(edits) and not is_full)


def test_k0s_is_recognized_by_its_file_with_any_data_directory() -> None:
    assert (
        find_launcher("/data/bin/kubelet", {"config": ["/run/k0s/kubelet/config.yaml"]}) == "k0s"
    )


def test_units_are_ranked_by_their_file_then_by_being_enabled_then_by_arguments() -> None:
    flags = {"max-pods": ["9"]}
    keys = [
        rank_service("k3s", {}, is_enabled=False, lacks_config=False),
        rank_service("kubelet", flags, is_enabled=True, lacks_config=True),
        rank_service("kubelet", flags, is_enabled=False, lacks_config=False),
        rank_service("k3s", {**flags, "kubelet-arg": []}, is_enabled=False, lacks_config=False),
        rank_service("microshift", {}, is_enabled=False, lacks_config=False),
        rank_service("k3s", {}, is_enabled=True, lacks_config=False),
        rank_service("kubelet", flags, is_enabled=True, lacks_config=False),
    ]

    assert keys == sorted(set(keys))


@pytest.mark.parametrize(
    ("command", "is_replaced", "is_certain"),
    [
        ("/bin/kubelet --kubeconfig=/a", True, True),
        ("/bin/kubelet --v=2", True, False),
        ("/bin/kubelet --kubeconfig=/a $UNSET", True, False),
        ("/bin/kubelet --kubeconfig=/a --config=/b", False, False),
        ("/opt/start --kubeconfig=/a", False, False),
        ("/bin/sh -c '/bin/kubelet --kubeconfig=/a `flags`'", False, False),
    ],
)
def test_config_flag_is_lost_only_if_no_script_can_add_it(
    command: str, is_replaced: bool, is_certain: bool
) -> None:
    files = service(command)
    texts = {"10.conf": f"Environment=A=--config={KUBEADM_CONFIG}", **files.texts}

    assert files.unit is not None
    assert find_replacing_file(files.unit, texts) == ("unit" if is_replaced else "")
    assert not find_replacing_file(files.unit, files.texts)
    assert runs_without_config(files) == is_certain
    assert not runs_without_config(files._replace(sees_files=False))


@pytest.mark.parametrize(
    ("name", "value", "is_lost"),
    [("a/10.conf", "", True), ("a/10.conf", "--config-dir=/a", False), ("20.conf", "", False)],
)
def test_config_dir_is_intended_unless_a_drop_in_without_it_hides_the_file(
    name: str, value: str, is_lost: bool
) -> None:
    unit = service("/bin/kubelet --config-dir=/a").unit
    texts = {
        "usr/10.conf": f"Environment=A=--config={KUBEADM_CONFIG}",
        name: f"Environment=B={value}",
    }

    assert unit is not None
    assert find_replacing_file(unit, texts) == (name if is_lost else "")


def test_cgroup_names_the_unit() -> None:
    assert unit_name("0::/system.slice/node-agent.service\n") == "node-agent"


def test_unit_that_cannot_be_parsed_does_not_start_a_container() -> None:
    assert not may_have_started(Service("kubelet", {}), "0::/docker-a.scope", Service("", {}))


def test_disabled_k0s_counts_if_it_passes_flags_to_kubelet() -> None:
    assert rank_service(
        "k0s", {"kubelet-extra-args": ["--v=2"]}, is_enabled=False, lacks_config=False
    )


@pytest.mark.parametrize(("flag", "directory"), [("", "/old"), ("--kubelet-root-dir=/a", "/a")])
def test_k0s_keeps_the_root_directory_unless_its_unit_sets_one(flag: str, directory: str) -> None:
    unit = service(f"/bin/k0s worker {flag}").unit

    assert unit is not None
    assert k0s_flags(unit, {"root-dir": ["/old"]}) == {"root-dir": [directory]}


@pytest.mark.parametrize(
    ("launcher", "program", "expected"),
    [("k3s", "", None), ("microk8s", "kubelite", None), ("k3s", "k3s", NextStart())],
)
def test_only_a_running_k3s_without_flags_has_a_partial_command(
    launcher: str, program: str, expected: NextStart | None
) -> None:
    files = service("/opt/start")

    assert (
        predict_next_start(Installation(launcher, program, None, CommandLine({}, {}), files))
        == expected
    )


def test_running_kubelet_without_a_unit_has_a_partial_command() -> None:
    files = Service("kubelet", {}, sees_files=True)
    node = Installation("kubelet", "/bin/kubelet", {"v": ["2"]}, CommandLine({}, {}), files)

    assert predict_next_start(node) == NextStart()
    assert not runs_without_config(files)


@pytest.mark.parametrize(
    ("command", "values"),
    [
        ("/bin/kubelet --reserved-cpus=1", ("1",)),
        ("/bin/kubelet --cpu-manager-policy=static;", ("static;",)),
        ("/bin/sh -c '/bin/kubelet --cpu-manager-policy=static; exit'", ("static",)),
    ],
)
def test_edit_has_the_value_that_kubelet_will_get(command: str, values: tuple[str]) -> None:
    assert [edit.values for edit in next_start("", command).edits] == [values]
