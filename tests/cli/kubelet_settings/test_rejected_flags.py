"""The answer of each command for a node whose kubelet rejects its flags."""

import re
import shutil
from pathlib import Path

import pytest

from memqos.adapters.node.memory import CHECKPOINT
from memqos.adapters.node.records import OVERRIDES_RECORD, VERSION_RECORD
from tests.support.commands.cases import CASES
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet.files import HEADER, MAIN, repaired_checkpoint
from tests.support.kubelet.flags import (
    ACCEPTED_FLAGS,
    COMMAND,
    ENVIRONMENT,
    RELATED_FLAGS,
    UNIT,
    UNRELATED_FLAGS,
    node_with_flags,
)
from tests.support.kubelet.processes import add_process
from tests.support.memory_manager.nodes import write_files
from tests.support.memory_manager.static_node import IOMEM


CODE = "flag-invalid"
PAUSE_FLAG = "--pod-infra-container-image=pause"
#: Source: ``addCadvisorFlags`` in cmd/kubelet/app/options of kubelet 1.36 and 1.37.
CADVISOR_FLAGS = """
application-metrics-count-limit boot-id-file container-hints containerd containerd-namespace
enable-load-reader event-storage-age-limit event-storage-event-limit global-housekeeping-interval
log-cadvisor-usage machine-id-file storage-driver-buffer-duration storage-driver-db
storage-driver-host storage-driver-password storage-driver-secure storage-driver-table
storage-driver-user
"""
#: kubelet parses these quantities later than tests/conformance/test_decoding.py lets it run.
BAD_QUANTITIES = ["--eviction-hard=memory.available<100MiB", "--system-reserved=memory=100MB"]


@pytest.fixture
def root(tmp_path: Path) -> Path:
    return tmp_path / "node"


def validate(root: Path, *arguments: str | Path) -> CommandResult:
    return memqos("validate-checkpoint", "--root", root, *arguments, "-ojson")


def codes(result: CommandResult) -> list[str]:
    return [finding["code"] for finding in result.json["findings"]]


def snapshot(root: Path) -> Path:
    target = root.with_name("snapshot")
    assert memqos("snapshot", "--root", root, target).code == 0
    return target


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("flags", [*RELATED_FLAGS, *BAD_QUANTITIES, *UNRELATED_FLAGS])
def test_node_and_its_snapshot_name_the_flag_and_its_file(flags: str, root: Path) -> None:
    node_with_flags(root, flags)

    for node, directory in ((root, root), (snapshot(root), "")):
        result = validate(node)
        assert (result.code, codes(result)) == (1, [CODE])
        (finding,) = result.json["findings"]
        assert finding["location"] == {"file": f"{directory}/{ENVIRONMENT}", "line": 2}
        assert re.split("[= ]", flags)[0] in finding["message"]


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("flags", ["--enable-vendor-mode on --vendor=1", *ACCEPTED_FLAGS])
def test_valid_flags_and_those_of_a_vendor_pass(flags: str, root: Path) -> None:
    node_with_flags(root, flags)

    assert (validate(root).code, validate(snapshot(root)).code) == (0, 0)


@pytest.mark.parametrize("flags", [*RELATED_FLAGS, *BAD_QUANTITIES, *UNRELATED_FLAGS])
def test_repair_is_refused_only_if_the_flag_could_change_it(flags: str, root: Path) -> None:
    original = (node_with_flags(root, flags, has_drift=True) / CHECKPOINT).read_bytes()
    expected = (0, repaired_checkpoint()) if flags in UNRELATED_FLAGS else (1, original)

    for node in (root, snapshot(root)):
        result = memqos("rebaseline-checkpoint", "--root", node, "--write", "-ojson")
        assert (result.code, (node / CHECKPOINT).read_bytes()) == expected
        assert codes(result) == [CODE]


@pytest.mark.parametrize("command", [["doctor"], ["plan-cgroups", f"{EXAMPLES}/ci/pods.yaml"]])
def test_other_commands_report_the_flag(command: list[str], root: Path) -> None:
    (node_with_flags(root, PAUSE_FLAG) / VERSION_RECORD).unlink()
    write_files(
        root / "sys/fs/cgroup", {"cgroup.controllers": "memory", "kubepods/memory.max": "max"}
    )

    result = memqos(*command, "--root", root, "--kubelet-version=1.35", "-ojson")

    assert (result.code, codes(result).count(CODE)) == (1, 1)


