"""Extract kubelet's startup messages from a log, ignoring text that pods control.

kubelet copies probe output, termination messages and object names into its log. They appear only
in the values of other messages, so a line is kept only if its message is a known startup message.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from memqos.base.distributions import TALOS, UPSTREAM, Distribution
from memqos.formats.documents import parse_documents
from memqos.formats.log_envelope import (
    PROBE_EVENT,
    RUNS_KUBELET,
    USERSPACE,
    LogRecord,
    blank_quoted_objects,
    is_in_json_string,
    split_documents,
    split_record,
    unwrap,
)
from memqos.formats.long_logs import (
    JOURNAL_TIME,
    RUN_LENGTH,
    blank_runs,
    numbered_lines,
    spans_without,
)
from memqos.formats.terminal import strip_colors


_STARTUP_MESSAGE = re.compile(
    r'"*(?:Error: |panic: |Shutdown request received: "?)?(?:'
    r"Kubelet version|Starting Kubelet Plugin Manager|Started kubelet|kubelet exited"
    r"|Memory state|NUMA node and resource|Node state|Invalid state, please drain"
    r"|Tolerating a small NUMA node memory drift"
    r"|Could not initialize checkpoint manager|Policy start error|command failed"
    r"|\[memorymanager\]|unrecognized feature gate|err=|level=fatal msg=|Machine: \{"
    r"|Failed to (?:run kubelet|start ContainerManager|initialize memory manager"
    r"|merge global|load kubelet config|validate kubelet config|set feature gates"
    r"|parse kubelet flag))",
    re.IGNORECASE,
)
# The end of a klog header, or the beginning of a logrus message as k3s and RKE2 write it.
_MESSAGE_START = re.compile(r"\.go:\d+\] |\blevel=\w+ msg=")
_JOURNAL_PREFIX = re.compile(r"""[^"=\t]{0,200}?(?<!\S)([\w.-]+(?=\[)|kernel)(?:\[\d*\])?: """)
# klog indents the lines of a value with a tab, which then follows the separator of any prefix.
_VALUE_AFTER_PREFIX = re.compile(r"""(?:\S[ \t=]|,"?|"=>")(?:\t|#011)|^ #011""")
_POD_VALUE = re.compile(r"\b(?:pod|output|containerName)=")
_ESCAPED_QUOTE = re.compile(r'(?<!\\)\\+"')
_TYPOGRAPHIC_QUOTES = str.maketrans("“”„", '"""')
_KLOG_TIME = r"\d{4} \d\d:\d\d:\d\d\.\d+"
# Complete messages of one kubelet process that are not about startup and open no multi-line value.
# Without the journal's prefix, an unquoted message could be taken for such a prefix.
_UNRELATED_RUN = (
    rf"(?m)^(?=(?:{JOURNAL_TIME}(?P<origin> [\w.-]{{1,99}} (?:{RUNS_KUBELET.pattern})\[\d+\]: ))?"
    rf"[IWEF]{_KLOG_TIME}(?P<pid> +\d+ ))"
    rf"(?:(?(origin){JOURNAL_TIME}(?P=origin))[IWEF]{_KLOG_TIME}(?P=pid)\w+\.go:\d+\] "
    rf'(?(origin)"?|")(?!(?i:{_STARTUP_MESSAGE.pattern}))\w.*(?<![<>…])(?<!<\r)\n){RUN_LENGTH}'
)
_TIME_IN_RUN = r"(?:[^\n\]]*\]: |)[IWEF](\S+ \S+).*\n"

#: The programs that the journal names instead of kubelet if they start it, as on Typhoon.
LAUNCHERS = ("docker", "podman", "sh", "bash")
#: The lines that journalctl prints between two boots.
BOOT_MARKERS = ("-- Boot ", "-- Reboot")


def skip_unrelated(text: str, words: Iterable[str]) -> tuple[str, int]:
    """Empty the lines that show only that the same kubelet process is still running.

    Args:
        text: The log.
        words: Lines with one of these words are kept.

    Returns:
        The shorter log, and by how much that has lowered the `forward_steps` of its times.
    """
    text = strip_colors(text)
    pattern = re.compile(_UNRELATED_RUN)
    runs = [run for span in spans_without(text, words) for run in pattern.finditer(text, *span)]
    steps = 0
    for run in runs:
        times = re.findall(_TIME_IN_RUN, run[0])
        steps += forward_steps(times) - forward_steps([times[0], times[-1]])
    return blank_runs(text, runs), steps


def forward_steps(times: Sequence[str]) -> int:
    """Return how much more often the time advances than it goes back."""
    return sum((before < after) - (before > after) for before, after in zip(times, times[1:]))


