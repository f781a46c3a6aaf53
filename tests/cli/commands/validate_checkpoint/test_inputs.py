"""Tests for ``memqos validate-checkpoint`` on unusual, partial and unrelated files."""

import shlex
from pathlib import Path

import pytest

from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos


ROOT = Path(__file__).parents[4]
DRIFTED = ROOT / "examples/kep-6232"
DATA = ROOT / "tests/data/inputs/memory-manager"


def validate(name: str, *options: str) -> tuple[int, str]:
    """Validate a report's checkpoint, and return the exit code and the unwrapped output."""
    state, machine = (DATA / f"{name}-{detail}.json" for detail in ("state", "machine"))
    result = memqos("validate-checkpoint", state, "--machine-info", machine, *options)
    return result.code, " ".join((result.out + result.err).split())


@pytest.mark.parametrize("version", ["1.31", "1.34", "1.36", "1.37", "1.38"])
def test_overcommitted_checkpoint_is_accepted(version: str) -> None:
    assert validate("overcommitted", "--kubelet-version", version)[0] == 0


def test_percentage_threshold_is_replaced_by_an_absolute_value() -> None:
    code, message = validate(
        "eviction-percent", "--kubelet-config", str(DATA / "eviction-percent-kubelet.json")
    )

    assert code == 1
    assert "5% depends on MemTotal" in message
    assert "match the current reservedMemory" in message
    # 6296096408 of reservedMemory less 2829Mi of kubeReserved
    assert '"evictionHard": {"memory.available": "3329674904"' in message


@pytest.mark.parametrize(
    ("gate", "detail"), [("true", "instead of the per-container ones"), ("false", "ignored")]
)
def test_pod_counted_twice_is_reported_as_an_assignment_mismatch(gate: str, detail: str) -> None:
    """See kubernetes/kubernetes#140906."""
    code, message = validate("pod-level-twice", f"--feature-gates=PodLevelResourceManagers={gate}")

    assert code == 1
    assert "The assignments of the pods do not add up to the totals" in message
    assert detail in message


CPU_STATE = '{"policyName":"static","defaultCpuSet":"0-3","checksum":1}'


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "empty"),
        ("\n", "empty"),
        ("# Notes", "not a JSON object"),
        ("# Notes", "for validate-checkpoint, a kubelet log"),
        ("policyName: Static", "not a JSON object"),
        ('{"a": 1}', "JSON object with a;"),
        ("{}", "not a JSON object"),
        ('{"a": ', "unexpected JSON key 'a'"),
        ("[1]", "not a JSON object"),
        ("kind: Pod", "a Pod;"),
        ('# cat state\n{"policyName":"Static"}', "contains extra text"),
        ('{"policyName":"Static"}\n#', "contains extra text"),
        ('{"data":"{\\"policy\nName\\":\\"Static\\"}"}', "contains extra text or line breaks"),
        ('\x1b[1;39m{\x1b[0m"policyName": 1}', "contains extra text"),
        (CPU_STATE, "the CPU Manager's checkpoint"),
    ],
)
def test_unrelated_file_exits_3_unless_named_like_a_checkpoint(
    text: str, message: str, tmp_path: Path
) -> None:
    (tmp_path / "x").write_text(text)
    (tmp_path / "memory_manager_state").write_text(text)

    result = memqos("validate-checkpoint", tmp_path / "x", "--root", DRIFTED)
    in_place = memqos(
        "validate-checkpoint", tmp_path / "memory_manager_state", "--root", DRIFTED, "-o", "json"
    )

    assert (result.code, result.out) == (3, "")
    assert message in result.err
    assert (in_place.code, in_place.json["verdict"]) == (1, "error")