def test_nothing_is_calculated_from_a_rejected_value(root: Path) -> None:
    result = memqos("reserve-memory", "--root", node_with_flags(root, "--kube-reserved=1Gi"))

    assert (result.code, "--kube-reserved" in result.err) == (3, True)


@pytest.mark.parametrize(
    "command",
    [
        f"/usr/local/bin/wrapper {COMMAND} word",
        f"/bin/sh -c '{COMMAND} word'",
        f"{COMMAND} $UNSET word\nEnvironmentFile=-/unseen/kubelet.env",
        f"{COMMAND} ${{UNSET}}",
        f"{COMMAND} %i",
        f"{COMMAND} $(date)",  # systemd takes this for the name of a variable.
        f"@/usr/bin/kubelet name --config=/{MAIN}",
    ],
)
def test_word_is_not_stray_unless_kubelet_is_known_to_get_it(command: str, root: Path) -> None:
    assert validate(node_with_flags(root, "", command=command)).code == 0


@pytest.mark.parametrize(
    ("flags", "code"),
    [
        ("--system-reserved=memory=${UNSET}", 3),
        ("--system-reserved memory=${UNSET}", 3),
        ("--system-reserved=memory= --node-ip=${UNSET} $UNSET", 1),
        ("--node-ip ${UNSET} --eviction-hard=memory.available=100Mi", 1),
    ],
)
def test_only_a_value_with_an_unset_variable_is_unknown(flags: str, code: int, root: Path) -> None:
    node_with_flags(root, "", command=f"{COMMAND} {flags}")

    assert validate(root).code == code


@pytest.mark.parametrize(
    "flags", ["$KUBELET_EXTRA_ARGS --max-pods=60", "--fail-swap-on=false ${OTHER}"]
)
def test_variable_inside_another_is_a_stray_word(flags: str, root: Path) -> None:
    node_with_flags(root, flags)

    for node, directory in ((root, root), (snapshot(root), "")):
        result = validate(node)
        assert (result.code, codes(result)) == (1, [CODE])
        (finding,) = result.json["findings"]
        assert finding["location"] == {"file": f"{directory}/{ENVIRONMENT}", "line": 2}


def test_variable_inside_another_is_located_where_it_is_set(root: Path) -> None:
    node_with_flags(root, "")
    assignment = "KUBELET_EXTRA_ARGS=$KUBELET_EXTRA_ARGS --max-pods=60"
    (root / UNIT).write_text(f'[Service]\nEnvironment="{assignment}"\nExecStart={COMMAND}\n')

    (finding,) = validate(root).json["findings"]

    assert finding["location"] == {"file": str(root / UNIT), "line": 2}


def test_flag_in_two_files_is_located_by_its_rejected_value(root: Path) -> None:
    node_with_flags(root, "--fail-swap-on=false", command=f"{COMMAND} --fail-swap-on=never")

    (finding,) = validate(root).json["findings"]

    assert finding["location"] == {"file": str(root / UNIT), "line": 3}
    assert "daemon-reload" in finding["advice"]["explanation"]
    assert "memory.oom.group" in finding["advice"]["sideEffects"][0]


@pytest.mark.parametrize("flags", [PAUSE_FLAG, "--container-runtime=remote"])
def test_assumed_version_does_not_reject_a_removed_flag(flags: str, root: Path) -> None:
    (node_with_flags(root, flags) / VERSION_RECORD).unlink()

    result = validate(root)

    assert (result.code, codes(result), result.json["kubeletStarts"]) == (3, [], None)
    assert codes(validate(root, "--kubelet-version=1.35")) == [CODE]


def test_flags_of_a_running_kubelet_are_valid_until_an_upgrade(root: Path) -> None:
    flags = f"{PAUSE_FLAG} --container-runtime=remote --memory-swap=x --fail-swap-on false"
    node_with_flags(root, flags)
    add_process(root, 1, "systemd")
    add_process(root, 4711, "/usr/bin/kubelet", f"--config=/{MAIN}", *flags.split())

    for node in (root, snapshot(root)):
        assert validate(node).code == 0
        (finding,) = validate(node, "--kubelet-version=1.35").json["findings"]
        assert "--pod-infra-container-image" in finding["message"]
        assert finding["location"]["file"].endswith(ENVIRONMENT)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("var/lib/kubelet/kubeadm-flags.env", "\nKUBELET_KUBEADM_ARGS=--eviction-hard=a=1"),
        ("etc/rancher/k3s/config.yaml", "kubelet-arg:\n- eviction-hard=a=1"),
        ("etc/rancher/rke2/config.yaml.d/1.yaml", "kubelet-arg:\n- container-runtime=remote"),
    ],
)
def test_flags_are_checked_without_a_kubelet_unit(file: str, text: str, root: Path) -> None:
    (node_with_flags(root, "") / UNIT).unlink()
    if "rancher" in file:
        (root / MAIN).unlink()
    (root / file).parent.mkdir(parents=True, exist_ok=True)
    (root / file).write_text(text)

    (finding,) = validate(root).json["findings"]

    assert (finding["code"], finding["location"]) == (CODE, {"file": str(root / file), "line": 2})


