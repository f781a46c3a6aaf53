"""Recognize a file that memqos could not use, so that the error can say where it belongs."""

from __future__ import annotations

import os
import re
from pathlib import Path

from memqos.adapters.fs.archive import Archive
from memqos.adapters.fs.files import MAX_LOG_BYTES, read_input
from memqos.errors import FileKind, MemqosError
from memqos.kubelet.loader import parse_fragment
from memqos.memory_manager.kubelet_log import is_kubelet_log


_HEAD_BYTES = 1 << 20
_KIND = re.compile(rb"""\bkind"?: {0,9}["']?(\w{1,63})""")
_TOP_LEVEL_KIND = re.compile(rb"(?m)^" + _KIND.pattern)
_CONTAINERS = re.compile(rb'\bcontainers"?:')
# The line prefixes of dmesg, dmesg -T, /dev/kmsg, talosctl dmesg and the journal, and an OOM kill.
_KERNEL_LINE = re.compile(
    rb"(?m)^(?:<\d>)?\[ {0,9}\d+\.\d{6}\] |^\[\w{3} \w{3} [ \d]\d [\d:]{8} \d{4}\] "
    rb"|^\d{1,4},\d+,\d+,[-c]|^\S{1,253}: kern: |^[^#\n]{1,99}\d \S{1,253} kernel: "
    rb"|invoked oom-killer: |ut of memory: Killed process \d"
)


def recognize_file(name: str) -> tuple[FileKind, ...]:
    """Return what a file can be used as. The result is empty if that is unknown.

    Standard input and pipes are never recognized, because they cannot be read again.
    """
    if name == "-" or not os.path.isfile(name):
        return ()
    if _is_snapshot(name):
        return (FileKind.SNAPSHOT,)
    try:
        return _recognize_text(read_input(name, limit=MAX_LOG_BYTES)[:_HEAD_BYTES], name)
    except MemqosError:
        return ()


def may_hold_manifests(name: str) -> bool:
    """Return whether an input that failed as a node's files or pod list could be manifests."""
    if os.path.isdir(name):
        is_node = os.path.exists(f"{name}/sys")
        return not is_node and any(
            any(Path(name).glob(pattern)) for pattern in ("*.y*ml", "*/*.y*ml")
        )
    if name == "-" or not os.path.isfile(name):
        return False
    try:
        return bool(_CONTAINERS.search(read_input(name, limit=MAX_LOG_BYTES)[:_HEAD_BYTES]))
    except MemqosError:
        return False


def _is_snapshot(name: str) -> bool:
    try:
        return any(map(Archive(name).exists, ("proc", "sys", "var/lib/kubelet")))
    except MemqosError:
        return False


def _recognize_text(text: bytes, name: str) -> tuple[FileKind, ...]:
    is_json = text.lstrip().startswith(b"{")
    if is_json and b"policyName" in text[:100]:
        return () if b"defaultCpuSet" in text else (FileKind.CHECKPOINT,)
    kinds = set(_KIND.findall(text))
    if _CONTAINERS.search(text) or b"PodList" in kinds:
        # Another object can embed a pod, as Cluster API does with static pods.
        outer_kinds = set(_TOP_LEVEL_KIND.findall(text)) - {b"List"} or kinds
        return (FileKind.POD_LIST,) if outer_kinds & {b"Pod", b"PodList"} else ()
    if not kinds and _KERNEL_LINE.search(text):
        return () if is_kubelet_log(text) else (FileKind.KERNEL_LOG,)
    oom_config = (FileKind.OOM_CONFIG,) if b"OOMConfig" in kinds else ()
    try:
        config = parse_fragment(text, name)
    except MemqosError:
        return oom_config
    # A Talos machine configuration is both.
    return (FileKind.KUBELET_CONFIG, *((FileKind.OOM_CONFIG,) if config.is_talos else oom_config))
