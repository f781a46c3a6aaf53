"""Tests for diagnosing a failed start from kubelet's log."""

from __future__ import annotations

import html
import json
import re
import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest
from attrs import astuple

from memqos.core import parse_iomem
from memqos.errors import InputError
from memqos.memory_manager.log_parsing.startup_lines import startup_lines
from memqos.memory_manager.remediation.remedy import Action
from memqos.memory_manager.reports.kubelet_log import explain_startup_log, is_kubelet_log
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.reports.validation import report_log


DATA = Path(__file__).parents[3] / "data/inputs/memory-manager"
HEAD = "E0311 08:14:07.551647    9120 policy_static.go:718] "
# A 44Mi image, which gives a tolerance of 108Mi.
IMAGE = parse_iomem("1000000-3bfffff : Kernel code")
TOTAL = (
    '"Memory states for the NUMA node and resource are different" node=1 resource="memory" '
    'field="TotalMemSize" TotalMemSize1=8589934592 TotalMemSize2=8589930496 '
    'memoryState1={"total":8589934592} memoryState2={"total":8589930496}'
)


MISMATCH = (
    '"Failed to run kubelet" err="failed to run Kubelet: the total amount \\"1Gi\\" of type '
    '\\"memory\\" is not equal to the value \\"306Mi\\" determined by Node Allocatable feature"'
)


def wrapped(message: str) -> dict[str, str]:
    """Return a log message in each supported log format."""
    entry = {"__REALTIME_TIMESTAMP": "1", "_COMM": "kubelet", "MESSAGE": HEAD + message}
    octets = entry | {"MESSAGE": list((HEAD + message).encode())}
    return {
        "kubelet": HEAD + message,
        "journalctl": f"Mar 11 08:14:07 w7 kubelet[9120]: {HEAD}{message}",
        "json": json.dumps(entry),
        "json-of-bytes": json.dumps(octets),
        "json-pretty": json.dumps(entry, indent="\t").replace('":', '" :'),
        "container": json.dumps({"log": HEAD + message + "\n", "stream": "stderr"}),
        "service": json.dumps([{"message": json.dumps({"message": HEAD + message})}], indent=1),
    }


@pytest.mark.parametrize("form", wrapped(""))
def test_every_log_format_gives_the_same_diagnosis(form: str) -> None:
    text = f"Started kubelet.service\n{wrapped(TOTAL)[form]}\nkubelet.service: Failed\n"

    assert is_kubelet_log(text.encode())
    decision = explain_startup_log(text, None).decision
    assert (str(decision.reason), decision.where) == (
        "total-differs",
        {"node": 1, "resource": "memory"},
    )
    assert [astuple(drift) for drift in decision.drifts] == [(1, -4096, 8589934592)]


def test_drift_is_parsed_from_the_json_tables_of_kubelet_1_28() -> None:
    line = TOTAL.replace(
        'field="TotalMemSize" TotalMemSize1=8589934592 TotalMemSize2=8589930496 ', ""
    )

    decision = explain_startup_log(HEAD + line).decision

    assert [astuple(drift) for drift in decision.drifts] == [(1, -4096, 8589934592)]


@pytest.mark.parametrize(("now", "is_drift"), [(2111602688, True), (2075144192, False)])
def test_drift_without_a_resource_is_attributed_to_kaslr_unless_hugepage_aligned(
    now: int, is_drift: bool
) -> None:
    text = (
        f'{HEAD}"Memory states for the NUMA node and resource are different" field="TotalMemSize" '
        f"TotalMemSize1=2073047040 TotalMemSize2={now}"
    )
    assert ("KASLR" in explain_startup_log(text).advice.explanation) is is_drift


def test_node_set_mismatch_reports_node_counts() -> None:
    decision = explain_startup_log(
        f'{HEAD}"Node states are different" lengthNode1=1 lengthNode2=4'
    ).decision

    assert decision.message.endswith("the checkpoint has 1 NUMA node, but this machine has 4")


