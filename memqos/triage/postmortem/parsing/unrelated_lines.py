"""Skip the kernel lines that cannot affect what `parse_log` finds.

The lists in this module must cover each pattern in `kernel_log.py`, `userspace_log.py` and
`parser.py`. They can cover more, which only costs time. Using those patterns here would double it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from memqos.formats.long_logs import JOURNAL_TIME, RUN_LENGTH, blank_runs, spans_without


#: The number of distinct times, from the start of a log, that decide whether it is reversed.
ORDER_SAMPLE_SIZE = 1000
# A shorter log is not worth the time that the patterns take to compile.
_MIN_LOG_LENGTH = 1 << 16
# The text this close to the start of an OOM report is usually part of it, and not worth a search.
_REPORT_LENGTH = 8192

# A related message has one of these words anywhere. Each word costs one pass over the log.
_WORDS = (
    *("OOM", "oom", "Kill", "SIGKILL", "killed due to", "vict", "The node was low on"),
    *("HasInsufficientMemory", "MemoryPressure", " to reclaim"),
)
# Or it starts like this. An alternative that starts with a plain character costs almost nothing.
_STARTS = (
    # The parts of an OOM report.
    r"Mem|memory[:+]|mem_cgroup_|swap:|kmem:|Free swap|Total swap|Node |Task|Out of|Kernel panic"
    r"|sysrq:|.{0,16}: (?:page allocation |[0-9]+\*)|\[[ 0-9<p]|[0-9\s]"
    # Its statistics.
    r"|active_|anon |cache |file|free:|kernel|mapped:|pagetables |percpu |sec_|shmem |slab|sock "
    r"|total_"
    # Talos, kubelet and the other OOM handlers.
    r"|\[talos|CPU: |Linux version|no eligible|[A-Z][A-Z]{3,4}\s+no eligible"
    r'|[IWEF][0-9]{4} |"Event|Marked |memqos: |trigger fired|sending SIG|PID: '
    # A further prefix: a thread's ID or a time. "app[7]: segfault" has neither.
    r"|\[[TC][0-9]|.{0,80}\](?<=[0-9Z>]\])(?!: segfault )"
)
_MESSAGE = rf"(?!{_STARTS}).*(?<!KB)(?<!KB\s)(?<!\s\s)\n"  # A row of slab caches ends with KB.

_UPTIME = r"\[ *[0-9]{1,9}\.[0-9]{6}\]"
_DMESG_TIME = rf"(?:{_UPTIME}|\[\w{{3}} \w{{3}} [ 0-9]{{2}} [0-9:]{{8}} [0-9]{{4}}\])"
# These messages name a program or date the log, or matter only if no line names the kernel.
_DMESG_RELATED = r"audit: |.*(?:kernel:|kubelet:|nohang:|\]:|\{|system clock|xit)"
_FIRST_PREFIX = rf"(?P<time>{JOURNAL_TIME}(?=(?P<host> [\w.-]{{1,253}} kernel: ))|{_DMESG_TIME})"
_PREFIX = rf"(?(host){JOURNAL_TIME}(?P=host)(?:{_UPTIME} |)|{_DMESG_TIME} (?!{_DMESG_RELATED}))"

_RUN = f"(?m)^(?={_FIRST_PREFIX})(?:{_PREFIX}{_MESSAGE}){RUN_LENGTH}"
_RUN_WITH_ONE_TIME = f"(?m)^(?={_FIRST_PREFIX})(?:(?=(?P=time)){_PREFIX}{_MESSAGE}){RUN_LENGTH}"


def skip_unrelated(text: str) -> str:
    """Empty most unrelated kernel lines that have a usual prefix of journalctl or dmesg."""
    return text if len(text) < _MIN_LOG_LENGTH else blank_runs(text, _find_skippable_blocks(text))


def _find_skippable_blocks(text: str) -> Iterator[re.Match[str]]:
    """Yield blocks of kernel lines that are unrelated to OOM kills."""
    pattern = re.compile(_RUN_WITH_ONE_TIME)
    times: set[str] = set()
    for start, end in spans_without(text, _WORDS):
        if "invoked oom-killer" in text[max(end - _REPORT_LENGTH, 0) : start]:
            continue
        offset = start
        while run := pattern.search(text, offset, end):
            yield run
            offset = run.end()
            if len(times) < ORDER_SAMPLE_SIZE:
                times.add(run["time"])
            else:
                pattern = re.compile(_RUN)
