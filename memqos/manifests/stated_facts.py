"""Parse the facts about a node that a user states in an option or a setting.

Each function raises `InputError` for an invalid value.
"""

from __future__ import annotations

from memqos.base.quantity import is_hugepages, parse_exact_quantity
from memqos.errors import InputError
from memqos.manifests.node import NodeFacts


_MIN_CAPACITY_BYTES = 1 << 20


def parse_capacity(value: str) -> NodeFacts:
    """Parse ``64Gi``, or ``memory=64Gi,swap=8Gi,hugepages-2Mi=1Gi``."""
    sizes: dict[str, int] = {}
    for item in value.split(","):
        resource, size = _parse_resource(item if "=" in item else f"memory={item}")
        if resource in sizes:
            raise InputError(f"{resource} is specified more than once")
        sizes[resource] = size
    return NodeFacts(
        capacity_bytes=sizes.pop("memory", None),
        swap_bytes=sizes.pop("swap", None),
        hugepage_bytes=sum(sizes.values()) if sizes else None,
        hugepages_by_size=tuple(sizes.items()) or None,
    )


def _parse_resource(item: str) -> tuple[str, int]:
    """Parse ``RESOURCE=QUANTITY`` into the resource name and a size in bytes."""
    resource, _, quantity = item.partition("=")
    if not _is_resource(resource):
        raise InputError(f"unknown resource {resource!r}; use memory, swap or hugepages-SIZE")
    size = parse_exact_quantity(quantity).value
    if size < 0:
        raise InputError(f"{item} is negative")
    if resource == "memory" and size < _MIN_CAPACITY_BYTES:
        raise InputError(f"{item} is only {size} bytes; add a unit, as in memory=16Gi")
    return resource, size


def _is_resource(name: str) -> bool:
    if is_hugepages(name):
        return parse_exact_quantity(name.removeprefix("hugepages-")).value > 0
    return name in ("memory", "swap")


def check_kernel(value: str) -> str:
    """Return a kernel release, such as ``6.1.0``, if it is valid."""
    if NodeFacts(kernel=value).kernel_version is None:
        raise InputError(f"{value!r} is not a kernel release such as 6.1.0")
    return value


def parse_page_size(value: str) -> int:
    """Parse a page size, such as ``4096`` or ``64Ki``, into bytes."""
    size = parse_exact_quantity(value).value
    if not 512 <= size <= 1 << 30 or size & (size - 1):
        raise InputError(f"{value} is not a page size; use a power of two from 512 to 1Gi")
    return size