def startup_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and plain text of kubelet's log lines.

    If a message is not about startup, yield only its log header. Skip the lines of other programs
    and the continuation lines of multi-line values.
    """
    in_value = False
    follows_other_message = False
    kubelet_program = ""
    prefix: re.Match[str] | None = None
    for number, line in _plain_lines(strip_colors(text)):
        if not line:
            continue  # a pod's text can have been emptied, which must not end its message
        if prefix and line.startswith(" " * prefix.end()):
            continue  # journalctl indents the further lines of a message
        prefix = _JOURNAL_PREFIX.match(line) if ": " in line else None
        body = line[prefix.end() :] if prefix else line
        program = prefix[1] if prefix else ""
        if program and not (program in LAUNCHERS or RUNS_KUBELET.search(program)):
            continue
        if _is_value_line(body, in_value=in_value, in_journal=prefix is not None):
            continue
        in_value = line.endswith("=<")
        header = _MESSAGE_START.search(line)
        if PROBE_EVENT.search(line, 0, header.start() if header else len(line)):
            continue
        if header:
            follows_other_message = not _STARTUP_MESSAGE.match(line, header.end())
            if not follows_other_message:
                kubelet_program = program
                yield number, line
            elif program == kubelet_program or program not in LAUNCHERS:
                # A shell also runs tools such as kubectl, which would look like a new kubelet.
                yield number, line[: header.end()]
        elif _STARTUP_MESSAGE.match(body) or line.startswith(BOOT_MARKERS):
            yield number, line
        elif not follows_other_message and not _POD_VALUE.search(line):
            yield number, line  # an error that was copied without its header


def _is_value_line(body: str, *, in_value: bool, in_journal: bool) -> bool:
    """Return whether a log line continues a multi-line value.

    klog starts such a value with ``key=<`` and indents the lines that follow.
    """
    if in_journal:  # also if grep has dropped the first line
        return body.startswith(("\t", "  ", " >", "#011"))
    return in_value and any(indent in body for indent in ("\t", " " * 8, "#011", " > "))


def log_distribution(text: str) -> Distribution:
    """Recognize a log from ``talosctl logs``, whose lines start with an address."""
    address = re.match(r"\s*[0-9a-f]{1,4}[.:][0-9a-f.:]{2,40}: (?:\{|[IWEF]\d{4} )", text)
    return TALOS if address else UPSTREAM


def has_json(line: str) -> bool:
    """Return whether a line has JSON, or a fragment of it, outside a message in plain text."""
    header = _MESSAGE_START.search(line)
    if header is None and _STARTUP_MESSAGE.match(line):
        return is_in_json_string(line, 0)
    return is_in_json_string(line, header.start() if header else len(line))


def has_json_fragment(text: str) -> bool:
    """Return whether a log has JSON that is not part of a complete record."""
    parts = (part for _, part in split_documents(text) if isinstance(part, str))
    lines = (line for part in parts for _, line in numbered_lines(part))
    return any(has_json(line) and not split_record(line)[1] for line in lines)


def is_cloud_logging_yaml(text: str) -> bool:
    """Return whether a log is from ``gcloud logging read``, which folds long messages."""
    return re.match(r"\s*(?:---\s+)?insertId: ", text) is not None


def _split_log(text: str) -> Iterable[tuple[int, object]]:
    if not is_cloud_logging_yaml(text):
        return split_documents(text)
    documents = parse_documents(text.encode(errors="replace"), "")
    return [(each.line, each.data) for each in documents if not isinstance(each.data, str)]


def _plain_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each line with its number, after converting JSON records to text."""
    for first, part in _split_log(text):
        if isinstance(part, str):
            for number, raw in numbered_lines(blank_quoted_objects(part), first):
                yield from ((number, line) for line in _convert_line(raw.removesuffix("\r")))
        else:
            yield from ((first, line) for line in _convert_records("", part))


def _convert_line(line: str) -> Iterator[str]:
    """Yield a line as plain text. Drop it if it continues a value or only quotes JSON."""
    value = _VALUE_AFTER_PREFIX.search(line) if "\t" in line or "#011" in line else None
    if value and not _MESSAGE_START.search(line, 0, value.end()):
        return
    prefix, document = split_record(line)
    if document and not _MESSAGE_START.search(prefix):
        yield from _convert_records(prefix, document)
        return
    line = line if line.isascii() else line.translate(_TYPOGRAPHIC_QUOTES)
    if not has_json(line):
        yield _ESCAPED_QUOTE.sub('"', line) if "\\" in line else line


def _convert_records(prefix: str, document: object) -> Iterator[str]:
    if talos_node := re.fullmatch(r"([^\s[]+): ", prefix):
        prefix = f"{talos_node[1]} kubelet[]: "
    for record in unwrap(document):
        if record.program in ("", USERSPACE) or RUNS_KUBELET.search(record.program):
            for line in _convert_message(record):
                # A line of syslog names its own node and program.
                needs_node = record.node and (record.program or not _JOURNAL_PREFIX.match(line))
                yield (prefix or (f"{record.node} kubelet[]: " if needs_node else "")) + line


def _convert_message(record: LogRecord) -> Iterator[str]:
    if record.is_structured or (record.values and not _MESSAGE_START.search(record.text)):
        if error := record.values.get("err"):
            record = record._replace(values={"err": error})
        yield _ESCAPED_QUOTE.sub('"', f"kubelet.go:0] {record.as_klog()}")
    else:
        # A header on a later line belongs to a value.
        first = record.text.partition("\n")[0]
        yield from _convert_line(record.text.rstrip() if _MESSAGE_START.search(first) else first)
