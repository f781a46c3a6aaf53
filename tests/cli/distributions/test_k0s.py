"""Tests with the captures of a k0s worker, and with journals in its format."""

import gzip
import json
import re
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from memqos import validate_checkpoint
from memqos.adapters import read_validation_input
from memqos.formats.long_logs import shorten_log
from memqos.memory_manager.log_parsing.wanted_lines import lines_about_starts
from memqos.triage.postmortem.parsing.wanted_lines import lines_about_kills
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


CAPTURES = CASES.parent / "inputs/real-k0s"
# Its reservations total 600Mi, and its reservedMemory 500Mi, like that of the captured nodes.
PROFILE = (CASES / "validate-checkpoint/k0s-profile-edit-passes/node/etc/k0s/k0s.yaml").read_text()
PREFIX = "Jan 01 12:30:00 node k0s[236]: "
KLOG = "E0101 12:30:00.000000     271 run.go:72] "
HEALTHY = f'{KLOG}"Kubelet version" kubeletVersion="v1.34.3"'
ERROR = '"command failed" err="[memorymanager] you should specify the system reserved memory"'
EVICTION = f'{KLOG}"Eviction manager: pod is evicted successfully" pod="shop/web"'
KILL = "Out of memory: Killed process 7 (app) total-vm:9kB, anon-rss:9kB, file-rss:0kB"
GENERATED = Path("healthy/run/k0s/kubelet/config.yaml")
VERSION = ("--kubelet-version", "1.34")
KUBELET = "component=kubelet stream=stderr"


@pytest.fixture
def captured_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with tarfile.open(CAPTURES / "nodes.tar.gz") as archive:
        # `extract_archive` would refuse the absolute links that enable and mask units.
        archive.extraction_filter = getattr(tarfile, "tar_filter", None)
        archive.extractall(tmp_path)  # noqa: S202 - the archive is the project's own
    monkeypatch.chdir(tmp_path)


def capture(name: str) -> str:
    data = (CAPTURES / name).read_bytes()
    return (gzip.decompress(data) if name.endswith(".gz") else data).decode()


def wrap(line: str, fields: str = KUBELET, prefix: str = PREFIX) -> str:
    """Quote a line as k0s does. For ASCII text, Go's quoting is that of JSON."""
    return f'{prefix}time="2027-01-01 12:30:00" level=info msg={json.dumps(line)} {fields}\n'


def as_kubelet_unit(journal: str) -> str:
    """Return what kubelet would have logged as its own service, with the same line numbers."""
    lines = []
    for line in journal.splitlines():
        match = re.fullmatch(rf'(.*?)time="[^"]+" level=info msg=(".*") {KUBELET}', line)
        lines.append(match[1].replace("k0s", "kubelet") + json.loads(match[2]) if match else "")
    return "\n".join(lines) + "\n"


def as_json(journal: str) -> str:
    """Convert a journal to the format of journalctl -o json."""
    records = []
    for line in journal.splitlines():
        prefix = re.match(r".* node (\w+)\[(\d+)\]: ", line[:50])
        record = {
            "_HOSTNAME": "node",
            "_TRANSPORT": "stdout",
            "SYSLOG_IDENTIFIER": prefix[1] if prefix else "k0s",
            "MESSAGE": line[prefix.end() :] if prefix else line,
        }
        records.append(json.dumps(record) + "\n")
    return "".join(records)


def as_export(journal: str) -> str:
    """Convert a journal to the format of journalctl -o export."""
    records = map(json.loads, as_json(journal).splitlines())
    return "\n".join("".join(f"{key}={each[key]}\n" for key in each) for each in records)


def without_prefixes(journal: str) -> str:
    """Convert a journal to the format of journalctl -o cat."""
    return re.sub(r"(?m)^\w+ \d+ [\d:]+ node \w+\[\d+\]: ", "", journal)


in_each_format = pytest.mark.parametrize("convert", [str, as_json, as_export, without_prefixes])


def answer(log: str, *command: str | Path) -> tuple[int, Any]:
    result = memqos(*command, "-", "-o", "json", stdin=log.encode())
    return result.code, result.json if result.is_json else result.err


def codes(log: str, command: str) -> list[str]:
    result = memqos(command, "-", "-o", "json", stdin=log.encode())
    return [item["code"] for item in result.json.get("findings", ())] if result.is_json else []


