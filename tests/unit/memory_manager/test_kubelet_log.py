"""Answers from kubelet's own log."""

from __future__ import annotations

import html
import json
import re
import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest
from attrs import astuple

from memqos.errors import InputError
from memqos.memory_manager import Action, explain_log, parse_iomem
from memqos.memory_manager.kubelet_log import is_kubelet_log


DATA = Path(__file__).parents[2] / "data/reports/drift"
HEAD = "E0311 08:14:07.551647    9120 policy_static.go:718] "
# 0x2bfffff + 1 = 44 MiB, and 64 MiB of grace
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
    """Give a line of kubelet as people have it."""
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
def test_forms(form: str) -> None:
    """The same line gives the same answer in every form, among others."""
    text = f"Started kubelet.service\n{wrapped(TOTAL)[form]}\nkubelet.service: Failed\n"

    assert is_kubelet_log(text.encode())
    decision = explain_log(text, None).decision
    assert (str(decision.reason), decision.where) == (
        "total_differs",
        {"node": 1, "resource": "memory"},
    )
    assert [astuple(drift) for drift in decision.drifts] == [(1, -4096, 8589934592)]


def test_tables_without_a_field() -> None:
    """The lines of kubelet 1.28 to 1.31 have tables as JSON, and name no field."""
    line = TOTAL.replace(
        'field="TotalMemSize" TotalMemSize1=8589934592 TotalMemSize2=8589930496 ', ""
    )

    decision = explain_log(HEAD + line).decision

    assert [astuple(drift) for drift in decision.drifts] == [(1, -4096, 8589934592)]


@pytest.mark.parametrize(
    ("now", "action"), [(2073051136, Action.REBASELINE), (2075144192, Action.LOOK)]
)
def test_a_total_without_its_node(now: int, action: Action) -> None:
    """So kubelet 1.37 logs it; a change by whole hugepages is not taken for a moved image."""
    text = (
        f'{HEAD}"Memory states for the NUMA node and resource are different" field="TotalMemSize" '
        f"TotalMemSize1=2073047040 TotalMemSize2={now}"
    )
    assert explain_log(text).advice.action is action


def test_numbers_of_nodes() -> None:
    """A log says how many there are, not which."""
    decision = explain_log(
        f'{HEAD}"Node states are different" lengthNode1=1 lengthNode2=4'
    ).decision

    assert decision.message.endswith("the checkpoint has 1 NUMA node, this machine has 4")


def test_json_logging() -> None:
    """With --logging-format=json the values are fields, behind what other programs add."""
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
        decision = explain_log(wrapper, None).decision

        assert str(decision.reason) == "allocatable_differs"
        assert "changed from 5 to 3" in decision.message


@pytest.mark.parametrize("line", (DATA / "log-lines.txt").read_text().splitlines())
def test_messages(line: str) -> None:
    """Each thing that kubelet 1.21 to 1.38 says has its reason, a sentence and no risk."""
    reason, _, message = line.partition("\t")
    answer = explain_log(HEAD + message, None)

    assert str(answer.decision.reason) == reason
    assert not answer.decision.starts
    assert answer.decision.message.startswith("kubelet refuses to start: ")
    assert answer.advice.action is not Action.RESET


@pytest.mark.parametrize(
    ("now", "action", "words"),
    [
        (8 << 30, Action.REBASELINE, "may explain"),
        ((8 << 30) + (100 << 20), Action.REBASELINE, "cause is unknown"),
        ((8 << 30) - (109 << 20), Action.LOOK, "more than a moved kernel image explains"),
    ],
)
def test_kernel_image(now: int, action: Action, words: str) -> None:
    """A re-baseline tolerates 64 MiB more than the image can explain."""
    line = TOTAL.replace("8589930496", str(now)).replace("8589934592", str((8 << 30) - 1024))

    advice = explain_log(HEAD + line, IMAGE).advice

    assert advice.action is action
    assert words in advice.explanation


