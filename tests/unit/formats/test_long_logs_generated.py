"""Tests that shortening changes no result, with logs that are long enough for the real limits."""

import json
import random
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from memqos.formats import log_runs
from memqos.formats.long_logs import ShortLog, shorten_log
from memqos.memory_manager.log_parsing.wanted_lines import lines_about_starts
from memqos.memory_manager.reports.kubelet_log import explain_startup_log, shows_failed_start
from memqos.triage.postmortem.parsing.parser import parse_log
from memqos.triage.postmortem.parsing.wanted_lines import lines_about_kills
from tests.benchmarks._large_inputs import (
    AUDIT_NOISE,
    FAILED_START,
    JOURNAL_PREFIXES,
    PROGRAM_NOISE,
    as_json,
    make_crash_loop,
    make_kernel_journal,
    make_kubelet_journal,
    make_mixed_journal,
    make_node_journal,
    with_prefix,
)
from tests.support.inputs.long_logs import outcome, partly_reversed_journal, unshortened_outcome
from tests.support.oom.logs import killed_line


DATA = Path(__file__).parents[2] / "data"
RELATED = (DATA / "inputs/oom/related-messages.txt").read_text().splitlines()
REPORT = (DATA / "oom-logs/own-limit.log").read_text().splitlines()
ROUTINE = 'a.go:1] "Volume is mounted"'
ERROR = "[memorymanager] you should specify the system reserved memory"
FAILURE = f'run.go:72] "command failed" err="{ERROR}"'
SUCCESS = 'a.go:2] "Starting Kubelet Plugin Manager"'
OTHER_ENDINGS = (
    FAILURE,
    FAILED_START[1],
    ROUTINE,
    'run.go:72] "command failed" err="no runtime"',
    SUCCESS,
    'a.go:3] "Allocate error" err="[memorymanager] no node has it"',
)


def drift(numa_node: int) -> str:
    return f'{FAILED_START[0]} node={numa_node} resource="memory"'


def start(pid: int, *endings: str) -> Iterator[str]:
    yield "w7 systemd[1]: Started kubelet.service."
    for message in (*[ROUTINE] * 5, *endings):
        yield f"w7 kubelet[{pid}]: I0311 CLOCK.000000 {pid} {message}"


def kubelet_lines(rng: random.Random) -> Iterator[str]:
    """Yield a crash loop whose cause changes, on a machine with 16 NUMA nodes."""
    for pid in range(100, 220):
        if rng.random() < 0.9:
            yield from start(pid, drift(rng.randrange(16)), FAILED_START[1])
        else:
            yield from start(pid, rng.choice(OTHER_ENDINGS))
    for pid in range(300, 300 + rng.randrange(4)):
        yield from start(pid, *rng.choices(OTHER_ENDINGS, k=2), *[ROUTINE] * rng.randrange(5))


def kernel_lines(rng: random.Random) -> Iterator[str]:
    """Yield the journal of two nodes, with related messages among many others."""
    writers = ("kernel", "kernel", "kubelet[9]", "containerd[8]", "earlyoom[7]")
    clock = "rtc_cmos 00:00: setting system clock to 2026-01-01T00:56:40 UTC (1767229000)"
    rare = [clock, " __do_fault+0x1/0x2", "audit: type=1 audit(1700000000.1:2): a"]
    rare += rng.sample(RELATED, 9)
    for number in range(1500):
        message = rng.choice(rare) if rng.random() < 0.03 else "port 1 entered forwarding state"
        yield f"w{rng.randrange(2)} {rng.choice(writers)}: {message}"
        if number == 900 and rng.random() < 0.5:
            yield from (f"w0 kernel: {line.partition('] ')[2]}" for line in REPORT)


def journal(lines: Iterable[str], style: str = "short") -> list[str]:
    """Give each line a time, in one of journalctl's output formats."""
    result = []
    for number, line in enumerate(lines):
        second = number // 20
        clock = f"08:{second // 60:02}:{second % 60:02}"
        result.append(f"Mar 11 {clock} {line.replace('CLOCK', clock)}\n")
    return list(as_json(result) if style == "json" else with_prefix(result, style))


def assert_same_kills(text: str) -> None:
    shortened = shorten_log([text], lines_about_kills)
    assert len(shortened.text) < len(text)
    assert outcome(parse_log, text) == unshortened_outcome(parse_log, text)
    assert shows_failed_start(shortened) == shows_failed_start(ShortLog(text))