def skipped(*arguments: str | Path) -> list[str]:
    report = memqos("validate-checkpoint", *arguments, *VERSION, "-o", "json").json
    return [item["check"] for item in report["skippedChecks"]]


@pytest.mark.usefixtures("captured_nodes")
@pytest.mark.parametrize(
    ("node", "expected"),
    [("healthy", []), ("drift", ["total-differs"]), ("qos", []), ("rolled-back", [])],
)
def test_only_the_drifted_node_fails_to_start(node: str, expected: list[str]) -> None:
    result = memqos("validate-checkpoint", "--root", node, *VERSION, "-o", "json")

    assert result.code == (1 if expected else 0)
    assert [item["code"] for item in result.json["findings"]] == expected
    assert skipped("--root", node) == ["worker-profile"]


@pytest.mark.usefixtures("captured_nodes")
def test_cgroups_match_the_plan_while_memory_qos_is_on() -> None:
    pods = ("-f", CAPTURES / "pods.json")

    result = memqos("audit-cgroups", "--root", "qos", *pods, *VERSION, "-o", "json")

    assert result.code == 0
    # Neither of these is about a value that differs from the plan.
    found = {item["code"] for item in result.json["findings"]}
    assert found == {"min-equals-max", "reservation-exceeded"}


@pytest.mark.usefixtures("captured_nodes")
def test_rollback_leaves_eight_old_values() -> None:
    result = memqos("audit-cgroups", "--root", "rolled-back", "--rollback", *VERSION)

    assert result.code == 1
    assert "left 8 old values" in result.out


@pytest.mark.usefixtures("captured_nodes")
def test_profile_is_unchecked_in_a_snapshot_and_beside_other_files() -> None:
    memqos("snapshot", "--root", "qos", "node.tar.gz")
    Path("copy.yaml").write_text(Path("qos/run/k0s/kubelet/config.yaml").read_text())

    assert "worker-profile" in skipped("--root", "node.tar.gz")
    assert "worker-profile" in skipped("--root", "qos", "--kubelet-config", "copy.yaml")
    assert "worker-profile" not in skipped("--kubelet-config", "copy.yaml")


@pytest.mark.usefixtures("captured_nodes")
def test_passed_profile_of_a_healthy_node_passes() -> None:
    Path("k0s.yaml").write_text(PROFILE.replace("300Mi", "200Mi"))
    arguments = ("--root", "healthy", "--kubelet-config", "k0s.yaml")

    assert memqos("validate-checkpoint", *arguments, *VERSION).code == 0
    assert "worker-profile" not in skipped(*arguments)


@pytest.mark.usefixtures("captured_nodes")
@pytest.mark.parametrize("options", [[], ["--kubelet-config=k0s.yaml"]])
def test_healthy_node_with_swap_passes(options: list[str]) -> None:
    Path("k0s.yaml").write_text(PROFILE.replace("300Mi", "200Mi"))
    swaps = Path("healthy/proc/swaps")
    swaps.unlink()  # The captured file is read-only, so only root could write to it.
    swaps.write_text("Filename Type Size Used Priority\n/swapfile file 2097148 0 -2\n")

    assert memqos("validate-checkpoint", "--root", "healthy", *options, *VERSION).code == 0


@pytest.mark.usefixtures("captured_nodes")
@pytest.mark.parametrize(
    ("command", "numa_size"),
    [
        ("validate-checkpoint --root healthy", "250Mi"),  # The total is wrong.
        ("validate-checkpoint --root healthy", "300Mi"),  # Only the checkpoint differs.
        ("validate-checkpoint", "250Mi"),
        ("reserve-memory --root healthy", "250Mi"),
        ("reserve-memory --root healthy", "300Mi"),
    ],
)
def test_controllers_restart_once_they_have_a_passed_profile(command: str, numa_size: str) -> None:
    Path("k0s.yaml").write_text(PROFILE.replace("250Mi", numa_size))

    screen = memqos(*command.split(), "--kubelet-config", "k0s.yaml").out

    steps = " ".join(screen[screen.index(" 1. ") :].split())
    before, after = steps.split("running controllers")
    assert re.search("workerProfiles|worker profile", before)
    assert re.search("also a worker .* needs the same steps", before)
    assert "profile" not in after.lower()
    assert "start kubelet on the node" in after.lower()
    assert "kubeadm" not in screen