def start(node: int, now: int, *, host: str = "w7", recorded: int = 8 << 30) -> str:
    """Give a start that failed over one NUMA node, as journalctl prints it."""
    return (
        f"Mar 11 08:14:07 {host} kubelet[9120]: {HEAD}"
        '"Memory states for the NUMA node and resource are different" '
        f'node={node} resource="memory" field="TotalMemSize" TotalMemSize1={recorded} '
        f"TotalMemSize2={now}\n"
    )


def test_a_lost_module_is_no_kernel_image() -> None:
    """Without the size of the image, too: no kernel has gigabytes; the largest drift counts."""
    lines = start(0, 4 << 30) + start(1, (8 << 30) + 4096)

    advice = explain_log(lines, None).advice

    assert advice.action is Action.LOOK
    assert "-4Gi is more than a moved kernel image explains" in advice.explanation


def test_the_last_start_counts() -> None:
    """What was mended since is no answer, and what an earlier boot had is no drift of this one."""
    well = f'Mar 11 09:00:00 w7 kubelet[9121]: {HEAD}"Starting Kubelet Plugin Manager"\n'
    with pytest.raises(InputError, match="the last start succeeded"):
        explain_log(start(0, 4 << 30) + well, None)

    boot = "-- Boot 0b0c0d0e00004000800000000000000a --\n"
    decision = explain_log(start(0, 4 << 30) + boot + start(1, (8 << 30) + 4096), None).decision
    assert [astuple(drift) for drift in decision.drifts] == [(1, 4096, 8 << 30)]


def test_newest_first() -> None:
    """So prints journalctl -r; what is mended by now is no answer there either."""
    lines = [f'{HEAD}"Starting Kubelet Plugin Manager"\n', start(0, 4 << 30), start(1, 8 << 30)]
    lines = [line.replace("08:14", f"08:{20 - number}") for number, line in enumerate(lines)]
    with pytest.raises(InputError, match="the last start succeeded"):
        explain_log("".join(lines), None)


def test_several_nodes() -> None:
    """Their lines are not mixed into one answer, whatever the format."""
    lines = start(0, 4 << 30) + start(1, 8 << 30, host="w8")
    entries = [{"_HOSTNAME": host, "MESSAGE": TOTAL} for host in ("w7", "w8")]
    talos = (f"{host}: {json.dumps({'msg': TOTAL})}" for host in ("w7", "w8"))
    for text in (lines, "\n".join(map(json.dumps, entries)), "\n".join(talos)):
        with pytest.raises(InputError, match=r"2 kubelets \(w7, w8\)"):
            explain_log(text, None)


@pytest.mark.parametrize(
    "program",
    ["kubenswrapper[9]", "hyperkube[9]", "kubelet", "k3s[9]", "microk8s.daemon-kubelite[9]"],
)
def test_the_names_of_kubelet(program: str) -> None:
    """A must-gather has one log for all masters, in which kubelet has OpenShift's name."""
    lines = (start(0, 8 << 30) + start(1, 9 << 30, host="w8")).replace("kubelet[9120]", program)
    with pytest.raises(InputError, match=r"2 kubelets \(w7, w8\)"):
        explain_log(lines, None)


@pytest.mark.parametrize(
    ("old", "new"),
    [("TotalMemSize2", "\x1b[0;1;31mTotalMemSize2"), ('"', "\N{LEFT DOUBLE QUOTATION MARK}")],
)
def test_copied_from_a_terminal_or_a_chat(old: str, new: str) -> None:
    """Colours and printed quotation marks change nothing."""
    text = start(1, (8 << 30) + 4096)
    assert explain_log(text.replace(old, new), None) == explain_log(text, None)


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
def test_changed_on_the_way(change: Callable[[str], str]) -> None:
    """A line that was wrapped, or has other quotes, is no line that was cut."""
    for line in (start(0, (8 << 30) + 4096).strip(), f"{HEAD}{MISMATCH}"):
        plain, changed = explain_log(line), explain_log(f"{change(line)}\n")

        assert changed.decision == plain.decision
        assert changed.advice == plain.advice


def test_two_cut_messages_without_their_lines() -> None:
    """The sizes of one NUMA node are not taken for those of another."""
    cut = TOTAL.replace("node=1", "node=0").partition(" field")[0]

    drifts = explain_log(f"{TOTAL}\n{cut}").decision.drifts

    assert [drift.numa_node for drift in drifts] == [1]


