"""Tests that a file that the user names is used or refused."""

import json
import tarfile
from pathlib import Path

import pytest

from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("in_examples")


FILES = {
    "pods": "worker-1/pods.json",
    "kubelet": "worker-1/kubelet.yaml",
    "policy": "recordings/node-pressure.yaml",
    "dmesg": "dmesg.txt",
    "snapshot": "worker-1/before.tar.gz",
    "recording": "recordings/calm.jsonl.gz",
    "checkpoint": "worker-1/rebooted/var/lib/kubelet/memory_manager_state",
    "iomem": "worker-1/rebooted/proc/iomem",
}
# A command that works, and for each further argument, the kind that it accepts. "" is positional.
COMMANDS = {
    "doctor {snapshot}": {"-f": "pods", "--kernel-log": "dmesg", "--kubelet-config": "kubelet"},
    "audit-cgroups {snapshot}": {
        "-f": "pods",
        "--kubelet-config": "kubelet",
        "--node-file": "",
        "--baseline": "",
    },
    "plan-cgroups ci/pods.yaml --capacity 64Gi": {
        "": "pods",
        "-f": "pods",
        "--kubelet-config": "kubelet",
        "--diff": "kubelet",
        "--node-file": "",
        "--baseline": "",
    },
    "validate-checkpoint --root {snapshot}": {
        "--kubelet-config": "kubelet",
        "--iomem": "iomem",
        "--machine-info": "",
    },
    "reserve-memory --root {snapshot}": {"--kubelet-config": "kubelet", "--machine-info": ""},
    "derive-tolerance": {"--iomem": "iomem"},
    "explain-oom {dmesg}": {"-f": "pods"},
    "list-killable ci/pods.yaml": {"": "pods", "-f": "pods", "--config": "policy"},
    "select-victim {snapshot}": {"-f": "pods", "--config": "policy"},
    "replay-oom {recording}": {"-f": "pods", "--config": "policy", "--diff": "policy"},
}
RECOGNIZED = {
    "pods": "a pod list",
    "kubelet": "a kubelet configuration",
    "policy": "an OOMConfig",
    "dmesg": "a kernel log",
    "snapshot": "a snapshot",
    "checkpoint": "a Memory Manager checkpoint",
}
SERVICE = "{apiVersion: v1, kind: Service, metadata: {name: web}}"
DEPLOYMENT = """{apiVersion: apps/v1, kind: Deployment, metadata: {name: web},
    spec: {template: {spec: {containers: [{name: app}]}}}}"""


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("command", "option"),
    [(command, option) for command in COMMANDS for option in COMMANDS[command]],
)
def test_file_of_the_wrong_kind_is_refused(command: str, option: str) -> None:
    for kind in FILES.keys() - {COMMANDS[command][option]}:
        result = memqos(*command.format(**FILES).split(), *option.split(), FILES[kind], "-q")

        assert result.code == 3, kind
        if kind in RECOGNIZED:
            assert f"is {RECOGNIZED[kind]}; " in " ".join(result.err.split()), kind


@pytest.mark.parametrize(
    ("command", "place"),
    [
        ("doctor {dmesg}", "with --kernel-log, or run 'memqos explain-oom {dmesg}'"),
        ("doctor {kubelet}", "or run 'memqos plan-cgroups --kubelet-config {kubelet}'"),
        ("doctor {pods}", "with -f"),
        ("doctor {checkpoint}", "'memqos validate-checkpoint {checkpoint}'"),
        ("audit-cgroups {dmesg}", "'memqos explain-oom {dmesg}'"),
        ("plan-cgroups {pods} {kubelet}", "with --kubelet-config"),
        ("plan-cgroups {snapshot}", "with --root"),
        ("plan-cgroups {pods} {policy}", "'memqos check-oom-config {policy}'"),
        ("replay-oom {recording} -f {policy}", "with --config"),
        ("plan-cgroups {pods} --diff {policy}", "'memqos check-oom-config {policy}'"),
        ("watch-oom --config {kubelet}", "'memqos plan-cgroups --kubelet-config {kubelet}'"),
    ],
)
def test_error_names_the_place_of_the_file(command: str, place: str) -> None:
    error = memqos(*command.format(**FILES).split()).err

    assert " ".join(error.split()).endswith(place.format(**FILES))


