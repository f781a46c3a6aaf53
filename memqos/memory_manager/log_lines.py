"""Extract kubelet's startup messages from a log, ignoring text that pods control.

kubelet copies probe output, termination messages and object names into its log. They appear only
in the values of other messages, so a line is kept only if its message is a known startup message.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

from memqos.formats.terminal import strip_colors


_STARTUP_MESSAGE = re.compile(
    r'"*(?:Error: |error: |panic: )?(?:'
    r"Kubelet version|Starting Kubelet Plugin Manager|Started kubelet|kubelet exited"
    r"|Memory state|NUMA node and resource|Node state|Invalid state, please drain"
    r"|Could not initialize checkpoint manager|Policy start error|command failed"
    r"|\[memorymanager\]|unrecognized feature gate|err=|level=fatal msg="
    r"|Failed to (?:run kubelet|start ContainerManager|initialize memory manager"
    r"|merge global|load kubelet config|validate kubelet config|set feature gates))",
    re.IGNORECASE,
)
# The end of a klog header, or the beginning of a logrus message as k3s and RKE2 write it.
_MESSAGE_START = re.compile(r"\.go:\d+\] |\blevel=\w+ msg=")
_JOURNAL_PREFIX = re.compile(r"""[^"=\t]{0,200}?(?<!\S)([\w.-]+(?=\[)|kernel)(?:\[\d*\])?: """)
_KUBELET_PROGRAM = re.compile(r"kubel|kubenswrapper|hyperkube|k3s|rke2|k0s|microshift")
_POD_VALUE = re.compile(r"\b(?:pod|output|containerName)=")
_MESSAGE_KEYS = {"MESSAGE", "log", "msg"}  # of journald, a container runtime and kubelet
_PRETTY_MESSAGE = re.compile(r'\s*"MESSAGE"\s*:\s*(".*")\s*,?\s*')
_ESCAPED_QUOTE = re.compile(r'(?<!\\)\\+"')
_TYPOGRAPHIC_QUOTES = str.maketrans("“”„", '"""')

#: The lines that journalctl prints between two boots.
BOOT_MARKERS = ("-- Boot ", "-- Reboot")


def startup_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and plain text of kubelet's log lines.

    If a message is not about startup, yield only its log header. Skip the lines of other programs
    and the continuation lines of multi-line values.
    """
    in_value = False
    follows_other_message = False
    prefix: re.Match[str] | None = None
    for number, raw_line in enumerate(re.split("\r?\n", strip_colors(text)), start=1):
        if prefix and raw_line.startswith(" " * prefix.end()):
            continue  # journalctl indents the further lines of a message
        pretty = _PRETTY_MESSAGE.fullmatch(raw_line)
        line = _unwrap(str((pretty and _parse_json(pretty[1])) or raw_line)).rstrip("\n")
        prefix = _JOURNAL_PREFIX.match(line) if ": " in line else None
        body = line[prefix.end() :] if prefix else line
        if prefix and not _KUBELET_PROGRAM.search(prefix[1]):
            continue
        if _is_value_line(body, in_value=in_value, in_journal=prefix is not None):
            continue
        in_value = line.endswith("=<")
        if header := _MESSAGE_START.search(line):
            follows_other_message = not _STARTUP_MESSAGE.match(line, header.end())
            yield number, line[: header.end()] if follows_other_message else line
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


def is_talos_log(text: str) -> bool:
    """Return whether a log is from ``talosctl logs``, whose lines start with an address."""
    return re.match(r"\s*[0-9a-f]{1,4}[.:][0-9a-f.:]{2,40}: (?:\{|[IWEF]\d{4} )", text) is not None


def is_json_line(line: str) -> bool:
    """Return whether a line is a complete JSON log record."""
    return _split_json(line) is not None


def _split_json(line: str) -> tuple[str, dict[str, Any]] | None:
    """Split a log line into its JSON record and any text that precedes the record."""
    start = 0 if line.startswith("{") else line.find(' {"') + 1
    prefix = line[:start]
    if line[start : start + 1] != "{" or _MESSAGE_START.search(prefix):
        return None
    record = _parse_json(line[start:])
    if not isinstance(record, dict) or (prefix and _MESSAGE_KEYS.isdisjoint(record)):
        return None
    return prefix, record


def _unwrap(line: str) -> str:
    """Convert a JSON log record to a text line, unwrapping nested records."""
    parts = _split_json(line)
    if parts is None:
        line = line if line.isascii() else line.translate(_TYPOGRAPHIC_QUOTES)
        return _ESCAPED_QUOTE.sub('"', line) if "\\" in line else line
    prefix, record = parts
    message = record.get("MESSAGE", record.get("log"))
    if isinstance(message, list):  # journalctl prints invalid UTF-8 as a list of bytes
        octets = (item for item in message if isinstance(item, int) and 0 <= item < 256)
        message = bytes(octets).decode("utf-8", "replace")
    if message is None:  # kubelet's --logging-format=json
        keys = ["err"] if record.get("err") else [key for key in record if key != "msg"]
        pairs = " ".join(f"{key}={json.dumps(record[key])}" for key in keys)
        message = _ESCAPED_QUOTE.sub('"', f'kubelet.go:0] "{record.get("msg")}" {pairs}')
    else:
        message = _unwrap(str(message))
    if talos_node := re.fullmatch(r"(\S+): ", prefix):
        return f"{talos_node[1]} kubelet[]: {message}"
    if not prefix and "_HOSTNAME" in record:
        program = record.get("SYSLOG_IDENTIFIER", "kubelet")
        return f"{record['_HOSTNAME']} {program}[]: {message}"
    return prefix + message


def _parse_json(text: str) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None