@pytest.mark.usefixtures("captured_nodes")
def test_undo_of_a_profile_restarts_the_controllers() -> None:
    Path("k0s.yaml").write_text(PROFILE)

    screen = memqos("validate-checkpoint", "--root", "healthy", "--kubelet-config=k0s.yaml").out

    undo, _ = screen.split("If you meant the change")
    assert "controllers" in undo


@pytest.mark.usefixtures("captured_nodes")
def test_setting_without_an_edit_names_the_controllers() -> None:
    screen = memqos("audit-cgroups", "--root", "qos", "-f", CAPTURES / "pods.json", *VERSION).out

    assert re.search(r"(?s)MemoryQoS feature gate.*worker\s+profile.*controllers", screen)


@pytest.mark.usefixtures("captured_nodes")
@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
def test_copy_of_the_generated_file_gets_the_advice_for_k0s(command: str) -> None:
    Path("copy.yaml").write_text(GENERATED.read_text().replace("200Mi", "300Mi"))

    screen = memqos(command, "--root", "healthy", "--kubelet-config", "copy.yaml").out

    assert "controllers" in screen
    assert "kubeadm" not in screen


@pytest.mark.usefixtures("captured_nodes")
@pytest.mark.parametrize("node", [["--root", "healthy"], []])
def test_generated_file_cannot_hide_an_edit_of_the_profile(node: list[str]) -> None:
    Path("k0s.yaml").write_text(PROFILE)
    profile, generated = "--kubelet-config=k0s.yaml", f"--kubelet-config={GENERATED}"
    command = ("validate-checkpoint", *node, *VERSION)

    assert memqos(*command, profile, generated).code == 3
    assert memqos(*command, generated, profile).code == 3
    assert memqos(*command, profile).code == 1


@pytest.mark.usefixtures("captured_nodes")
@pytest.mark.parametrize("options", [[], ["--kubelet-config=k0s.yaml"]])
def test_fix_without_an_edit_names_the_profile_and_the_controllers(options: list[str]) -> None:
    factor = "memoryThrottlingFactor: 1.5"
    GENERATED.write_text(re.sub("memoryThrottlingFactor: .*", "", GENERATED.read_text()) + factor)
    profile = PROFILE.replace("300Mi", "200Mi")
    Path("k0s.yaml").write_text(re.sub("( +)memoryManagerPolicy", rf"\1{factor}\n\g<0>", profile))

    result = memqos("validate-checkpoint", "--root", "healthy", *options, *VERSION)

    assert result.code == 1
    assert re.search(r"(?s)factor-range.*worker\s+profile.*controllers", result.out)
    assert result.out.count("controllers") == 1


@pytest.mark.usefixtures("captured_nodes")
def test_library_says_that_the_profile_is_unchecked() -> None:
    report = validate_checkpoint(read_validation_input("healthy")).report

    assert "worker-profile" in [item.check for item in report.skipped]


@pytest.mark.usefixtures("captured_nodes")
def test_repair_of_a_drift_leaves_the_controllers_alone() -> None:
    screen = memqos("validate-checkpoint", "--root", "drift", *VERSION).out

    assert "rebaseline-checkpoint" in screen
    assert "controller" not in screen


@pytest.mark.sweep(keep=4)
@in_each_format
@pytest.mark.parametrize(
    ("name", "command", "code"),
    [
        ("drift.log.gz", "validate-checkpoint", "total-differs"),
        ("eviction.log.gz", "explain-oom", "eviction"),
        ("wrong-total.log", "validate-checkpoint", "reserved-memory-invalid"),
    ],
)
def test_captured_failure_is_found(
    name: str, command: str, code: str, convert: Callable[[str], str]
) -> None:
    assert codes(convert(capture(name)), command) == [code]


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("name", ["drift.log.gz", "eviction.log.gz", "wrong-total.log"])
@pytest.mark.parametrize(
    "command",
    [
        "validate-checkpoint",
        "explain-oom",
        "doctor --root qos --kubelet-version 1.34 --kernel-log",
        "validate-checkpoint --root healthy --kubelet-version 1.34 --machine-info",
    ],
)
@pytest.mark.usefixtures("captured_nodes")
def test_journal_gets_the_answer_of_its_unwrapped_lines(name: str, command: str) -> None:
    journal = capture(name)

    assert answer(journal, *command.split()) == answer(as_kubelet_unit(journal), *command.split())


