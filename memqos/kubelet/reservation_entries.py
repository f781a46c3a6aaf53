"""Validate the entries of ``systemReserved`` and ``kubeReserved``, and correct evident typos.

An entry is a resource and its quantity, such as ``memory: 1Gi``. It is *unclear* if kubelet
rejects it and the intended value is not evident. memqos then asks the user instead of guessing.

Source: parseResourceList in kubelet's server.go.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from memqos.base.quantity import (
    Quantity,
    QuantityFormat,
    bytes_quantity,
    is_hugepages,
    nearest_quantity,
    parse_exact_quantity,
)
from memqos.base.versions import Feature, first_kubelet, kubelet_has
from memqos.base.wording import intended_name
from memqos.errors import InputError
from memqos.kubelet.config import RESERVABLE, KubeletConfig


_HUGEPAGES = "hugepages-"


def reservation_error(resource: str, amount: str, minor_version: int) -> str | None:
    """Return why kubelet rejects one reserved quantity, or None if it is valid."""
    if is_hugepages(resource) and not kubelet_has(minor_version, Feature.RESERVED_HUGEPAGES):
        first = first_kubelet(Feature.RESERVED_HUGEPAGES)
        return f'kubelet cannot reserve "{resource}" resource before version 1.{first}'
    if not is_hugepages(resource) and resource not in RESERVABLE:
        similar = intended_name(resource, RESERVABLE)
        hint = f". Did you mean {similar}?" if similar else ""
        return f'kubelet cannot reserve "{resource}" resource{hint}'
    try:
        quantity = parse_exact_quantity(amount)
    except InputError as error:
        return f"for {resource}, {error.message}"
    if quantity.nanos < 0:
        return f'the resource quantity for "{resource}" cannot be negative: {amount}'
    return _hugepages_error(resource, quantity) if is_hugepages(resource) else None


def _hugepages_error(resource: str, quantity: Quantity) -> str | None:
    page_size = _page_size(resource)
    if not page_size:
        return f'it has the invalid hugepage resource name "{resource}"'
    if quantity.value % page_size:
        return (
            f'the resource quantity for "{resource}" must be a positive integer multiple of page '
            f"size {bytes_quantity(page_size)}"
        )
    return None


def _page_size(resource: str) -> int:
    """Return the page size in a name such as ``hugepages-2Mi``, or 0 if it has no valid one."""
    try:
        return max(0, parse_exact_quantity(resource.partition(_HUGEPAGES)[2]).value)
    except InputError:
        return 0


def repair_reservation(
    amounts: Mapping[str, str], minor_version: int, *, prefer_binary: bool = False
) -> tuple[dict[str, str], list[str]]:
    """Return the corrected entries, and the names of the unclear ones, which are left out.

    Hugepages are removed if the version cannot reserve them, and so is an empty entry other than
    memory. With `prefer_binary`, a typo such as ``100MB`` becomes ``100Mi`` instead of ``100M``.
    """
    repaired: dict[str, str] = {}
    unclear = []
    for name, text in amounts.items():
        if is_hugepages(name) and not kubelet_has(minor_version, Feature.RESERVED_HUGEPAGES):
            continue
        resource = intended_name(name, RESERVABLE) or name
        amount = _intended_amount(resource, text, prefer_binary=prefer_binary)
        # A misspelled name must not overwrite another entry's different amount for the resource.
        existing_amount = amounts.get(resource, repaired.get(resource, text))
        is_conflict = existing_amount != text
        if amount and not is_conflict and not reservation_error(resource, amount, minor_version):
            repaired[resource] = amount
        elif text or resource == "memory":
            unclear.append(name)
    return repaired, unclear


def _intended_amount(resource: str, text: str, *, prefer_binary: bool) -> str | None:
    """Return a quantity as it was probably meant, or None if that is unknown."""
    if _is_non_negative_quantity(text):
        return text
    if resource != "cpu":
        return nearest_quantity(text, prefer_binary=prefer_binary)
    # For CPU, "m" means millicores. It is not a misspelled "M", as it would be for memory.
    # So only spaces and a minus sign are removed: "-500 m" becomes "500m".
    match = re.fullmatch(r"-?([0-9.]+m?)", text.replace(" ", ""))
    return match[1] if match else None


def _is_non_negative_quantity(text: str) -> bool:
    try:
        return parse_exact_quantity(text).nanos >= 0
    except InputError:
        return False


def needs_binary_units(config: KubeletConfig) -> bool:
    """Return whether ``reservedMemory`` is written in binary units, such as Mi.

    The reservations must match its total, so a typo such as ``100MB`` then means ``100Mi``.
    Reading it as ``100M`` would change ``reservedMemory``, which requires a drain.
    """
    sizes = [item.limits["memory"] for item in config.reserved_memory if "memory" in item.limits]
    return {size.format for size in sizes} == {QuantityFormat.BINARY}