def test_a_cut_number() -> None:
    """MemTotal has whole KiB; what is left of a number is no size."""
    advice = explain_log(start(0, 85899), None).advice
    assert "the log line is truncated" in advice.explanation


def test_cut_lines() -> None:
    """Systemctl status leaves out the words that matter, which is not to say nothing."""
    line = f'{HEAD}"Failed to start ContainerManager" err="start memory manager error: [memo\u2026'
    with pytest.raises(InputError, match="--no-pager"):
        explain_log(line, None)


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
def test_hostile_lines(line: str) -> None:
    """They end in an answer or an input error; a pattern that tries each part would take hours."""
    try:
        answer = explain_log(f"{HEAD}\n{line}", None)
    except InputError:
        return
    assert answer.advice.action is Action.LOOK


def test_nothing_to_say() -> None:
    """A log about something else is no answer."""
    with pytest.raises(InputError, match="contains no Memory Manager error"):
        explain_log(HEAD + '"Started kubelet"', None)
    with pytest.raises(InputError, match="without details"):
        explain_log(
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
            '"Failed to run kubelet" err="failed to run Kubelet: running with swap on is not ok"',
            "running with swap on is not ok",
        ),
        ('level=fatal msg="kubelet exited: no swap"', "no swap"),
        (
            r'"Failed to start ContainerManager" err="start cpu manager error: \"0-7\" differ"',
            'start cpu manager error: "0-7" differ',
        ),
        ("failed to run Kubelet: [cpumanager] no reserved CPU", "no reserved CPU"),
    ],
)
def test_another_error(line: str, words: str) -> None:
    """Kubelet's last words are quoted: they are what to look for, whatever was well before."""
    well = f'{HEAD}"Starting Kubelet Plugin Manager"\n'
    rejected = f'{HEAD}"Allocate error" err="[memorymanager] no node has it"\n'
    with pytest.raises(InputError, match=f"unrelated error: .*{words}$"):
        explain_log(f"{well}{rejected}{HEAD}{line}\nkubelet.service: Failed\n", None)


@pytest.mark.parametrize(
    "line",
    [
        '"Allocate error" err="[memorymanager] no node has it"',
        'message="Allocate failed due to [memorymanager] no node has it, which is unexpected"',
        "Message:  Pod was rejected: Allocate failed due to [memorymanager] no node has it, which",
    ],
)
def test_a_pod_that_is_rejected(line: str) -> None:
    """The Memory Manager has an error then, too, but of a kubelet that runs."""
    assert is_kubelet_log(line.encode())
    with pytest.raises(InputError, match="rejects a pod: no node has it; run memqos reserve"):
        explain_log(line, None)


def test_a_reservation_that_is_missing() -> None:
    """Nothing has changed then; the fields to set depend on the machine."""
    text = "[memorymanager] you should specify the system reserved memory"
    assert "to get a valid reservedMemory" in explain_log(text, None).advice.explanation


def test_an_error_of_another_program() -> None:
    """A journal has kube-proxy's last words, too, in the same form."""
    lines = (
        f'{time} w7 {program}[9]: {HEAD}"command failed" err="{program} has no file"'
        for time, program in (("Mar 11 08:14:07", "kubelet"), ("Mar 11 08:14:08", "kube-proxy"))
    )
    with pytest.raises(InputError, match="unrelated error: kubelet has no file"):
        explain_log("\n".join(lines), None)


def test_the_last_line_names_no_manager() -> None:
    """The CPU Manager knows static and none; others write these policies otherwise."""
    line = '"command failed" err="failed to run Kubelet: unknown policy: \\"{}\\""'
    answer = explain_log(HEAD + line.format("static"), None)
    assert answer.advice.fields == {"memoryManagerPolicy": "Static"}
    with pytest.raises(InputError, match="unrelated error"):
        explain_log(HEAD + line.format("single"), None)


