"""Compare the recorded and current memory of NUMA nodes, within a drift tolerance."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NoReturn

from attrs import field, frozen

from memqos.base.arguments import require_type
from memqos.core._arguments import validate_unsigned
from memqos.errors import InputError


@frozen(kw_only=True)
class DriftResult:
    """The result of `compare_drift`.

    Attributes:
        drift_bytes: Current minus recorded memory, for each NUMA node that is in both inputs.
        exceeded_nodes: The NUMA nodes whose drift exceeds the tolerance.
        added_nodes: The NUMA nodes that were not recorded.
        removed_nodes: The recorded NUMA nodes that no longer exist.
    """

    drift_bytes: Mapping[int, int] = field(hash=False)  # A dict has no hash, but == compares it.
    exceeded_nodes: tuple[int, ...]
    added_nodes: tuple[int, ...]
    removed_nodes: tuple[int, ...]

    def __bool__(self) -> NoReturn:
        """Raise TypeError, because ``if compare_drift(...)`` would be true for any drift."""
        raise TypeError("a DriftResult has no truth value; test 'result.within_tolerance'")

    @property
    def within_tolerance(self) -> bool:
        """Whether the set of NUMA nodes is unchanged and every drift is within the tolerance."""
        return not (self.exceeded_nodes or self.added_nodes or self.removed_nodes)


def compare_drift(
    recorded: Mapping[int, int], current: Mapping[int, int], *, tolerance_bytes: int | None = None
) -> DriftResult:
    """Compare the memory of each NUMA node with its recorded size, as KEP-6232 specifies.

    The tolerance is inclusive. It applies to each NUMA node separately, and to gains as well as
    losses. Released kubelets have no tolerance.

    Args:
        recorded: The total bytes in the checkpoint, by NUMA node ID.
        current: The total bytes now (MemTotal), by NUMA node ID.
        tolerance_bytes: The largest accepted drift. None or 0 requires an exact match.

    Returns:
        The drift of each NUMA node, and the nodes that fail the comparison.

    Raises:
        TypeError: An argument has the wrong type.
        InputError: Both mappings are empty, or a number is not an unsigned 64-bit integer.

    >>> result = compare_drift({0: 8 << 30}, {0: (8 << 30) - 4096}, tolerance_bytes=1 << 20)
    >>> result.within_tolerance, result.drift_bytes
    (True, {0: -4096})
    """
    tolerance = 0 if tolerance_bytes is None else tolerance_bytes
    tolerance = validate_unsigned(tolerance, "tolerance_bytes")
    recorded = _validate_sizes(recorded, "recorded")
    current = _validate_sizes(current, "current")
    if not recorded and not current:
        raise InputError("recorded and current are both empty; pass at least one NUMA node")
    common_nodes = sorted(recorded.keys() & current.keys())
    drifts = {node_id: current[node_id] - recorded[node_id] for node_id in common_nodes}
    return DriftResult(
        drift_bytes=drifts,
        exceeded_nodes=tuple(node for node, drift in drifts.items() if abs(drift) > tolerance),
        added_nodes=tuple(sorted(current.keys() - recorded.keys())),
        removed_nodes=tuple(sorted(recorded.keys() - current.keys())),
    )


def _validate_sizes(sizes: Mapping[int, int], name: str) -> dict[int, int]:
    require_type(sizes, Mapping, name)
    validated = {}
    for key, size in sizes.items():
        node_id = validate_unsigned(key, f"a NUMA node ID in {name}")
        validated[node_id] = validate_unsigned(size, f"{name}[{node_id}]")
    return validated
