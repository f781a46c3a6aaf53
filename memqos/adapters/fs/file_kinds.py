"""Recognize a file that memqos could not use, so that the error can say where it belongs."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from memqos.adapters.fs.archive import Archive
from memqos.adapters.fs.files import open_file
from memqos.adapters.fs.inputs import (
    MAX_LOG_BYTES,
    decode_input,
    decode_log_pieces,
    is_plain,
    read_input,
    read_pieces,
)
from memqos.adapters.fs.stdin import HEAD_BYTES, standard_input_head
from memqos.errors import EncryptedError, FileKind, MemqosError
from memqos.formats.compression import is_tar
from memqos.formats.long_logs import shorten_log
from memqos.formats.text_encoding import as_utf8
from memqos.kubelet.sources.files.loader import parse_fragment
from memqos.manifests.documents.kinds import WORKLOAD_KINDS
from memqos.memory_manager.checkpoint.cpu import is_cpu_checkpoint
from memqos.memory_manager.log_parsing.wanted_lines import lines_about_starts
from memqos.memory_manager.log_parsing.wrapped_lines import RECORD_HEADER
from memqos.memory_manager.reports.kubelet_log import is_kubelet_log, shows_failed_start
from memqos.repository.kustomizations.fields import KUSTOMIZATIONS


_MAX_SEARCHED = 200
_NODE_PATHS = ("proc", "sys", "var/lib", "etc/kubernetes", "memory.stat", "memory_manager_state")
#: These files make their directory a chart or a kustomization.
_MARKERS = ("Chart.yaml", *KUSTOMIZATIONS)
# These match keys in YAML and in JSON. One like "phase: Running" suggests a pod from a cluster.
_CREATED = re.compile(rb'\b(?:uid|phase|containerStatuses)"?:')
_KIND = re.compile(rb"""\bkind"?: {0,9}["']?(\w{1,63})""")  # kind: Pod, or "kind": "Pod"
_TOP_LEVEL_KIND = re.compile(rb"(?m)^" + _KIND.pattern)
_JSON_OBJECT = re.compile(rb'\s*\{\s*"apiVersion"')
_CONTAINERS = re.compile(rb'\bcontainers"?:')
# The line prefix of a kernel log, or the message of an OOM kill.
_KERNEL_LINE = re.compile(
    rb"(?m)^(?:<\d>)?\[ {0,9}\d+\.\d{6}\] "  # from dmesg: "[  123.456789] "
    rb"|^\[\w{3} \w{3} [ \d]\d [\d:]{8} \d{4}\] "  # from dmesg -T: "[Mon Jan 12 20:27:31 2026] "
    rb"|^\d{1,4},\d+,\d+,[-c]"  # from /dev/kmsg: "6,1204,123456789,-"
    rb"|^\S{1,253}: kern: "  # from talosctl dmesg: "192.0.2.7: kern: "
    rb"|^[^#\n]{1,99}\d \S{1,253} kernel: "  # from the journal: "Jan 12 20:27:31 node-1 kernel: "
    rb"|invoked oom-killer: |ut of memory: Killed process \d"
)


def recognize_file(name: str) -> tuple[FileKind, ...]:
    """Return what a file or directory can be used as. The result is empty if that is unknown.

    Standard input (``-``) is recognized by what was already read. Other pipes are not recognized.
    """
    with suppress(MemqosError):
        if name == "-":
            data = decode_input(bytes(standard_input_head()), name, limit=MAX_LOG_BYTES)
            return () if is_tar(data) else _recognize_content(data, iter([data]), name)
        if os.path.isdir(path := path_to_pass(name)):
            return (FileKind.MANIFESTS,) if _holds_manifests(path) else ()
        if os.path.isfile(name):
            if _is_snapshot(name):
                return (FileKind.SNAPSHOT,)
            return _recognize_regular_file(name)
    return ()


def path_to_pass(name: str) -> str:
    """Return the directory of a Chart.yaml or a kustomization file, and any other path as is."""
    directory, file = os.path.split(name)
    return (directory or ".") if file in _MARKERS and os.path.isfile(name) else name


