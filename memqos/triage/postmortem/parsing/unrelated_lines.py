"""Skip the lines that cannot affect what `parse_log` finds.

The lists in this module must cover each pattern in `kernel_patterns.py`, `userspace_log.py`,
`parser.py`, `symptoms.py` and `log_period.py`. They can cover more, which only costs time.
Using those patterns here would double it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache

from memqos.formats.log_envelope import LAUNCHERS, RUNS_KUBELET
from memqos.formats.log_fragments import OPEN_STRING
from memqos.formats.long_logs import JOURNAL_TIME, RUN_LENGTH, blank_runs, spans_without
from memqos.formats.terminal import strip_colors


#: The number of distinct times, from the start of a log, that decide whether it is reversed.
ORDER_SAMPLE_SIZE = 1000
# A shorter log is not worth the time that the patterns take to compile.
_MIN_LOG_LENGTH = 1 << 16
# The text this close to the start of an OOM report is usually part of it, and not worth a search.
_REPORT_LENGTH = 8192

# A related message has one of these words anywhere. Each word costs one pass over the log.
_WORDS = (
    *("OOM", "oom", "Kill", "SIGKILL", "killed due to", "vict", "The node was low on"),
    *("HasInsufficientMemory", "MemoryPressure", " to reclaim", "MemoryError", "out of memory"),
)
# Or it starts like this. An alternative that starts with a plain character costs almost nothing.
_STARTS = (
    # The parts of an OOM report.
    r"Mem|memory[:+]|mem_cgroup_|swap:|kmem:|Free swap|Total swap|Node |Task|Out of|Kernel panic"
    r"|sysrq:|.{0,16}: (?:page allocation |[0-9]+\*)|\[[ 0-9<p]|[0-9\s]"
    # Its statistics.
    r"|active_|anon |cache |file|free:|kernel|mapped:|pagetables |percpu |sec_|shmem |slab|sock "
    r"|inactive_file |total_"
    # Talos, kubelet and the other OOM handlers.
    r"|\[talos|CPU: |Linux version|no eligible|[A-Z][A-Z]{3,4}\s+no eligible"
    r'|[IWEF][0-9]{4} |"Event|Marked |memqos: |trigger fired|sending SIG|PID: '
    # A further prefix: a thread's ID or a time. "app[7]: segfault" has neither.
    r"|\[[TC][0-9]|.{0,80}\](?<=[0-9Z>]\])(?!: segfault )"
)
# An unrelated message, such as `Link is up`. The samples of related ones are in
# tests/data/inputs/oom/related-messages.txt.
_MESSAGE = rf"(?!{_STARTS}).*(?<!KB)(?<!KB\s)(?<!\s\s)\n"  # A row of slab caches ends with KB.

_UPTIME = r"\[ *[0-9]{1,9}\.[0-9]{6}\]"
# `[  100.000000]` or `[Wed Mar 11 08:00:00 2026]`
_DMESG_TIME = rf"(?:{_UPTIME}|\[\w{{3}} \w{{3}} [ 0-9]{{2}} [0-9:]{{8}} [0-9]{{4}}\])"
# These messages name a program or date the log, or matter only if no line names the kernel.
# Examples are `w8 kernel: up`, `audit: type=1 audit(1700000000.1:2)` and `exit code 137`.
_DMESG_RELATED = r"audit: |.*(?:kernel:|kubelet:|nohang:|\]:|\{|system clock|xit)"
# Captures the time of a run's first line and, in a journal, its host: `Mar 11 08:00:00 w7 `.
_FIRST_PREFIX = rf"(?P<time>{JOURNAL_TIME}(?=(?P<host> [\w.-]{{1,253}} ))|{_DMESG_TIME})"
# `Mar 11 08:00:00 w7 kernel: ` if the run has a host, and otherwise `[  100.000000] `.
_KERNEL_PREFIX = (
    rf"(?(host){JOURNAL_TIME}(?P=host)kernel: (?:{_UPTIME} |)"
    rf"|{_DMESG_TIME} (?!{_DMESG_RELATED}))"
)
# These programs can be kubelet or an OOM handler. The symptoms matter if no line is the kernel's.
# Examples are `kubelet[900]: `, and any line with `exit code 137`.
_OTHER_RELATED = (
    rf"[\w.-]*(?:{RUNS_KUBELET.pattern})|nohang|memqos|(?:{'|'.join(LAUNCHERS)})\["
    r"|.*xit[ _]?(?:[Cc]ode|status)\W*137"
)
# Another program on the same host: `Mar 11 08:00:00 w7 containerd[812]: `.
_OTHER_PREFIX = rf"{JOURNAL_TIME}(?P=host)(?!{_OTHER_RELATED})[\w.-]{{1,64}}\[[0-9]+\]: "
_UNESCAPED_QUOTE = re.compile(r'(?<!\\)"')


def skip_unrelated(text: str) -> str:
    """Remove colors, and empty most unrelated lines that journalctl or dmesg printed."""
    return shorten_log([text])


def shorten_log(pieces: Iterable[str]) -> str:
    """Apply `skip_unrelated` to a log that comes in pieces, each of which has whole lines."""
    shortened: list[str] = []
    times: set[str] = set()
    is_in_string = False
    for piece in map(strip_colors, pieces):
        # The quotes in any program's lines decide where a pod's text in a split string ends.
        has_key_before = bool(shortened) and shortened[-1].endswith(":\n")
        opens_string = has_key_before or OPEN_STRING.search(piece) is not None
        runs = _find_runs(piece, times, only_kernel=is_in_string or opens_string)
        shortened.append(piece if len(piece) < _MIN_LOG_LENGTH else blank_runs(piece, runs))
        is_in_string = opens_string or (is_in_string and not _UNESCAPED_QUOTE.search(piece))
    return "".join(shortened)


def _find_runs(text: str, times: set[str], *, only_kernel: bool) -> Iterator[re.Match[str]]:
    """Yield the runs of unrelated lines, and add their times to the sample in `times`."""
    for start, end in spans_without(text, _WORDS):
        if "invoked oom-killer" in text[max(end - _REPORT_LENGTH, 0) : start]:
            continue
        offset = start
        while True:
            is_sampling = len(times) < ORDER_SAMPLE_SIZE
            pattern = _run_pattern(has_one_time=is_sampling, only_kernel=only_kernel)
            if not (run := pattern.search(text, offset, end)):
                break
            yield run
            offset = run.end()
            if is_sampling:
                times.add(run["time"])


@cache
def _run_pattern(*, has_one_time: bool, only_kernel: bool) -> re.Pattern[str]:
    """Match a run. If it has kernel lines, its ends are such lines, because they date the log."""
    time = "(?=(?P=time))" if has_one_time else ""
    kernel, other = (f"(?:{time}{it}{_MESSAGE})" for it in (_KERNEL_PREFIX, _OTHER_PREFIX))
    lines = f"{kernel}{RUN_LENGTH}"
    if not only_kernel:
        lines = f"{kernel}(?:{other}{{0,100}}?{kernel}){{0,1000}}|{other}{RUN_LENGTH}"
    return re.compile(f"(?m)^(?={_FIRST_PREFIX})(?:{lines})")
