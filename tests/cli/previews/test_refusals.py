"""Passed files whose effect is uncertain are refused, and flags add up as in kubelet."""

import json
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.host import Host
from tests.support.installations import (
    CONFIG,
    FIELDS,
    FLAGS,
    HEALTHY,
    NUMA,
    PAUSE,
    POLICY,
    SYSTEM,
    UNIT,
    Node,
    config_text,
    gke,
    k3s,
    kubeadm_deb,
    kubelet_arg,
    service,
    variable,
    write_node,
)
from tests.support.nodes import write_files
from tests.support.processes import add_process
from tests.support.program import CommandResult, memqos


K3S = "etc/rancher/k3s/config.yaml"
BREAKING = {"kubeReserved": {"memory": "2Gi"}}
NO_SUCH_GATE, OTHER_GATE = "--feature-gates=NoSuchGate=true", "--feature-gates=MemoryQoS=false"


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


def errors(result: CommandResult) -> list[str]:
    return [item["code"] for item in result.json["findings"] if item["severity"] == "error"]


def extra_args(*flags: str) -> str:
    return variable("KUBELET_EXTRA_ARGS", list(flags))


def test_file_of_flags_is_checked_for_removed_flags() -> None:
    files = {"kubelet": extra_args(*FLAGS, PAUSE)}

    assert errors(on_node(files, "--kubelet-version=1.35")) == ["flag-invalid"]


def test_file_of_flags_is_placed_while_processes_start(monkeypatch: pytest.MonkeyPatch) -> None:
    pids, list_directory = count(2000), Host.list

    def start_process(host: Host, path: str) -> list[str]:
        if path == "proc":
            add_process(Path("node"), next(pids), "sleep")
        return list_directory(host, path)

    monkeypatch.setattr(Host, "list", start_process)
    flags = [POLICY, "--system-reserved=memory=2Gi", NUMA]

    assert errors(on_node({"kubelet": extra_args(*flags)})) == ["reserved-memory-invalid"]


@pytest.mark.parametrize("text", [NO_SUCH_GATE, variable("KUBELET_ARGS", [NO_SUCH_GATE])])
def test_flag_that_the_unit_would_not_pass_on_is_refused(text: str) -> None:
    assert "--feature-gates from kubelet" in refusal(on_node({"kubelet": text}))


def test_variable_that_another_file_overrides_is_refused() -> None:
    write_files(Path("node"), {f"{UNIT}.d/20-extra.conf": service("Environment=A=1")})
    files = {"20-extra.conf": service(f"Environment=KUBELET_EXTRA_ARGS={NO_SUCH_GATE}")}

    assert "--feature-gates from 20-extra.conf" in refusal(on_node(files))


def test_main_file_is_refused_beside_flags_that_no_longer_name_it() -> None:
    flags = variable("KUBELET_OPTS", ["--kubeconfig=/var/lib/kubelet/kubeconfig", *FLAGS])

    result = on_node({"main.yaml": config_text(FIELDS), "kubelet": flags}, layout=gke)

    assert "would not read main.yaml" in refusal(result)


def test_drop_in_is_refused_for_a_kubelet_without_a_directory() -> None:
    assert "no --config-dir" in refusal(on_node({"90-new.conf": config_text(BREAKING)}))


@pytest.mark.parametrize(
    ("name", "edited", "old"),
    [
        ("config.yaml", config_text(FIELDS | BREAKING), config_text(FIELDS)),
        ("kubelet", extra_args("--memory-manager-policy=None"), extra_args(*FLAGS)),
    ],
)
def test_old_file_cannot_undo_an_edit_of_the_same_name(name: str, edited: str, old: str) -> None:
    result = on_node({f"new/{name}": edited, f"old/{name}": old})

    assert f"new/{name} and old/{name}" in refusal(result)


def test_flags_of_another_name_can_only_add_to_those_of_the_node() -> None:
    assert errors(on_node({"more.env": extra_args(*FLAGS, NO_SUCH_GATE)})) == ["gate-invalid"]

    fewer = {"fewer.env": extra_args(POLICY, SYSTEM)}
    assert "whole command line" in refusal(pass_files("validate-checkpoint", fewer, "--root=node"))


def test_file_of_flags_does_not_hide_a_misspelled_flag_in_another() -> None:
    write_node(Path("node"), kubeadm_deb, HEALTHY._replace(flags=[*FLAGS, "--kube-reserverd=a"]))
    files = {"main.yaml": config_text(FIELDS), "more.env": extra_args(*FLAGS)}

    assert "--kube-reserverd" in refusal(pass_files("validate-checkpoint", files, "--root=node"))
    files["kubelet"] = files.pop("more.env")  # Under this name, it corrects the node's file.
    assert pass_files("validate-checkpoint", files, "--root=node").code == 0