def test_json_logging_is_parsed_behind_any_prefix() -> None:
    line = {
        "ts": 1.5,
        "msg": "Memory states for the NUMA node and resource are different",
        "node": 0,
        "resource": "memory",
        "field": "Allocatable",
        "Allocatable1": 5,
        "Allocatable2": 3,
    }
    text = json.dumps(line)
    for wrapper in (text, f"w7 kubelet[9]: {text}", f"w7: {text}", json.dumps({"MESSAGE": text})):
        assert is_kubelet_log(wrapper.encode())
        decision = explain_startup_log(wrapper, None).decision

        assert str(decision.reason) == "allocatable-differs"
        assert "is 5 in the checkpoint, but kubelet expects 3" in decision.message


@pytest.mark.parametrize("line", (DATA / "log-lines.txt").read_text().splitlines())
def test_each_known_error_maps_to_its_reason_and_advises_only_a_check(line: str) -> None:
    reason, _, message = line.partition("\t")
    result = explain_startup_log(HEAD + message, None)

    assert str(result.decision.reason) == reason
    assert not result.decision.starts
    assert result.decision.message.startswith("kubelet cannot start: ")
    (finding,) = report_log(result, None, NodeContext()).report.findings
    (step,) = finding.advice.steps
    assert (str(step.command), step.edit) == ("memqos validate-checkpoint", None)
    assert finding.evidence["action"] == "look"


@pytest.mark.parametrize(
    ("now", "is_repairable", "words"),
    [
        ((8 << 30) + 4096, True, "normal variation"),
        ((8 << 30) + (37 << 20), True, "may explain"),
        ((8 << 30) + (100 << 20), True, "cause is unknown"),
        ((8 << 30) - (109 << 20), False, "too large to come from the kernel"),
    ],
)
def test_advice_depends_on_drift_relative_to_the_kernel_image(
    now: int, is_repairable: bool, words: str
) -> None:
    line = TOTAL.replace("8589930496", str(now)).replace("8589934592", str((8 << 30) - 1024))

    diagnosis = explain_startup_log(HEAD + line, IMAGE)

    assert ("update the sizes" in diagnosis.instruction) is is_repairable
    assert words in diagnosis.advice.explanation


def failed_start(node: int, now: int, *, host: str = "w7", recorded: int = 8 << 30) -> str:
    """Build the journalctl line of a start that failed because one NUMA node drifted."""
    return (
        f"Mar 11 08:14:07 {host} kubelet[9120]: {HEAD}"
        '"Memory states for the NUMA node and resource are different" '
        f'node={node} resource="memory" field="TotalMemSize" TotalMemSize1={recorded} '
        f"TotalMemSize2={now}\n"
    )


def test_loss_of_gigabytes_is_not_attributed_to_kaslr() -> None:
    lines = failed_start(0, 4 << 30) + failed_start(1, (8 << 30) + 4096)

    advice = explain_startup_log(lines, None).advice

    assert "-4Gi is too large to come from the kernel" in advice.explanation


def test_errors_before_a_successful_start_or_reboot_are_ignored() -> None:
    started = f'Mar 11 09:00:00 w7 kubelet[9121]: {HEAD}"Starting Kubelet Plugin Manager"\n'
    with pytest.raises(InputError, match="the last start succeeded"):
        explain_startup_log(failed_start(0, 4 << 30) + started, None)

    boot = "-- Boot 0b0c0d0e00004000800000000000000a --\n"
    decision = explain_startup_log(
        failed_start(0, 4 << 30) + boot + failed_start(1, (8 << 30) + 4096), None
    ).decision
    assert [astuple(drift) for drift in decision.drifts] == [(1, 4096, 8 << 30)]


def test_format_fallback_before_a_successful_start_is_harmless() -> None:
    fallback = f'{HEAD}"V2 checkpoint for memory manager is corrupt, falling back to V1"\n'
    started = f'{HEAD}"Starting Kubelet Plugin Manager"\n'

    with pytest.raises(InputError, match=r"the last start succeeded.* is harmless"):
        explain_startup_log(fallback + started, None)