def _recognize_regular_file(name: str) -> tuple[FileKind, ...]:
    limit = MAX_LOG_BYTES // 2  # The command that failed may still hold its own copy of the file.
    with open_file(name) as file:
        head = file.read(HEAD_BYTES)
    if is_plain(head):
        return _recognize_content(as_utf8(head), read_pieces(name, limit), name)
    data = read_input(name, limit=limit)
    return _recognize_content(data, iter([data]), name)


def _recognize_content(start: bytes, pieces: Iterator[bytes], name: str) -> tuple[FileKind, ...]:
    """Recognize an input by its start. Only a log of kubelet takes all of its pieces."""
    head = start[:HEAD_BYTES]
    kinds = _recognize_text(head, name)
    # A comment in a YAML file can quote kubelet's error.
    if _TOP_LEVEL_KIND.search(head) or _JSON_OBJECT.match(head):
        return kinds
    log = shorten_log(decode_log_pieces(pieces, name), lines_about_starts)
    if shows_failed_start(log):
        return (FileKind.STARTUP_LOG,)
    is_whole_journal = FileKind.KERNEL_LOG in kinds and RECORD_HEADER.search(log.text)
    return () if is_whole_journal else kinds


def _holds_manifests(directory: str) -> bool:
    """Return whether a directory is not a copy of a node, and its first files show a workload."""
    if any(os.path.exists(os.path.join(directory, path)) for path in _NODE_PATHS):
        return False
    for path in islice(_manifest_candidates(directory), _MAX_SEARCHED):
        if os.path.basename(path) in _MARKERS:
            return True
        with suppress(MemqosError):
            if _recognize_pods(read_input(path, limit=HEAD_BYTES)) == (FileKind.MANIFESTS,):
                return True
    return False


def _manifest_candidates(directory: str) -> Iterator[str]:
    for parent, folders, files in islice(os.walk(directory), _MAX_SEARCHED):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        names = sorted(
            name for name in files if name in _MARKERS or name.endswith((".yaml", ".yml", ".json"))
        )
        yield from filter(os.path.isfile, (os.path.join(parent, name) for name in names))


def _is_snapshot(name: str) -> bool:
    try:
        return any(map(Archive(name).exists, ("proc", "sys", "var/lib/kubelet")))
    except MemqosError:
        return False


def _recognize_text(text: bytes, name: str) -> tuple[FileKind, ...]:
    is_json = text.lstrip().startswith(b"{")
    if is_json and b"policyName" in text[:100]:
        return () if is_cpu_checkpoint(text, may_be_escaped=True) else (FileKind.CHECKPOINT,)
    kinds = set(_KIND.findall(text))
    if _CONTAINERS.search(text) or b"PodList" in kinds:
        is_also_log = any(map(_KERNEL_LINE.match, text.splitlines()))
        return () if is_also_log else _recognize_pods(text)
    if not kinds and _KERNEL_LINE.search(text):
        return () if is_kubelet_log(text) else (FileKind.KERNEL_LOG,)
    oom_config = (FileKind.OOM_CONFIG,) if b"OOMConfig" in kinds else ()
    try:
        config = parse_fragment(text, name)
    except EncryptedError:
        return ()  # It can have kubelet settings too, so do not advise leaving it out.
    except MemqosError:
        return oom_config
    # A Talos machine configuration is both.
    return (FileKind.KUBELET_CONFIG, *((FileKind.OOM_CONFIG,) if config.is_talos else oom_config))


def _recognize_pods(text: bytes) -> tuple[FileKind, ...]:
    """Tell a list of pods from a cluster apart from manifests."""
    kinds = set(_KIND.findall(text))
    # Another object can embed a pod, as Cluster API does with static pods.
    outer_kinds = set(_TOP_LEVEL_KIND.findall(text)) - {b"List"} or kinds
    if b"PodList" in outer_kinds or (b"Pod" in outer_kinds and _CREATED.search(text)):
        return (FileKind.POD_LIST,)
    has_workload = any(kind.decode() in WORKLOAD_KINDS for kind in outer_kinds)
    # A Talos configuration can embed manifests.
    is_talos = b"OOMConfig" in kinds or re.search(rb"(?m)^ *machine:$", text)
    return (FileKind.MANIFESTS,) if has_workload and not is_talos else ()