def rejected_flags(result: CommandResult) -> list[str]:
    messages = [item["message"] for item in result.json["findings"] if item["code"] == CODE]
    return re.findall(r"--([\w-]+)", " ".join(messages))


def test_cadvisor_flags_fail_since_1_37_and_their_values_stay_secret(root: Path) -> None:
    names = CADVISOR_FLAGS.split()
    node_with_flags(root, " ".join(f"--{name}=hunter2" for name in names))
    copy = snapshot(root)

    for node in (root, copy):
        assert validate(node, "--kubelet-version=1.36").code == 0
        result = validate(node, "--kubelet-version=1.37")
        screen = memqos("validate-checkpoint", "--root", node, "--kubelet-version=1.37", "-v")
        assert sorted(rejected_flags(result)) == names
        assert "hunter2" not in result.out + screen.out + screen.err
    assert not any(b"hunter2" in file.read_bytes() for file in copy.rglob("*") if file.is_file())


def test_k0s_node_and_its_snapshot_keep_only_two_cadvisor_flags(root: Path) -> None:
    shutil.copytree(CASES / "validate-checkpoint/cadvisor-flags-removed-in-1-37/k0s", root)
    write_files(root, {"proc/iomem": IOMEM})
    with (root / "proc/812/cmdline").open("a") as command:
        command.write("--containerd-namespace=k8s.io\0--boot-id-file=/id\0")

    for node in (root, snapshot(root)):
        assert rejected_flags(validate(node, "--kubelet-version=1.37")) == ["boot-id-file"]


@pytest.mark.parametrize(
    ("command", "kept"),
    [
        ("/var/lib/k0s/bin/kubelet --config=/k.yaml {}", "containerd"),
        ("--config=/run/k0s/kubelet/config.yaml {}", "containerd"),
        ("k0s worker --kubelet-extra-args='{}'", "containerd"),
        ("kubelet --config=/k.yaml --kubeconfig=/data/agent/kubelet.kubeconfig {}", "log-dir"),
        ("kubelet --config=/k.yaml --kubeconfig=/data/k3s/agent/kubelet.kubeconfig {}", None),
        ("kubelet --config=/k.yaml {}", None),
    ],
)
def test_pasted_command_can_have_the_flags_that_its_distribution_keeps(
    command: str, kept: str | None, tmp_path: Path
) -> None:
    names = {"boot-id-file", "containerd", "log-dir"}
    flags = " ".join(f"--{name}=/x" for name in sorted(names))
    files = {"config.yaml": HEADER, "command": command.format(flags)}
    write_files(tmp_path, files)
    options = [f"--kubelet-config={tmp_path / name}" for name in files]

    result = memqos("plan-cgroups", *options, "--kubelet-version=1.37", "-ojson")

    assert set(rejected_flags(result)) == names - {kept}


@pytest.mark.parametrize(("version", "exit_code"), [("1.36", 3), ("1.37", 1)])
def test_flag_that_is_removed_later_does_not_settle_what_a_shell_computes(
    version: str, exit_code: int, root: Path
) -> None:
    flags = "--boot-id-file=/id --kube-reserved=memory=7Mi $$(cat /etc/flags)"
    node_with_flags(root, "", command=f"/bin/sh -c '/usr/bin/kubelet --config=/{MAIN} {flags}'")

    assert validate(root, f"--kubelet-version={version}").code == exit_code


def test_cpu_manager_options_need_one_flag_each(tmp_path: Path) -> None:
    """Source: ``NewMapStringStringNoSplit`` in kubelet. Each value must then be a boolean."""
    flag = "--cpu-manager-policy-options"
    start = f"--cpu-manager-policy=static --reserved-cpus=0 {flag}=full-pcpus-only=true"
    joined, repeated = tmp_path / "joined", tmp_path / "repeated"
    node_with_flags(joined, f"{start},strict-cpu-reservation=true")
    node_with_flags(repeated, f"{start} {flag}=strict-cpu-reservation=true")

    assert (codes(validate(joined)), codes(validate(repeated))) == ([CODE], [])


