"""kubelet's flags about memory, as fields of a KubeletConfiguration.

Source: ``kubelet --help`` and AddKubeletConfigFlags in cmd/kubelet/app/options/options.go.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from memqos._util import nearest, parse_int
from memqos.errors import InputError
from memqos.formats.api_fields import knows_any
from memqos.kubelet.config import eviction_threshold_bytes
from memqos.quantity import parse_quantity


_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}
_MAX_INT32: Final = 2**31 - 1
#: characters; Linux takes no longer argument, and kubelet's have a few kilobytes in all
LONGEST_COMMAND: Final = 128 * 1024


def _boolean(text: str) -> bool:
    if text not in _BOOLEANS:
        raise InputError(f"{text!r} is neither true nor false")
    return _BOOLEANS[text]


def _pairs(text: str, form: str, sign: str = "=") -> dict[str, str]:
    pairs: dict[str, str] = {}
    for item in text.split(",") if text else ():
        name, found, value = item.partition(sign)
        if not found or not name.strip():
            raise InputError(f"{item!r} is not of the form {form}")
        pairs[name.strip()] = value.strip()
    return pairs


def _options(text: str) -> dict[str, str]:
    return _pairs(text, "OPTION=VALUE")


def _resources(text: str) -> dict[str, str]:
    amounts = _pairs(text, "RESOURCE=QUANTITY")
    for amount in amounts.values():
        parse_quantity(amount)
    return amounts


def _thresholds(text: str) -> dict[str, str]:
    """Take ``<`` or, as people type it in a shell, ``=``."""
    thresholds = _pairs(text.replace("<", "="), "SIGNAL<THRESHOLD")
    eviction_threshold_bytes(thresholds.get("memory.available"), 0)
    return thresholds


def _gates(text: str) -> dict[str, bool]:
    gates = _pairs(text, "GATE=true|false")
    for name, value in gates.items():
        if value not in _BOOLEANS:
            raise InputError(f"{name}={value} is neither true nor false")
    return {name: _BOOLEANS[value] for name, value in gates.items()}


def _reservations(text: str) -> list[dict[str, Any]]:
    """Read ``0:memory=1Gi,hugepages-1Gi=2Gi``, with ``;`` between nodes."""
    found = []
    for part in text.split(";") if text else ():
        node, colon, limits = part.partition(":")
        form = "NODE:RESOURCE=QUANTITY[,…]"
        if not colon or not re.fullmatch("[0-9]{1,10}", node) or parse_int(node) > _MAX_INT32:
            raise InputError(f"{part!r} is not of the form {form}")
        if re.search(r",[0-9]+:", limits):
            raise InputError(f"{part!r}: separate NUMA nodes with ';', not ','")
        amounts: dict[str, str] = {}
        for limit in limits.split(","):
            name, equals, amount = limit.partition("=")
            if not equals or not name or name in amounts:
                raise InputError(f"{part!r} is not of the form {form}")
            parse_quantity(amount)
            amounts[name] = amount
        found.append({"numaNode": parse_int(node), "limits": amounts})
    return found


#: name of the flag: the field that it sets, and how its text is read
FLAGS: Final[Mapping[str, tuple[str, Callable[[str], Any]]]] = {
    "cgroup-driver": ("cgroupDriver", str),
    "cgroup-root": ("cgroupRoot", str),
    "cgroups-per-qos": ("cgroupsPerQOS", _boolean),
    "cpu-manager-policy": ("cpuManagerPolicy", str),
    "cpu-manager-policy-options": ("cpuManagerPolicyOptions", _options),
    "enforce-node-allocatable": ("enforceNodeAllocatable", lambda text: text.split(",")),
    "eviction-hard": ("evictionHard", _thresholds),
    "fail-cgroupv1": ("failCgroupV1", _boolean),
    "fail-swap-on": ("failSwapOn", _boolean),
    "feature-gates": ("featureGates", _gates),
    "kube-reserved": ("kubeReserved", _resources),
    "kube-reserved-cgroup": ("kubeReservedCgroup", str),
    "memory-manager-policy": ("memoryManagerPolicy", str),
    "reserved-cpus": ("reservedSystemCPUs", str),
    "reserved-memory": ("reservedMemory", _reservations),
    "system-reserved": ("systemReserved", _resources),
    "system-reserved-cgroup": ("systemReservedCgroup", str),
    "topology-manager-policy": ("topologyManagerPolicy", str),
    "topology-manager-policy-options": ("topologyManagerPolicyOptions", _options),
}

#: fields that people take for flags: kubelet has none for them, and stops at an unknown flag
_NO_FLAGS: Final[Mapping[str, str]] = {
    "memory-reservation-policy": "memoryReservationPolicy",
    "memory-swap": "memorySwap",
    "memory-throttling-factor": "memoryThrottlingFactor",
    "merge-default-eviction-settings": "mergeDefaultEvictionSettings",
    "single-process-oom-kill": "singleProcessOOMKill",
}


def split_words(text: str, *, comments: bool = False) -> list[str]:
    """Split a command line into words, as a shell and systemd do; `comments` leaves those out.

    Raises:
        InputError: it is too long for one.
        ValueError: a quotation mark has no partner.
    """
    if len(text.strip()) > LONGEST_COMMAND:  # shlex would take hours for megabytes
        raise InputError(f"a command line of {len(text)} characters")
    return shlex.split(text, comments=comments)


def split_flags(text: str) -> dict[str, list[str]]:
    """Take a command line apart: the values of each flag, by its name without dashes.

    Args:
        text: what ``ps`` prints, ``/proc/PID/cmdline``, a file with a flag a line, or one that
            sets variables such as ``KUBELET_EXTRA_ARGS``.

    Raises:
        InputError: it is too long for a command line.
    """
    if "\0" in text:
        words = text.split("\0")
    else:
        try:
            words = split_words(text, comments=True)
        except ValueError:  # a quotation mark without its partner
            words = text.split()
        words = [part for word in words for part in _inner_words(word)]
    flags: dict[str, list[str]] = {}
    for word, following in zip(words, [*words[1:], ""]):
        if re.match("--[A-Za-z]", word):
            name, equals, value = word[2:].partition("=")
            if not equals and not following.startswith("-"):
                value = following
            flags.setdefault(name.replace("_", "-"), []).append(value)
    return flags


def _inner_words(word: str) -> list[str]:
    """Take a quoted word apart that has flags in it: ``ARGS="--a=1 --b 2"``."""
    word = re.sub(r"^\w+=([\"']?)(--.*)\1$", r"\2", word, flags=re.DOTALL)
    word = re.sub("^(--kubelet-extra-args)=(?=--)", r"\1 ", word)
    flags = re.split(r"(?<!\s)\s+(?=--)", word)
    return [
        part for flag in flags for part in re.sub(r"^(--[\w-]+)\s+", "\\1\0", flag).split("\0")
    ]


def list_flags(value: object) -> dict[str, list[str]]:
    """Take flags out of plain data: a text, a list of texts or of names with values, an object."""
    if isinstance(value, dict):
        value = [
            {"name": name, "value": text}
            for name, texts in value.items()
            for text in (texts if isinstance(texts, list) else [texts])
        ]
    flags: dict[str, list[str]] = {}
    for item in value if isinstance(value, list) else [value] if value else []:
        if isinstance(item, dict):
            name, text = str(item.get("name")), str(item.get("value"))
        else:
            name, _, text = str(item).partition("=")
        flags.setdefault(name.removeprefix("--"), []).append(text)
    return flags


def has_flag(flags: Mapping[str, object]) -> bool:
    """Return whether one of the names, without dashes, is a flag of kubelet."""
    return not flags.keys().isdisjoint(FLAGS) or knows_any("kubelet's other flags", flags)


def parse_flags(flags: Mapping[str, Iterable[str]]) -> dict[str, Any]:
    """Turn flags into the fields that they set; others are left out.

    A flag takes the place of the whole field, and repeating it adds to a map or a list.

    Raises:
        InputError: a value cannot be understood, or kubelet has no such flag.
    """
    fields: dict[str, Any] = {}
    for name, texts in flags.items():
        if name in _NO_FLAGS:
            raise InputError(
                f"kubelet has no flag --{name} and does not start with it; set {_NO_FLAGS[name]} "
                "in its configuration file"
            )
        if name not in FLAGS:
            near = nearest(name, FLAGS, 0.85)  # kubelet has none so near
            if near or not has_flag(flags):
                hint = f"; did you mean --{near}?" if near else ""
                raise InputError(f"kubelet has no flag --{name}{hint}")
            continue
        target, read = FLAGS[name]
        for text in texts:
            try:
                value = read(text)
            except InputError as error:
                raise InputError(f"--{name}: {error.message}") from None
            known = fields.get(target)
            if isinstance(value, dict) and known:
                value = {**known, **value}
            elif isinstance(value, list) and known:
                value = [*known, *value]
            fields[target] = value
    return fields


def typed_fields(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Give the fields their types where a tool has them as texts, in the form of the flags.

    Raises:
        InputError: a text cannot be understood.

    >>> typed_fields({"evictionHard": "memory.available<5%", "maxPods": 9})
    {'evictionHard': {'memory.available': '5%'}, 'maxPods': 9}
    """
    readers = dict(FLAGS.values())
    typed: dict[str, Any] = {}
    for name, value in fields.items():
        flag = re.sub("(?=[A-Z])", "-", name).lower()
        if has_flag({flag: value}) and not knows_any("KubeletConfiguration", {name: value}):
            continue
        typed[name] = readers[name](value) if isinstance(value, str) and name in readers else value
    gates = typed.get("featureGates")
    if isinstance(gates, dict):
        typed["featureGates"] = {name: _BOOLEANS.get(str(on), on) for name, on in gates.items()}
    return typed