def test_eks_node_config_is_not_taken_for_a_manifest(tmp_path: Path) -> None:
    file = tmp_path / "node.yaml"
    file.write_text(
        "apiVersion: node.eks.aws/v1alpha1\nkind: NodeConfig\nspec: {kubelet: {config: {}}}"
    )

    result = memqos("plan-cgroups", FILES["pods"], file)

    assert result.code == 3
    assert "--kubelet-config" in result.err


@pytest.mark.parametrize(
    ("command", "kind", "place"),
    [("doctor -", "dmesg", "--kernel-log"), ("plan-cgroups -", "kubelet", "--kubelet-config")],
)
def test_standard_input_of_the_wrong_kind_is_refused(command: str, kind: str, place: str) -> None:
    result = memqos(*command.split(), stdin=Path(FILES[kind]).read_bytes())

    assert result.code == 3
    assert place in result.err


@pytest.mark.parametrize(
    "command",
    [
        "plan-cgroups ci/pods.yaml {kubelet} --kubelet-config {kubelet}",
        "plan-cgroups ci/pods.yaml {tmp}/service.yaml",
        "plan-cgroups {tmp}/mixed.yaml --kubelet-config {kubelet}",
        "plan-cgroups {tmp} --kubelet-config {kubelet}",
        "list-killable ci/pods.yaml {policy} --config {policy}",
        "replay-oom {recording} -f {policy} --config {policy}",
        "replay-oom {recording} -f {tmp}/empty.json",
    ],
)
def test_harmless_extra_input_is_accepted(command: str, tmp_path: Path) -> None:
    pods, kubelet = Path("ci/pods.yaml").read_text(), Path(FILES["kubelet"]).read_text()
    (tmp_path / "service.yaml").write_text(SERVICE)
    (tmp_path / "kubelet.yaml").write_text(kubelet)
    (tmp_path / "mixed.yaml").write_text(f"{pods}\n---\n{kubelet}")
    (tmp_path / "empty.json").write_text(json.dumps({"kind": "List", "items": []}))

    assert memqos(*command.format(**FILES, tmp=tmp_path).split()).code in (0, 1)


@pytest.mark.parametrize("command", ["audit-cgroups {snapshot}", "explain-oom {dmesg}"])
@pytest.mark.parametrize(("text", "is_refused"), [(DEPLOYMENT, True), (SERVICE, False)])
def test_workload_beside_a_pod_list_is_refused(
    command: str, text: str, tmp_path: Path, *, is_refused: bool
) -> None:
    file = tmp_path / "extra.yaml"
    file.write_text(text)

    result = memqos(*command.format(**FILES).split(), "-f", FILES["pods"], "-f", file)

    assert (result.code == 3, "extra.yaml" in result.err) == (is_refused, is_refused)


def test_config_map_of_kubeadm_is_no_manifest() -> None:
    data = {"kubelet": Path(FILES["kubelet"]).read_text()}
    text = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "data": data})

    result = memqos("plan-cgroups", "ci/pods.yaml", "-", stdin=text.encode())

    assert result.code == 3
    assert "--kubelet-config" in result.err


def test_other_archive_is_not_taken_for_a_snapshot(tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "chart.tgz", "w:gz") as archive:
        archive.add("ci/pods.yaml")

    result = memqos("plan-cgroups", tmp_path / "chart.tgz")

    assert result.code == 3
    assert "snapshot" not in result.err.replace(str(tmp_path), "")


def test_second_log_gets_the_command_that_joins_logs(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("[    1.000000] up\n")

    result = memqos("explain-oom", log, log)

    assert result.code == 2
    assert "| memqos explain-oom -" in result.err


def test_hint_keeps_the_quotes_around_a_file_name(tmp_path: Path) -> None:
    log = tmp_path / "my log"
    log.write_text("[    1.000000] up\n")

    assert f"\"memqos explain-oom '{log}'\"" in memqos("validate-checkpoint", log).err