def test_reversed_log_is_read_in_chronological_order() -> None:
    lines = [
        f'{HEAD}"Starting Kubelet Plugin Manager"\n',
        failed_start(0, 4 << 30),
        failed_start(1, 8 << 30),
    ]
    lines = [line.replace("08:14", f"08:{20 - number}") for number, line in enumerate(lines)]
    with pytest.raises(InputError, match="the last start succeeded"):
        explain_startup_log("".join(lines), None)


def test_log_from_several_nodes_is_rejected() -> None:
    lines = failed_start(0, 4 << 30) + failed_start(1, 8 << 30, host="w8")
    entries = [{"_HOSTNAME": host, "MESSAGE": TOTAL} for host in ("w7", "w8")]
    talos = (f"{host}: {json.dumps({'msg': TOTAL})}" for host in ("w7", "w8"))
    for text in (lines, "\n".join(map(json.dumps, entries)), "\n".join(talos)):
        with pytest.raises(InputError, match=r"2 kubelets \(w7, w8\)"):
            explain_startup_log(text, None)


@pytest.mark.parametrize(
    "program",
    ["kubenswrapper[9]", "hyperkube[9]", "kubelet", "k3s[9]", "microk8s.daemon-kubelite[9]"],
)
def test_hosts_are_detected_under_each_kubelet_program_name(program: str) -> None:
    lines = (failed_start(0, 8 << 30) + failed_start(1, 9 << 30, host="w8")).replace(
        "kubelet[9120]", program
    )
    with pytest.raises(InputError, match=r"2 kubelets \(w7, w8\)"):
        explain_startup_log(lines, None)


@pytest.mark.parametrize(
    ("old", "new"),
    [("TotalMemSize2", "\x1b[0;1;31mTotalMemSize2"), ('"', "\N{LEFT DOUBLE QUOTATION MARK}")],
)
def test_colors_and_typographic_quotes_are_ignored(old: str, new: str) -> None:
    text = failed_start(1, (8 << 30) + 4096)
    assert explain_startup_log(text.replace(old, new), None) == explain_startup_log(text, None)


@pytest.mark.parametrize(
    "change",
    [
        lambda text: "\n".join(re.findall(".{1,80}", text)),
        lambda text: textwrap.fill(text, 78),
        lambda text: f'2026-03-11,w7,"{text.replace(chr(34), chr(34) * 2)}"',
        html.escape,
    ],
    ids=["terminal", "mail", "table", "web page"],
)
def test_wrapped_or_escaped_lines_give_the_same_diagnosis(change: Callable[[str], str]) -> None:
    for line in (failed_start(0, (8 << 30) + 4096).strip(), f"{HEAD}{MISMATCH}"):
        plain, changed = explain_startup_log(line), explain_startup_log(f"{change(line)}\n")

        assert changed.decision == plain.decision
        assert changed.advice == plain.advice


def test_truncated_message_is_not_joined_with_another_table() -> None:
    truncated = TOTAL.replace("node=1", "node=0").partition(" field")[0]

    drifts = explain_startup_log(f"{TOTAL}\n{truncated}").decision.drifts

    assert [drift.numa_node for drift in drifts] == [1]


def test_total_that_is_not_a_multiple_of_kib_is_reported_as_truncated() -> None:
    advice = explain_startup_log(failed_start(0, 85899), None).advice
    assert "the log line is truncated" in advice.explanation


def test_ellipsized_line_suggests_no_pager() -> None:
    line = f'{HEAD}"Failed to start ContainerManager" err="start memory manager error: [memo\u2026'
    with pytest.raises(InputError, match="--no-pager"):
        explain_startup_log(line, None)


@pytest.mark.sweep
@pytest.mark.parametrize(
    "line",
    [
        '"MESSAGE" : "a", "X" : "b"',
        '{"MESSAGE":[300,"a"]}',
        '{"MESSAGE":' * 100_000,
        "Memory states for the NUMA node and resource are different " + "x={" * 100_000,
        '[memorymanager] (pod: the total amount "' * 20_000,
        "x" * 1_000_000,
    ],
    ids=["two fields", "bytes", "deep", "braces", "beginnings", "long"],
)
def test_hostile_line_never_hangs_or_advises_a_change(line: str) -> None:
    try:
        result = explain_startup_log(f"{HEAD}\n{line}", None)
    except InputError:
        return
    assert result.advice.action is Action.INVESTIGATE