@pytest.mark.parametrize(
    ("layout", "files"),
    [
        (kubeadm_deb, {"kubelet": extra_args(*FLAGS, "--config=/secret/a.conf")}),
        (kubeadm_deb, {"kubelet": extra_args(*FLAGS, "--config-dir=/secret")}),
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


def k3s_without_main_file(flags: list[str], config: str, path: str = K3S) -> Node:
    node = k3s(flags, config)._replace(generated={})
    arguments = [*flags, "--kube-reserved=memory=512Mi"]
    return node.plus({K3S: "disable: [traefik]"}).plus({path: kubelet_arg(arguments)})


@pytest.mark.parametrize(
    ("layout", "files"),
    [
        (kubeadm_deb, {"kubelet": extra_args()}),
        (k3s_without_main_file, {"config.yaml": "write-kubeconfig-mode: 644"}),
    ],
)
def test_file_without_flags_removes_those_of_the_node(layout: Any, files: dict[str, str]) -> None:
    assert errors(on_node(files, layout=layout)) == ["policy-mismatch"]


def test_renamed_list_of_k3s_replaces_the_one_file_that_has_a_list() -> None:
    in_drop_in = partial(k3s_without_main_file, path=f"{K3S}.d/50-rancher.yaml")
    files = {"next.yaml": kubelet_arg(["--max-pods=200"])}

    assert errors(on_node(files, layout=in_drop_in)) == ["policy-mismatch"]
    write_files(Path("node"), {K3S: kubelet_arg(["--v=2"])})
    assert "one command" in refusal(pass_files("validate-checkpoint", files, "--root=node"))


@pytest.mark.parametrize("name", ["kubelet", "10-pods.conf"])
def test_mistake_in_a_file_of_the_node_is_located_and_corrected_there(name: str) -> None:
    flags = [*FLAGS, "--config-dir=/etc/k.d"]
    write_node(Path("node"), kubeadm_deb, HEALTHY._replace(flags=flags, running=flags))
    wrong = "node/etc/k.d/90-factor.conf"
    write_files(Path(), {wrong: config_text({"memoryThrottlingFactor": 90})})
    text = extra_args(*flags) if name == "kubelet" else config_text({"maxPods": 9})

    result = pass_files("validate-checkpoint", {name: text}, "--root=node")

    finding = result.json["findings"][0]
    targets = [step["place"] for step in finding["advice"]["steps"] if step["fields"]]
    assert (finding["location"], targets) == ({"file": wrong, "line": 3}, [wrong])


def test_snapshot_of_k3s_gets_a_hint_that_needs_neither_the_node_nor_kubelet() -> None:
    write_node(Path("node"), k3s, HEALTHY)
    memqos("snapshot", "--root=node", "--allow-incomplete", "node.tar")
    drop_in = {"50-memory.conf": config_text(BREAKING)}
    arguments = ["--config=/etc/rancher/k3s/kubelet.yaml", *FLAGS, "--kube-reserved=memory=2Gi"]
    as_flags = {"config.yaml": kubelet_arg(arguments), "kubelet.yaml": config_text(FIELDS)}

    assert "a copy" in refusal(pass_files("validate-checkpoint", drop_in, "--root=node.tar"))
    assert pass_files("validate-checkpoint", as_flags, "--root=node.tar").code == 1


@pytest.mark.parametrize("has_node", [True, False])
def test_gates_add_up_across_files_of_flags(*, has_node: bool) -> None:
    files = {
        "kubeadm-flags.env": variable("KUBELET_KUBEADM_ARGS", [NO_SUCH_GATE]),
        "kubelet": extra_args(*FLAGS, OTHER_GATE),
    }

    result = on_node(files) if has_node else plan({CONFIG: config_text(FIELDS), **files})

    assert errors(result) == ["gate-invalid"]


@pytest.mark.parametrize("has_node", [True, False])
def test_files_that_disagree_about_an_entry_are_named(*, has_node: bool) -> None:
    files = {
        "kubeadm-flags.env": variable("KUBELET_KUBEADM_ARGS", ["--system-reserved=memory=1Gi"]),
        "kubelet": extra_args(*FLAGS),
    }

    message = refusal(on_node(files) if has_node else plan(files))

    assert "kubeadm-flags.env and kubelet" in message
    assert "--system-reserved" in message


def plan(files: dict[str, str], *options: str) -> CommandResult:
    return pass_files("plan-cgroups", files, "--kubelet-version=1.37", *options)


def test_last_file_wins_for_a_single_value() -> None:
    files = {CONFIG: config_text(FIELDS), "a.env": extra_args("--topology-manager-policy=wrong")}

    assert plan(files).code == 1
    assert plan(files | {"b.env": extra_args("--topology-manager-policy=none")}).code == 0


def test_reserved_memory_adds_up_unless_a_command_line_already_has_it() -> None:
    first, second = (f"--reserved-memory={node}:memory=512Mi" for node in (0, 1))
    main = {CONFIG: config_text(FIELDS)}
    command = " ".join(["kubelet", f"--config=/{CONFIG}", *FLAGS])

    assert plan(main | {"a": extra_args(POLICY, SYSTEM, first), "b": extra_args(second)}).code == 0
    assert plan(main | {"command": command, "b": extra_args(*FLAGS)}).code == 0


MAIN, DROP_IN = {"main.yaml": config_text(FIELDS)}, {"20.conf": config_text({"maxPods": 9})}


@pytest.mark.parametrize(
    ("current", "proposed", "code"),
    [
        (MAIN, {"next.yaml": config_text(FIELDS)}, 0),
        (DROP_IN, {"next/20.conf": config_text({})}, 0),
        (MAIN | DROP_IN, {"configz": json.dumps({"kubeletconfig": FIELDS})}, 0),
        (MAIN | DROP_IN, {"next.yaml": config_text(FIELDS)}, 3),
        (MAIN, DROP_IN, 3),
        (DROP_IN, MAIN, 3),
        (MAIN, {"flags.env": extra_args(SYSTEM)}, 3),
    ],
)
def test_diff_replaces_one_file_of_its_kind_or_is_complete(
    current: dict[str, str], proposed: dict[str, str], code: int
) -> None:
    write_files(Path(), proposed)

    assert plan(current, "--diff", *proposed).code == code