def test_logged_flags_are_refused_because_they_name_a_file() -> None:
    journal = "\n".join(re.findall(r".* FLAG: .*", capture("drift.log.gz"))).encode()

    result = memqos("validate-checkpoint", "--kubelet-config", "-", stdin=journal)

    assert result.code == 3
    assert "--config file" in result.err


@pytest.mark.parametrize("convert", [str, as_json])
def test_long_journal_loses_its_noise_and_keeps_its_answers(convert: Callable[[str], str]) -> None:
    noise = wrap(f'{KLOG}"Volume is mounted"') + wrap("started", "component=containerd")
    reclaim = wrap(f'{KLOG}"Eviction manager: attempting to reclaim" resourceName="memory"')
    journal = convert(noise * 1000 + reclaim + wrap(EVICTION) + noise * 1000 + wrap(KLOG + ERROR))

    for wanted_lines in (lines_about_starts, lines_about_kills):
        assert len(shorten_log([journal], wanted_lines).text) < len(journal) / 20
    assert codes(journal, "explain-oom") == ["eviction"]
    assert codes(journal, "validate-checkpoint") == ["reserved-memory-invalid"]


@in_each_format
@pytest.mark.parametrize(
    "line",
    [
        KLOG + ERROR,
        json.dumps({"ts": 1.5, "msg": "command failed", "err": ERROR.split('"')[3]}),
        "Error: failed to run Kubelet: " + ERROR.split('"')[3],
    ],
)
def test_each_kind_of_kubelet_message_is_read(line: str, convert: Callable[[str], str]) -> None:
    journal = convert(wrap(line, "component=kubelet"))

    assert codes(journal, "validate-checkpoint") == ["reserved-memory-invalid"]


@in_each_format
def test_pasted_line_can_end_with_spaces(convert: Callable[[str], str]) -> None:
    journal = convert(wrap(KLOG + ERROR, f"{KUBELET} \t "))

    assert codes(journal, "validate-checkpoint") == ["reserved-memory-invalid"]


FORGERIES: dict[str, Callable[[str], str]] = {
    "other component": lambda text: wrap(text, "component=kube-apiserver stream=stderr"),
    "similar component": lambda text: wrap(text, "component=kubelet-config"),
    "quoted component": lambda text: wrap(f'{text}" {KUBELET}', "component=containerd"),
    "quoted envelope": lambda text: wrap(wrap(text).rstrip(), "component=containerd"),
    "envelope in a value": lambda text: wrap(f'{KLOG}"Probe failed" {wrap(text).rstrip()}'),
    "line of a value": lambda text: wrap(f"\t{text}"),
    "line break": lambda text: wrap(f'{KLOG}"Probe failed" output=\n{text}'),
    "piece of a long line": lambda text: wrap(text, f"chunk=2 {KUBELET}"),
}


@pytest.mark.sweep(keep=8)
@in_each_format
@pytest.mark.parametrize("forgery", FORGERIES)
def test_other_text_is_neither_kubelets_nor_the_kernels(
    forgery: str, convert: Callable[[str], str]
) -> None:
    def journal(text: str) -> str:
        return convert(wrap(HEALTHY) + FORGERIES[forgery](text))

    assert codes(journal(KLOG + ERROR), "validate-checkpoint") == []
    assert codes(journal(ERROR), "validate-checkpoint") == []
    for text in (EVICTION, KILL, f"[  12.000000] {KILL}"):
        assert answer(journal(text), "explain-oom")[0] == 0


@in_each_format
def test_kubelet_cannot_relay_a_line_of_the_kernel(convert: Callable[[str], str]) -> None:
    journal = convert(wrap(f"[  12.000000] {KILL}") + wrap(HEALTHY))

    assert answer(journal, "explain-oom")[0] == 0


@pytest.mark.parametrize("convert", [str, as_json])
def test_other_program_cannot_imitate_k0s(convert: Callable[[str], str]) -> None:
    prefix = PREFIX.replace("k0s", "app")
    journal = convert(wrap(EVICTION, prefix=prefix) + wrap(KLOG + ERROR, prefix=prefix))

    assert codes(journal, "validate-checkpoint") == []
    assert codes(journal, "explain-oom") == []


@in_each_format
def test_kill_that_only_containerd_mentions_is_not_ok(convert: Callable[[str], str]) -> None:
    journal = convert(wrap(HEALTHY) + wrap("TaskOOM event", "component=containerd stream=stderr"))

    assert answer(journal, "explain-oom")[0] == 3