def test_log_without_a_specific_error_raises() -> None:
    with pytest.raises(InputError, match="contains no Memory Manager error"):
        explain_startup_log(HEAD + '"Started kubelet"', None)
    with pytest.raises(InputError, match="without details"):
        explain_startup_log(
            HEAD
            + 'err="[memorymanager] the expected machine state is different from the real one"',
            None,
        )


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (
            '"command failed" err="failed to parse kubelet flag: unknown flag: --network-plugin"',
            "unknown flag: --network-plugin",
        ),
        (
            '"Failed to run kubelet" err="lookup reserved-pool: no such host"',
            "no such host",
        ),
        ("kubelet exited: unknown flag: --default-gateway", "gateway"),
        ('level=fatal msg="kubelet exited: no swap"', "no swap"),
        ("failed to run Kubelet: no certificate for eviction-hard", "eviction-hard"),
        ('kubelet exited: invalid argument "kube-reserved" for "--node-ip" flag', "flag"),
    ],
)
def test_fatal_error_of_another_component_is_quoted(line: str, words: str) -> None:
    started = f'{HEAD}"Starting Kubelet Plugin Manager"\n'
    rejected = f'{HEAD}"Allocate error" err="[memorymanager] no node has it"\n'
    with pytest.raises(InputError, match=f"unrelated error: .*{words}$"):
        explain_startup_log(f"{started}{rejected}{HEAD}{line}\nkubelet.service: Failed\n", None)


@pytest.mark.parametrize(
    "line",
    [
        '"Allocate error" err="[memorymanager] no node has it"',
        'message="Allocate failed due to [memorymanager] no node has it, which is unexpected"',
        "Message:  Pod was rejected: Allocate failed due to [memorymanager] no node has it, which",
    ],
)
def test_pod_admission_error_is_not_a_startup_failure(line: str) -> None:
    assert is_kubelet_log(line.encode())
    with pytest.raises(InputError, match=r"rejects a pod: no node has it$") as raised:
        explain_startup_log(line, None)
    assert getattr(raised.value, "needs", None) == "pod-size"


def test_missing_reservation_advises_reserving_memory() -> None:
    text = "[memorymanager] you should specify the system reserved memory"
    assert "reserve memory" in explain_startup_log(text, None).instruction


@pytest.mark.parametrize("program", ["docker", "podman", "sh", "bash"])
def test_messages_under_a_launcher_are_those_of_kubelet(program: str) -> None:
    log = failed_start(0, 4 << 30)

    assert explain_startup_log(log.replace("kubelet[", f"{program}[")) == explain_startup_log(log)


@pytest.mark.parametrize("program", ["dockerd", "sshd", "ssh", "backup.sh"])
def test_program_that_only_resembles_a_launcher_is_ignored(program: str) -> None:
    with pytest.raises(InputError, match="no Memory Manager error"):
        explain_startup_log(failed_start(0, 4 << 30).replace("kubelet[", f"{program}["))


def test_later_process_of_a_launcher_counts_only_if_that_launcher_runs_kubelet() -> None:
    later = 'Mar 11 08:15:00 w7 bash[77]: E0311 08:15:00.000001 77 memcache.go:265] "Error"'
    log = failed_start(0, 4 << 30) + later

    assert explain_startup_log(log).decision.reason == "total-differs"
    with pytest.raises(InputError, match="only an earlier start failed"):
        explain_startup_log(log.replace("kubelet[", "bash["))


def test_errors_of_other_programs_are_ignored() -> None:
    lines = (
        f'{time} w7 {program}[9]: {HEAD}"command failed" err="{program} has no file"'
        for time, program in (("Mar 11 08:14:07", "kubelet"), ("Mar 11 08:14:08", "kube-proxy"))
    )
    with pytest.raises(InputError, match="unrelated error: kubelet has no file"):
        explain_startup_log("\n".join(lines), None)