def assert_same_start(text: str) -> None:
    shortened = shorten_log([text], lines_about_starts)
    assert len(shortened.text) < len(text)
    expected = unshortened_outcome(explain_startup_log, text)
    assert outcome(explain_startup_log, text) == expected


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("style", [*JOURNAL_PREFIXES, "json"])
def test_random_journal_gives_the_same_result(
    style: str, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(f"{style} {seed}")
    monkeypatch.setattr(log_runs, "_RUN_LENGTH", rng.choice([3000, 20_000, 10**6]))
    direction = rng.choice([1, -1])

    assert_same_kills("".join(journal(kernel_lines(rng), style)[::direction]))
    assert_same_start("".join(journal(kubelet_lines(rng), style)[::direction]))


@pytest.mark.sweep
@pytest.mark.parametrize("style", ["short", "json"])
@pytest.mark.parametrize(
    ("forward_lines", "has_failed"), [(1000, False), (1501, False), (1502, True), (3000, True)]
)
def test_every_line_votes_on_the_order_of_a_partly_reversed_log(
    style: str, forward_lines: int, has_failed: bool
) -> None:
    lines = partly_reversed_journal(reversed_lines=1503, forward_lines=forward_lines)
    text = "".join(as_json(lines) if style == "json" else lines)

    assert shows_failed_start(shorten_log([text], lines_about_starts)) is has_failed
    assert_same_start(text)
    assert_same_kills(text)


@pytest.mark.parametrize("program", ["bash", "user", "kube-proxy"])
def test_another_program_does_not_vote_on_the_order(program: str) -> None:
    kubelet = journal([*start(7, SUCCESS), *start(8, FAILURE)])
    other = journal([f"w7 {program}[9]: I0311 CLOCK.000000 9 {ROUTINE}"] * 30_000)[::-20]

    assert shows_failed_start(shorten_log(["".join(kubelet + other)], lines_about_starts))


def test_kubelet_in_a_container_votes_on_the_order() -> None:
    lines = partly_reversed_journal(reversed_lines=1500, forward_lines=3000)
    lines.insert(0, lines[1499])  # A startup message shows that podman runs kubelet.
    text = "".join(lines).replace("kubelet[", "podman[")

    assert shows_failed_start(shorten_log([text], lines_about_starts))


def test_drift_that_one_start_of_many_names_is_reported() -> None:
    numa_nodes = [*[0] * 500, *range(16), *[0] * 500]
    starts = (start(pid, drift(node), FAILED_START[1]) for pid, node in enumerate(numa_nodes))
    text = "".join(journal(line for lines in starts for line in lines))

    drifts = explain_startup_log(text).decision.drifts

    assert [each.numa_node for each in drifts] == list(range(16))


@pytest.mark.parametrize(
    "name",
    [
        "explain-oom/forged-kill-in-kernel-message/kernel.log",
        "validate-checkpoint/forged-log/log.txt",
    ],
)
def test_forged_log_gives_the_same_result_when_it_is_long(name: str) -> None:
    forged = (DATA / "reports" / name).read_text()
    noise = "".join(journal(["w7 containerd[8]: the container has started"] * 600))

    assert_same_kills(noise + forged + noise)
    assert_same_start(noise + forged + noise)


def test_line_without_a_header_still_follows_the_message_that_quotes_it() -> None:
    lines = [*start(9, 'a.go:1] "Started kubelet"', *[ROUTINE] * 500)]
    lines += ["w7 containerd[8]: up", f"w7 kubelet[9]: output: {ERROR}"]
    lines += start(9, *[ROUTINE] * 500)

    assert_same_start("".join(journal(lines)))


def test_last_piece_of_a_split_record_does_not_hide_a_later_record() -> None:
    noise = ["w7 earlyoom[7]: mem avail: 90%"] * 200
    kill = 'w7 earlyoom[7]: sending SIGTERM to process 7 uid 0 "app": badness 1'
    lines = journal([*noise, *["w7 earlyoom[8]: up"] * 9, *noise, kill, *noise], "json")
    lines[199] = json.dumps(json.loads(lines[199]) | {"_LINE_BREAK": "line-max"}) + "\n"

    assert [event.line for event in parse_log("".join(lines)).events] == [410]


def test_kill_that_the_journal_prints_as_bytes_is_kept() -> None:
    lines = journal(["w7 kernel: up"] * 1200, "json")
    record = json.loads(lines[1100]) | {"MESSAGE": list(killed_line().encode())}
    lines[1100] = json.dumps(record) + "\n"

    assert [event.line for event in parse_log("".join(lines)).events] == [1101]


def test_little_remains_of_a_repetitive_log() -> None:
    size = 300_000
    for pieces in (
        make_kernel_journal(size, 1, is_mixed=True),
        make_node_journal(size, AUDIT_NOISE),
        make_node_journal(size, PROGRAM_NOISE),
        make_kubelet_journal(size),
        make_crash_loop(size),
    ):
        assert len(shorten_log(["".join(pieces)], lines_about_kills).text) < size / 8


@pytest.mark.parametrize("style", JOURNAL_PREFIXES)
def test_little_remains_of_a_mixed_journal_with_any_prefix(style: str) -> None:
    text = "".join(with_prefix(make_mixed_journal(300_000), style))

    for wanted_lines in (lines_about_kills, lines_about_starts):
        assert len(shorten_log([text], wanted_lines).text) < len(text) / 8
    assert len(parse_log(text).events) == 1
    assert shows_failed_start(shorten_log([text], lines_about_starts))


def test_shortened_crash_loop_still_shows_its_failure_to_explain_oom() -> None:
    text = "".join(make_crash_loop(100_000)) + "".join(journal(["worker-1 kernel: up"] * 9))

    assert shows_failed_start(shorten_log([text], lines_about_kills))


def test_line_of_another_program_does_not_continue_an_earlier_startup_message() -> None:
    lines = [*start(9, *[ROUTINE] * 500, 'a.go:1] "Started kubelet"', ROUTINE, ROUTINE)]
    lines += ["w7 app[8]: up", f"w7 app[8]: AdmissionError {ERROR}"]
    lines += start(9, *[ROUTINE] * 500)

    assert_same_start("".join(journal(lines)))