def test_fix_removes_a_flag_that_cannot_be_empty(root: Path) -> None:
    node_with_flags(root, "--cpu-manager-policy-options=full-pcpus-only=true")

    result = memqos("validate-checkpoint", "--root", root)

    assert "(remove --cpu-manager-policy-options)" in result.out


def test_passed_command_replaces_the_rejected_flags(root: Path, tmp_path: Path) -> None:
    node_with_flags(root, "--fail-swap-on false")
    (tmp_path / "flags").write_text(f"kubelet --config=/{MAIN} --fail-swap-on=false")
    config = ("--kubelet-config", root / MAIN)

    assert codes(validate(root, *config)) == [CODE]
    assert validate(root, *config, "--kubelet-config", tmp_path / "flags").code == 0


def test_snapshot_and_output_hold_no_rejected_word(root: Path) -> None:
    node_with_flags(root, "--v=2 hunter2 --hunter2=1 hunter2b --kube-reserved=cpu=hunter2")

    copy = snapshot(root)

    assert codes(validate(copy)) == [CODE] * 3
    assert "hunter2" not in validate(root).out
    assert not any(b"hunter2" in file.read_bytes() for file in copy.rglob("*") if file.is_file())


@pytest.mark.parametrize("word", ["container-runtime", "removed"])
def test_damaged_record_is_unknown(word: str, root: Path) -> None:
    copy = snapshot(node_with_flags(root, "--container-runtime=remote"))
    record = copy / OVERRIDES_RECORD
    record.write_text(record.read_text().replace(word, "other"))

    assert validate(copy).code == 3


@pytest.mark.parametrize(("flags", "expected"), [("", []), ("--log-dir=/logs", [CODE])])
def test_wrapper_can_have_a_removed_flag(flags: str, expected: list[str], root: Path) -> None:
    node_with_flags(root, flags, command=f"/usr/bin/wrapper --log-dir=/logs -- {COMMAND}")

    assert codes(validate(root)) == expected


@pytest.mark.parametrize(("distribution", "code"), [("rke2", 0), ("k3s", 1)])
def test_only_rke2_still_has_the_log_flags(distribution: str, code: int, root: Path) -> None:
    (node_with_flags(root, "") / UNIT).unlink()
    (root / MAIN).unlink()
    text = "kubelet-arg: [alsologtostderr=true, logtostderr=true]"
    write_files(root, {f"etc/rancher/{distribution}/config.yaml": text})

    assert validate(root).code == code


def test_extra_flags_of_k0s_are_checked(root: Path) -> None:
    command = "/usr/bin/k0s worker TOKEN --kubelet-extra-args=--fail-swap-on=no"
    unit = (root / UNIT).with_name("k0sworker.service")
    (node_with_flags(root, "", command=command) / UNIT).rename(unit)
    (root / "var/lib/k0s/kubelet").mkdir(parents=True)
    (root / MAIN).rename(root / "var/lib/k0s/kubelet-config.yaml")

    (finding,) = validate(root).json["findings"]

    assert (finding["code"], finding["location"]) == (CODE, {"file": str(unit), "line": 3})


@pytest.mark.parametrize(("reserved", "code"), [("100Mi", 1), ("200Mi", 0)])
@pytest.mark.parametrize("sign", "<=")
def test_rejected_map_replaces_the_file_as_the_corrected_one_does(
    sign: str, reserved: str, code: int, root: Path
) -> None:
    flags = f"--eviction-hard=nodefs.available{sign}10% --system-reserved=memory={reserved}"
    node_with_flags(root, flags, has_drift=True)

    assert memqos("rebaseline-checkpoint", "--root", root).code == code