def test_unknown_policy_is_attributed_by_its_name() -> None:
    line = '"command failed" err="failed to run Kubelet: unknown policy: \\"{}\\""'
    result = explain_startup_log(HEAD + line.format("static"), None)
    assert "memoryManagerPolicy to Static" in result.instruction
    assert explain_startup_log(HEAD + line.format("single")).decision.reason == "config-invalid"


def test_known_error_is_quoted_without_credentials() -> None:
    error = "failed to validate kubelet configuration, error: bad https://me:secret@example.com"
    log = f'{HEAD}"command failed" err="{error}"\n'

    assert explain_startup_log(log).decision.detail == "bad https://***@example.com"


@pytest.mark.parametrize(
    "later", ['"Starting Kubelet Plugin Manager"', '"command failed" err="no runtime"']
)
def test_rejected_setting_is_quoted_without_credentials_until_a_later_start(later: str) -> None:
    log = f'{HEAD}"command failed" err="--kube-reserved value: https://me:secret@example.com"\n'

    assert (
        explain_startup_log(log).decision.detail
        == "--kube-reserved value: https://***@example.com"
    )
    with pytest.raises(InputError):
        explain_startup_log(f"{log}{HEAD}{later}\n")


@pytest.mark.parametrize(
    "error",
    [
        "unknown command ephemeral-storage=1Gi",
        "unknown command 1:memory=1Gi",
        "bad flag syntax: ---kube-reserved=cpu=1",
        'cannot reserve "gpu" resource',
        "unable to parse reserved-cpus list: invalid syntax",
    ],
)
def test_fatal_error_about_a_reservation_is_quoted(error: str) -> None:
    assert explain_startup_log(f'{HEAD}"command failed" err="{error}"').decision.detail == error


@pytest.mark.parametrize(
    "line",
    [
        "Error: failed to parse kubelet flag: {}",
        'level=error msg="Shutdown request received: \\"kubelet exited: {}\\""',
    ],
)
def test_fatal_error_of_k3s_is_quoted(line: str) -> None:
    error = "unknown flag: --kube-reserve"
    lines = ('level=info msg="Running kubelet"', line.format(error))

    log = "".join(f"Oct 24 17:35:43 node k3s[7]: {line}\n" for line in lines)

    assert explain_startup_log(log).decision.detail == error


@pytest.mark.parametrize(
    ("path", "remedy"),
    [
        ("/var/lib/kubelet/config.yaml", "kubeadm join"),
        ("/var/lib/kubelet/config.yaml.new", "--config"),
        ("/mnt/var/lib/kubelet/config.yaml", "--config"),
    ],
)
def test_only_the_file_of_kubeadm_points_to_kubeadm(path: str, remedy: str) -> None:
    line = (
        '"command failed" err="failed to load kubelet config file, path: /k, error: failed '
        'to read kubelet config file \\"/k\\", error: open /k: no such file or directory"'
    )
    assert remedy in explain_startup_log(HEAD + line.replace("/k", path)).instruction


def test_checkpoint_containing_log_phrases_is_not_a_log() -> None:
    text = '{"policyName":"Static","machineState":{},"entries":{"[memorymanager]":{}}}'
    assert not is_kubelet_log(text.encode())


def test_reservation_mismatch_advises_the_logged_sum() -> None:
    text = (
        '29867 container_manager_linux.go:358] "Failed to initialize memory manager" err="the '
        'total amount \\"0\\" of type \\"memory\\" is not equal to the value \\"993Mi\\" '
        'determined by Node Allocatable feature"'
    )
    assert is_kubelet_log(text.encode())
    advice = explain_startup_log(text, None).advice
    assert "must add up to 993Mi" in advice.explanation
    hugepages = text.replace('"memory', '"hugepages-2Mi')
    assert "remove hugepages-2Mi" in explain_startup_log(hugepages, None).instruction


@pytest.mark.parametrize(
    "text",
    [
        r"\"Failed to initialize memory manager\" err=\"unknown policy: \"static\"\"",
        'unknown policy: "static"',
        'Resource "memory" has a reservation of {{9000 0}} but capacity of {{8000 0}}. Expected',
    ],
)
def test_error_without_a_log_header_is_recognized(text: str) -> None:
    assert is_kubelet_log(text.encode())
    assert explain_startup_log(text, None).decision.message.endswith(('"static"', "of 8000"))