def test_no_configuration_yet() -> None:
    """Before kubeadm has run there is no field to correct."""
    line = (
        '"command failed" err="failed to load kubelet config file, path: /k, error: failed '
        'to read kubelet config file \\"/k\\", error: open /k: no such file or directory"'
    )
    assert "kubeadm join writes it" in explain_log(HEAD + line, None).advice.explanation


def test_a_checkpoint_is_no_log() -> None:
    """A checkpoint may hold any names."""
    text = '{"policyName":"Static","machineState":{},"entries":{"[memorymanager]":{}}}'
    assert not is_kubelet_log(text.encode())


def test_the_sum_that_reserved_memory_must_have() -> None:
    """The refusal alone gives the value to set; hugepages can only go."""
    text = (
        '29867 container_manager_linux.go:358] "Failed to initialize memory manager" err="the '
        'total amount \\"0\\" of type \\"memory\\" is not equal to the value \\"993Mi\\" '
        'determined by Node Allocatable feature"'
    )
    assert is_kubelet_log(text.encode())
    assert explain_log(text, None).advice.fields == {
        "reservedMemory": [{"numaNode": 0, "limits": {"memory": "993Mi"}}]
    }
    hugepages = text.replace('"memory', '"hugepages-2Mi')
    assert "remove hugepages-2Mi" in explain_log(hugepages, None).advice.explanation


@pytest.mark.parametrize(
    "text",
    [
        r"\"Failed to initialize memory manager\" err=\"unknown policy: \"static\"\"",
        'unknown policy: "static"',
        'Resource "memory" has a reservation of {{9000 0}} but capacity of {{8000 0}}. Expected',
    ],
)
def test_a_message_alone(text: str) -> None:
    """People copy the error without its line."""
    assert is_kubelet_log(text.encode())
    assert explain_log(text, None).decision.message.endswith(('"static"', "of 8000"))


@pytest.mark.parametrize(
    "line",
    [
        line
        for line in (DATA / "log-lines.txt").read_text().splitlines()
        if "[memorymanager] " in line
    ],
)
def test_a_message_without_the_name_of_the_manager(line: str) -> None:
    """People copy what looks like the message, as the documentation quotes it."""
    reason, _, text = line.partition("\t")
    bare = text.rpartition("[memorymanager] ")[2]
    assert is_kubelet_log(bare.encode())
    assert str(explain_log(bare, None).decision.reason) == reason


@pytest.mark.parametrize(
    "text",
    [
        "the expected machine state is different from the real one",
        "Invalid state, please drain node and remove policy state file",
    ],
)
def test_a_message_that_does_not_say_where(text: str) -> None:
    """It is the best known of all, and asks for another line."""
    assert is_kubelet_log(text.encode())
    with pytest.raises(InputError, match="without details"):
        explain_log(text, None)


@pytest.mark.parametrize(
    "text",
    [
        '[cpumanager] configured policy "static" differs from state checkpoint policy "none"',
        '"Failed to initialize topology manager" err="unknown policy: "static""',
    ],
)
def test_a_message_of_another_manager(text: str) -> None:
    """Others use the same words."""
    with pytest.raises(InputError, match="contains no Memory Manager error"):
        explain_log(text, None)


def test_the_node_is_named() -> None:
    """The next step is to be done there, and hardly where the log is read."""
    assert (
        "Apply the fix on w7" in explain_log(start(0, (8 << 30) + 4096), None).advice.explanation
    )
    advice = explain_log(
        'Mar 11 08:14:07 w7 kubelet[9120]: err="[memorymanager] configured policy "None" differs '
        'from state checkpoint policy "Static""',
        None,
    ).advice
    assert "changed from Static to None" in advice.explanation
    assert "validate-checkpoint on w7" in advice.explanation


def test_another_file() -> None:
    """Kubelet may stop over the checkpoint of another manager."""
    text = (
        "panic: could not restore state from checkpoint: bad, please drain this node "
        'and delete pod allocation checkpoint file "/var/lib/kubelet/pod_status_manager_state" '
        "before restarting Kubelet"
    )
    with pytest.raises(InputError, match="pod_status_manager_state"):
        explain_log(f"goroutine\n{text}", None)