@pytest.mark.parametrize(
    "data",
    [b"{", b'{"poli', b'{"policyName":"Static","mach', b"\0" * 99, b'{"MachineState": 1, "a": 2}'],
)
def test_damaged_checkpoint_exits_1_under_any_name(data: bytes, tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(data)

    assert memqos("validate-checkpoint", tmp_path / "x", "--root", DRIFTED).code == 1


def test_missing_checkpoint_requires_first_start(tmp_path: Path) -> None:
    missing = memqos("validate-checkpoint", tmp_path / "x", "--root", DRIFTED)
    first = memqos(
        "validate-checkpoint",
        tmp_path / "x",
        "--first-start",
        "--root",
        DRIFTED,
        "--drift-tolerance=auto",
    )

    assert (missing.code, missing.out, "--first-start" in missing.err) == (3, "", True)
    assert (first.code, "new checkpoint" in first.out) == (0, True)


def test_cpu_state_in_place_of_the_checkpoint_is_not_moved(tmp_path: Path) -> None:
    state = tmp_path / "memory_manager_state"
    state.write_text(CPU_STATE)

    result = memqos("validate-checkpoint", state, "--root", DRIFTED)

    assert (result.code, "CPU Manager" in result.out, "mv " in result.out) == (1, True, False)


def test_insufficient_what_if_tolerance_suggests_a_rebaseline() -> None:
    result = memqos(
        "validate-checkpoint", "--root", DRIFTED, "--drift-tolerance", "1Mi", "-o", "json"
    )

    assert first_fix(result.json)["command"] == (
        f"memqos rebaseline-checkpoint --root {shlex.quote(str(DRIFTED))} --write"
    )


BUG_REPORTS = ROOT / "tests/data/inputs/memory-manager"
#: OpenShift passes systemReserved as a flag, so it is missing here.
OPENSHIFT = """
kind: KubeletConfig
spec:
  kubeletConfig:
    memoryManagerPolicy: Static
    kubeReserved: {memory: 924Mi}
    reservedMemory: [{numaNode: 0, limits: {memory: 2Gi}}]
"""
#: A checkpoint that is valid with the complete configuration.
PINNED = (
    "validate-checkpoint",
    BUG_REPORTS / "state.json",
    "--machine-info",
    BUG_REPORTS / "machine.json",
)


@pytest.mark.parametrize(
    ("part", "problem"),
    [
        (
            "/usr/bin/kubelet --config=/etc/k.yaml --memory-manager-policy=Static",
            "gets its systemReserved and kubeReserved",
        ),
        (OPENSHIFT, "gets its systemReserved from"),
        ("--memory-manager-policy=Static", "only a part of kubelet's configuration"),
    ],
)
def test_partial_configuration_exits_3_and_lists_missing_fields(
    part: str, problem: str, tmp_path: Path
) -> None:
    (tmp_path / "part").write_text(part)

    result = memqos(*PINNED, "--kubelet-config", tmp_path / "part")

    assert (result.code, result.out) == (3, "")
    assert problem in result.err


@pytest.mark.parametrize(
    "text",
    [
        '{"Data":{"PodDeviceEntries":null,"RegisteredDevices":{}},"Checksum":1}',
        '{"version":"v1","entries":[],"checksum":1}',
        '{"data":"{\\"allocatedPodResources\\":{}}","checksum":1}',
        '{"data":"{\\"allocatedPodRes',
    ],
)
def test_checkpoint_of_another_manager_exits_3(text: str, tmp_path: Path) -> None:
    (tmp_path / "state").write_text(text)

    result = memqos(*PINNED[:1], tmp_path / "state", *PINNED[2:])

    assert (result.code, result.out) == (3, "")
    assert "expected kubelet's memory_manager_state" in result.err


def test_reservation_option_alone_does_not_imply_a_policy() -> None:
    result = memqos(*PINNED, "--system-reserved", "memory=1Gi")

    assert (result.code, result.out) == (3, "")
    assert "does not specify memoryManagerPolicy" in result.err


def test_first_start_with_an_unread_config_file_exits_3(tmp_path: Path) -> None:
    flags = tmp_path / "flags"
    flags.write_text("/usr/bin/kubelet --config=/etc/k.yaml --system-reserved=memory=1Gi")
    options = ("--root", tmp_path, "--machine-info", DATA / "overcommitted-machine.json")

    result = memqos("validate-checkpoint", "--first-start", "--kubelet-config", flags, *options)

    assert result.code == 3
    assert "/etc/k.yaml" in result.out


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_byte_order_mark_is_ignored_only_in_a_renamed_copy(encoding: str, tmp_path: Path) -> None:
    options = ("--machine-info", DATA / "overcommitted-machine.json")
    state, copy = DATA / "overcommitted-state.json", tmp_path / "state.json"
    copy.write_bytes(f"{state.read_text()}\r\n".encode(encoding))
    answers = [
        memqos("validate-checkpoint", file, *options, "-o", "json") for file in (state, copy)
    ]
    assert answers[0].json == answers[1].json

    copy.rename(tmp_path / "memory_manager_state")
    named = memqos("validate-checkpoint", tmp_path / "memory_manager_state", *options)
    assert "checkpoint-invalid-json" in named.out


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize(
    ("prefix", "code"),
    [
        ("kubelet --config=/etc/kubelet.yaml", 1),
        ("[Service]\nEnvironmentFile=/etc/default/kubelet\nExecStart=/bin/kubelet $ARGS", 3),
    ],
)
def test_only_more_flags_can_correct_a_total_of_flags(
    tmp_path: Path, prefix: str, code: int
) -> None:
    (tmp_path / "flags").write_text(
        f"{prefix} --memory-manager-policy=Static --reserved-memory=0:memory=2Gi "
        "--system-reserved=memory=1Gi --kube-reserved=memory=1Gi "
        "'--eviction-hard=memory.available<1Gi'"
    )

    assert memqos("validate-checkpoint", "--kubelet-config", tmp_path / "flags").code == code