@pytest.mark.parametrize(
    "line",
    [
        line
        for line in (DATA / "log-lines.txt").read_text().splitlines()
        if "[memorymanager] " in line
    ],
)
def test_error_without_the_manager_prefix_is_recognized(line: str) -> None:
    reason, _, text = line.partition("\t")
    bare = text.rpartition("[memorymanager] ")[2]
    assert is_kubelet_log(bare.encode())
    assert str(explain_startup_log(bare, None).decision.reason) == reason


@pytest.mark.parametrize(
    "text",
    [
        "the expected machine state is different from the real one",
        "Invalid state, please drain node and remove policy state file",
    ],
)
def test_generic_mismatch_asks_for_the_preceding_lines(text: str) -> None:
    assert is_kubelet_log(text.encode())
    with pytest.raises(InputError, match="without details"):
        explain_startup_log(text, None)


@pytest.mark.parametrize(
    "text",
    [
        '[cpumanager] configured policy "static" differs from state checkpoint policy "none"',
        '"Failed to initialize topology manager" err="unknown policy: "static""',
    ],
)
def test_similar_errors_of_other_managers_are_ignored(text: str) -> None:
    with pytest.raises(InputError, match="contains no Memory Manager error"):
        explain_startup_log(text, None)


def test_advice_names_the_logged_node() -> None:
    diagnosis = explain_startup_log(
        'Mar 11 08:14:07 w7 kubelet[9120]: err="[memorymanager] configured policy "None" differs '
        'from state checkpoint policy "Static""',
        None,
    )
    assert "changed from Static to None" in diagnosis.advice.explanation
    assert diagnosis.node == "w7"


def test_error_about_another_checkpoint_names_that_file() -> None:
    text = (
        "panic: could not restore state from checkpoint: bad, please drain this node "
        'and delete pod allocation checkpoint file "/var/lib/kubelet/pod_status_manager_state" '
        "before restarting Kubelet"
    )
    with pytest.raises(InputError, match="pod_status_manager_state"):
        explain_startup_log(f"goroutine\n{text}", None)


def test_cpu_manager_error_is_quoted_and_names_its_state_file() -> None:
    line = r'"Failed to start ContainerManager" err="start cpu manager error: \"0-7\" differ"'
    result = explain_startup_log(HEAD + line, None)
    assert '"0-7" differ' in result.decision.message
    assert "cpu_manager_state" in result.advice.explanation


@pytest.mark.parametrize("forged_prefix", ["", "Dec 25 10:00:05 node-a kubelet[9]: "])
def test_indented_journal_line_is_not_a_kubelet_message(forged_prefix: str) -> None:
    """A pod can put line breaks in a kernel message through the name of an executable."""
    prefix = "Dec 25 10:00:05 node-a kernel: "
    segfault = f"{prefix}a[42]: segfault at 0 ip 1 sp 2 error 6 in a\n"
    message = f"{forged_prefix}{HEAD}{TOTAL}"
    assert [number for number, _ in startup_lines(segfault + message)] == [2]
    assert list(startup_lines(segfault + " " * len(prefix) + message)) == []


@pytest.mark.parametrize(
    ("line", "instruction"),
    [
        (MISMATCH, "make the totals match"),
        (TOTAL, "update the sizes"),
        (TOTAL.replace("8589930496", "4294967296"), "look for failed memory"),
    ],
)
def test_instruction_is_part_of_the_fix_and_not_of_the_cause(line: str, instruction: str) -> None:
    diagnosis = explain_startup_log(HEAD + line, IMAGE)

    (finding,) = report_log(diagnosis, IMAGE, NodeContext()).report.findings

    assert instruction in finding.advice.explanation
    assert finding.evidence["diagnosis"]
    assert instruction not in finding.evidence["diagnosis"]


