"""Exit codes shared by all commands. The page ``exit-status.md`` of the rules describes them."""

from __future__ import annotations


OK = 0
FAIL = 1
USAGE = 2
UNKNOWN = 3
INTERRUPTED = 130  # 128 + SIGINT
BROKEN_PIPE = 141  # 128 + SIGPIPE


#: The exit code for each value of `memqos.Status`, which is too slow to import here.
BY_STATUS = {"OK": OK, "FAIL": FAIL, "UNKNOWN": UNKNOWN}