@pytest.mark.parametrize(
    ("flags", "repair_code"),
    [
        ("", 0),
        ("--cgroup-driver=systemd --token=hunter2", 0),
        ("--qos-reserved=memory=50% --node-labels=a=1,token=hunter2", 0),
        ("--fail-swap-on=false --reserved-memory=0:memory=200Mi", 1),
    ],
)
def test_variable_in_braces_is_one_argument(flags: str, repair_code: int, root: Path) -> None:
    command = f"/usr/bin/kubelet --config=/{MAIN} ${{KUBELET_EXTRA_ARGS}}"
    copy = snapshot(node_with_flags(root, flags, command=command, has_drift=True))

    for node in (root, copy):
        (finding,) = validate(node).json["findings"]
        assert "$NAME" in finding["advice"]["explanation"]
        assert memqos("rebaseline-checkpoint", "--root", node).code == repair_code
    assert not any(b"hunter2" in file.read_bytes() for file in copy.rglob("*") if file.is_file())


def test_reservation_in_the_file_of_k3s_is_no_default_of_talos(root: Path) -> None:
    (node_with_flags(root, "") / UNIT).unlink()
    (root / MAIN).rename(root / "kubelet.yaml")
    write_files(root, {"etc/rancher/k3s/config.yaml": "kubelet-arg: [config=/kubelet.yaml]"})

    result = memqos("validate-checkpoint", "--root", root)

    assert (result.code, "Talos" in result.out + result.err) == (0, False)


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("--max-pods=9", []),
        ("--container-runtime=remote", [CODE]),
        ("--reserved-memory=0:memory=1Gi", ["reserved-memory-invalid"]),
    ],
)
def test_unit_that_only_follows_the_log_of_a_container(
    flags: str, expected: list[str], root: Path
) -> None:
    node_with_flags(root, flags, command="docker logs -f kubelet")
    with (root / UNIT).open("a") as unit:
        unit.write(
            f"ExecStartPre=docker run -d -v /run:/run image --config=/{MAIN} $KUBELET_EXTRA_ARGS\n"
            "ExecStartPre=/bin/true\n"
        )

    assert codes(validate(root)) == codes(validate(snapshot(root))) == expected


def drifted_k3s_node(root: Path, argument: str) -> Path:
    (node_with_flags(root, "", has_drift=True) / UNIT).unlink()
    (root / MAIN).rename(root / "kubelet.yaml")
    text = f"kubelet-arg:\n- config=/kubelet.yaml\n- {argument}"
    write_files(root, {"etc/rancher/k3s/config.yaml": text})
    return root


@pytest.mark.parametrize("argument", ["containerd-namespace=k8s.io", "vendor=1"])
def test_unknown_flag_alone_in_kubelet_arg_passes(argument: str, root: Path) -> None:
    for node in (drifted_k3s_node(root, argument), snapshot(root)):
        assert memqos("rebaseline-checkpoint", "--root", node, "--write").code == 0
        assert validate(node).code == 0


@pytest.mark.parametrize("argument", ["fail-swap-on false", "node-labels hunter2=1"])
def test_space_in_an_unrelated_kubelet_arg_allows_the_repair(argument: str, root: Path) -> None:
    copy = snapshot(drifted_k3s_node(root, argument))

    for node in (root, copy):
        assert memqos("rebaseline-checkpoint", "--root", node, "--write").code == 0
        assert (node / CHECKPOINT).read_bytes() == repaired_checkpoint()
        assert codes(validate(node)) == [CODE]
    assert not any(b"hunter2" in file.read_bytes() for file in copy.rglob("*") if file.is_file())


def test_space_in_a_reservation_in_kubelet_arg_blocks_the_repair(root: Path) -> None:
    drifted_k3s_node(root, "system-reserved cpu=1")

    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 3


@pytest.mark.parametrize(
    ("is_running", "in_file", "options", "expected"),
    [
        (True, "", [], (3, set())),
        (True, "", ["--kubelet-version=1.37"], (1, {"gate-invalid"})),
        (True, "", ["--feature-gates=CPUManager=true"], (1, {"gate-invalid"})),
        (True, "featureGates: {CPUManager: true}\n", [], (1, {"gate-invalid"})),
        (False, "", [], (1, {"gate-invalid"})),
    ],
)
def test_assumed_version_spares_only_the_gates_of_a_running_kubelet(
    root: Path, *, is_running: bool, in_file: str, options: list[str], expected: object
) -> None:
    flag = "--feature-gates=CloudDualStackNodeIPs=true"  # Kubernetes 1.32 removed it.
    node_with_flags(root, flag)
    (root / VERSION_RECORD).unlink()
    (root / MAIN).write_text(HEADER + in_file)
    if is_running:
        add_process(root, 900, "kubelet", f"--config=/{MAIN}", flag)

    for node in (root, snapshot(root)):
        result = validate(node, *options)
        assert (result.code, set(codes(result))) == expected
