"""Parse the value of a kubelet flag into the form that its KubeletConfiguration field has.

Each parser takes the text after ``--NAME=``, and raises InputError if kubelet rejects it.
Quantities are checked, but remain strings, as they are in a configuration file.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from memqos.base._util import parse_int
from memqos.base.quantity import MAX_INT32, parse_exact_quantity
from memqos.errors import InputError
from memqos.kubelet.thresholds import eviction_threshold_bytes


#: Source: Go's ``strconv.ParseBool``.
GO_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def parse_boolean(text: str) -> bool:
    """Parse ``true``, ``false`` or another spelling that Go accepts."""
    if text not in GO_BOOLEANS:
        raise InputError("the value must be true or false")
    return GO_BOOLEANS[text]


def parse_list(text: str) -> list[str]:
    """Parse a list such as ``pods,kube-reserved``."""
    return text.split(",") if text else []


def parse_options(text: str) -> dict[str, str]:
    """Parse a map such as ``memory.available=1m,nodefs.available=2m``."""
    return _parse_pairs(text, "OPTION=VALUE")


def parse_single_option(text: str) -> dict[str, str]:
    """Parse a flag that kubelet does not split at commas, and that cannot be empty."""
    if not text or "," in text:
        raise InputError("the value must be one OPTION=VALUE. Repeat the flag for each option")
    return parse_options(text)


def parse_resources(text: str) -> dict[str, str]:
    """Parse quantities such as ``cpu=500m,memory=1Gi``."""
    amounts = _parse_pairs(text, "RESOURCE=QUANTITY")
    for amount in amounts.values():
        parse_exact_quantity(amount)
    return amounts


def parse_thresholds(text: str) -> dict[str, str]:
    """Parse eviction thresholds such as ``memory.available<100Mi,nodefs.available<10%``."""
    thresholds = _parse_pairs(text, "SIGNAL<THRESHOLD", "<")
    # Only the validity of the threshold matters here, so any capacity will do.
    eviction_threshold_bytes(thresholds.get("memory.available"), capacity_bytes=0)
    return thresholds


def parse_gates(text: str) -> dict[str, bool]:
    """Parse feature gates such as ``MemoryQoS=true,NodeSwap=false``."""
    gates = _parse_pairs(text, "GATE=true|false")
    for name, value in gates.items():
        if value not in GO_BOOLEANS:
            raise InputError(f"{name} must be true or false")
    return {name: GO_BOOLEANS[value] for name, value in gates.items()}


def parse_reserved_memory(text: str) -> list[dict[str, Any]]:
    """Parse reservations by NUMA node, such as ``0:memory=1Gi,hugepages-1Gi=2Gi;1:memory=1Gi``."""
    if text.startswith(('"', "'")):  # No shell removes them from a list such as kubelet-arg.
        raise InputError("kubelet rejects the quotes around the value. Remove them")
    return [_parse_numa_reservation(entry) for entry in text.split(";")] if text else []


def _parse_numa_reservation(entry: str) -> dict[str, Any]:
    malformed = "an item is not of the form NODE:RESOURCE=QUANTITY[,…]"
    node, colon, limits = entry.partition(":")
    if not colon or not re.fullmatch("[0-9]{1,10}", node) or parse_int(node) > MAX_INT32:
        raise InputError(malformed)
    if re.search(r",[0-9]+:", limits):  # as in 0:memory=1Gi,1:memory=1Gi
        raise InputError(
            "kubelet rejects ',' between NUMA nodes. Repeat the flag for each one, or use ';'"
        )
    amounts: dict[str, str] = {}
    for limit in limits.split(","):
        resource, equals, amount = limit.partition("=")
        if not equals or not resource:
            raise InputError(malformed)
        parse_exact_quantity(amount)
        amounts[resource] = amount
    return {"numaNode": parse_int(node), "limits": amounts}


def _parse_pairs(text: str, form: str, separator: str = "=") -> dict[str, str]:
    """Split ``a=1,b=2`` into a map. `form` describes one item, for the error message."""
    pairs: dict[str, str] = {}
    for item in filter(None, text.split(",")):  # kubelet skips empty items
        name, has_separator, value = item.partition(separator)
        if not has_separator or not name.strip():
            raise InputError(f"an item is not of the form {form}")
        pairs[name.strip()] = value.strip()
    return pairs


#: How to write the value for each parser, for advice.
VALUE_FORMS: Final[Mapping[Callable[[str], Any], str]] = {
    parse_boolean: "true|false",
    parse_gates: "GATE=true,GATE=false",
    parse_options: "KEY=VALUE,KEY=VALUE",
    parse_reserved_memory: "0:memory=1Gi;1:memory=1Gi",
    parse_resources: "cpu=500m,memory=1Gi",
    parse_single_option: "KEY=VALUE, and repeat the flag for each option",
    parse_thresholds: "memory.available<100Mi,nodefs.available<10%",
}
