"""Choose the lines of a long log that can affect what `parse_log` finds.

The lists in this module must cover each pattern in `kernel_patterns.py`, `userspace_log.py`,
`parser.py` and `symptoms.py`, which are too slow to try on every line. They can cover more.
tests/data/inputs/oom/related-messages.txt has samples. See also `memqos.formats.long_logs`.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Sequence
from functools import lru_cache

from memqos.formats.log_entries import Entry
from memqos.formats.log_envelope import RUNS_KUBELET, USERSPACE
from memqos.formats.long_logs import ends_of_each, lines_with
from memqos.memory_manager.log_parsing.wanted_lines import kubelet_programs, lines_about_starts
from memqos.triage.postmortem.parsing.log_lines import SYSLOG_TIME
from memqos.triage.postmortem.parsing.log_period import CLOCK_MESSAGE


# These count anywhere in a line. The exceptions are common on healthy nodes: `OOMScoreAdj`,
# `oom_score_adj`, `Killing container` and `eviction_manager.go`.
_WORDS = (
    *("OOM(?!Score)", "oom(?!_score)", "Kill(?!ing)", "SIGKILL", "killed due to"),
    *("vict(?!ion)", "The node was low on", " to reclaim", "pods ranked"),
    *("HasInsufficientMemory", "Memory(?:Pressure|Error)", "out of memory"),
    r"xit[ _]?(?:[Cc]ode|status)\W*137",
    "KB +[0-9]+KB",  # a row of slab caches
)
# How the remaining messages of Talos, kubelet and the other OOM handlers start.
_HANDLER_START = (
    r'\[talos|no eligible|[A-Z]{4,5}\s+no eligible|"Event|Marked |sending SIG|PID: '
    r"|memqos: |trigger fired|[0-9]\S* trigger fired"
)
# How the parts of an OOM report start, and the messages with the kernel's version.
_REPORT_START = (
    r"Mem|memory[:+]|mem_cgroup_|swap:|kmem:|Free swap|Total swap|Node |Task|Out of|Kernel panic"
    r"|sysrq:|.{0,16}: (?:page allocation |[0-9]+\*)|\[[ 0-9<p]|[0-9]|CPU: |Linux version"
    r"|active_|inactive_|anon |cache |file|free:|kernel|mapped:|pagetables |percpu |sec_|shmem "
    r"|slab|sock |total_"
)
# The parser removes a second prefix, such as `[ T7] ` or `Mar 11 08:00:00 w7 kernel: `.
# `app[7]: segfault` is none.
_SECOND_PREFIX = rf"{SYSLOG_TIME}|.{{0,80}}\](?<=[0-9Z>]\])(?!: segfault )"
_PROCESS_MESSAGE = re.compile(rf"\s*(?:{_HANDLER_START})")
_KERNEL_MESSAGE = re.compile(rf"\s*(?:{_HANDLER_START}|{_REPORT_START}|{_SECOND_PREFIX})")
# In a line without a program, the parser can still find one: `w7 kubelet: ` or a JSON record.
_NAMES_PROGRAM = re.compile(r"kernel:|kubelet:|nohang:|\]:|\{")
# The programs that the parser tells apart.
_KNOWN_PROGRAM = re.compile(rf"^(?:kernel|{USERSPACE})$|oom|nohang|memqos|{RUNS_KUBELET.pattern}")


def lines_about_kills(run: Sequence[Entry]) -> Iterator[Entry]:
    """Yield the lines of a run that `parse_log` needs."""
    yield from lines_with(_WORDS, run)
    others = []
    for entry in run:
        if _may_be_related(entry):
            yield entry
        else:
            others.append(entry)
    # The other lines show only who logged during which period.
    yield from ends_of_each(_line_kind, others)

    # If a log has no kill, the report says whether it shows a failed start instead.
    kubelets = kubelet_programs(run)
    yield from lines_about_starts([it for it in run if it.klog_pid or it.program in kubelets])


def _may_be_related(entry: Entry) -> bool:
    if entry.program == "kernel":
        return bool(_KERNEL_MESSAGE.match(entry.message))
    if entry.program or entry.klog_pid:
        return bool(_PROCESS_MESSAGE.match(entry.message))
    return bool(_KERNEL_MESSAGE.match(entry.message) or _NAMES_PROGRAM.search(entry.message))


def _line_kind(entry: Entry) -> Hashable:
    """Return what decides who wrote a line, and whether the line dates the boot."""
    has_dmesg_time = entry.time.startswith("[")
    has_klog_header = entry.klog_pid != ""
    has_clock = CLOCK_MESSAGE.match(entry.message) is not None
    return entry.node, _program_kind(entry.program), has_dmesg_time, has_klog_header, has_clock


@lru_cache(maxsize=1 << 14)
def _program_kind(program: str) -> str:
    """Merge the programs that the parser treats alike, because a journal can have thousands."""
    return program if _KNOWN_PROGRAM.search(program) else "other"