def test_loss_that_equals_the_crash_kernel_is_attributed_to_kdump() -> None:
    image = parse_iomem("1000000-3bfffff : Kernel code\n20000000-2fffffff : Crash kernel")
    log = HEAD + TOTAL.replace("8589930496", str((8 << 30) - (256 << 20)))

    assert "kdump" in explain_startup_log(log, image).advice.explanation


def test_error_of_an_earlier_start_does_not_explain_a_later_mismatch() -> None:
    later = HEAD.replace("9120", "9121") + '"Invalid state, please drain node"'

    with pytest.raises(InputError, match="mismatch without details"):
        explain_startup_log(f"{HEAD}{MISMATCH}\n{later}\n")


@pytest.mark.parametrize(
    "program", ["microshift", "k0s", "k3d", "k3s-agent", "snap.microk8s.daemon-kubelite", "ctr"]
)
def test_node_is_found_under_each_name_of_kubelet(program: str) -> None:
    first, second = (
        failed_start(0, 4 << 30, host=host).replace("kubelet[", f"{program}[") for host in "ab"
    )

    assert explain_startup_log(first).node == "a"
    with pytest.raises(InputError, match=r"\(a, b\)"):
        explain_startup_log(first + second)


@pytest.mark.parametrize("order", [1, -1], ids=["oldest-first", "newest-first"])
@pytest.mark.parametrize("failure", [TOTAL, '"command failed" err="no runtime"', '"Exiting"'])
def test_success_of_an_earlier_process_is_not_the_last_start(failure: str, order: int) -> None:
    messages = ('"Starting Kubelet Plugin Manager"', failure, '"Golang settings"')
    lines = [
        f"I0311 08:00:0{pid}.000001 {pid} server.go:1] {message}\n"
        for pid, message in enumerate(messages, start=1)
    ]

    with pytest.raises(InputError) as raised:
        explain_startup_log("".join(lines[::order]))

    assert "succeeded" not in raised.value.message
    assert ("[total-differs]" in raised.value.message) == (failure == TOTAL)


@pytest.mark.parametrize(
    ("cgroup", "reason", "needs_slice"),
    [
        ("/system.slice/k3s-agent.service/", "open /c/k3s.slice/k3s-agent.service.slice/x", True),
        ("/a.service", "has some missing paths: /sys/fs/cgroup/cpu/a.service.slice", True),
        ("/system.slice/a.service", "open /sys/fs/cgroup/system.slice/a.service/x", False),
        ("/a.service.slice", "open /sys/fs/cgroup/a.service.slice/x", False),
        ("/kube", "open /sys/fs/cgroup/kube.slice/x", False),
    ],
)
def test_reserved_service_needs_a_slice_only_if_kubelet_looked_for_one(
    cgroup: str, reason: str, needs_slice: bool
) -> None:
    line = f'Failed to enforce System Reserved Compressible Cgroup Limits on "{cgroup}": {reason}'

    instruction = explain_startup_log(line, None).instruction

    assert "remove system-reserved-compressible from" in instruction
    assert ("name an existing slice" in instruction) is needs_slice
    assert ("exists with all" in instruction) is not needs_slice


@pytest.mark.parametrize(
    "time",
    [
        *("Mar 11 08:00:0{}", "Mar 11 08:00:0{}.000001", "2026-03-11T08:00:0{}+00:00"),
        *("Wed 2026-03-11 08:00:0{} CEST", "[   1{}.000000]", "177243840{}.000001"),
    ],
)
def test_time_in_a_journal_without_host_names_is_no_node(time: str) -> None:
    error = '"command failed" err="[memorymanager] you should specify the system reserved memory"'
    line = f"{time} kubelet[9]: E0311 08:00:00.000000 9 run.go:72] {error}\n"

    assert explain_startup_log(line.format(1) + line.format(2)).node == "the affected node"


def test_refusal_of_cgroup_v1_is_found_in_a_wrapped_paste() -> None:
    text = (
        'kubelet: "command failed" err="failed to validate kubelet configuration,\n'
        'error: kubelet is configured to not run on a host using cgroup v1"\n'
    )

    assert is_kubelet_log(text.encode())
    assert str(explain_startup_log(text, None).decision.reason) == "config-invalid"
