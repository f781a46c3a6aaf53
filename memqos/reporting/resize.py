"""What a fix changes in a pod's memory or in a systemd unit, and what follows from that.

A change of a request or limit can kill a pod or leave it Pending. A fix therefore *declares* each
such change, and this module derives the cautions and the lines to paste. No fix or rule words one
of these cautions itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from attrs import frozen

from memqos.base.quantity import MIB, bytes_quantity
from memqos.reporting import cautions


class Move(StrEnum):
    """What a fix does to a request or limit.

    Attributes:
        KEEP: It stays as it is.
        ADD: It gets a size, and may have had none.
        RAISE: It gets a larger size.
        LOWER: It gets a smaller size.
        CORRECT: It gets the size that was meant, because its unit is wrong. This needs no caution,
            because the container may not start at all with the present size.
    """

    KEEP = "keep"
    ADD = "add"
    RAISE = "raise"
    LOWER = "lower"
    CORRECT = "correct"


class ContainerRef(NamedTuple):
    """A container, and the list of the pod spec that it is in, such as ``initContainers``."""

    list_name: str
    name: str

    def __str__(self) -> str:
        """Return the start of a key in `Edit.fields`, such as ``containers[app]``."""
        return f"{self.list_name}[{self.name}]"


class MemoryField(NamedTuple):
    """The memory in ``requests`` or ``limits`` of a container, or of the pod if that is None."""

    container: ContainerRef | None
    side: str

    @property
    def path(self) -> str:
        """The key in `Edit.fields`, such as ``containers[app].resources.limits.memory``."""
        prefix = f"{self.container}." if self.container else ""
        return f"{prefix}resources.{self.side}.memory"


@frozen(kw_only=True)
class ResizeChange:
    """A change of the memory request and limit of a container or pod.

    Attributes:
        request: What happens to the request.
        limit: What happens to the limit.
        container: The container that gets the new sizes, or None for the pod level.
        new_request: The request to paste, if it is known. It is a quantity, or a number of bytes,
            which is rounded down to whole MiB.
        new_limit: The limit to paste, in the same form.
        request_may_be_copy: Whether the manifest may omit the request, so that it is a copy of
            the limit.
        reclaims_cache: Whether the limit is meant to be below the current usage.
    """

    request: Move
    limit: Move
    container: ContainerRef | None = None
    new_request: int | str | None = None
    new_limit: int | str | None = None
    request_may_be_copy: bool = True
    reclaims_cache: bool = False

    @property
    def raises_request(self) -> bool:
        """Whether the pod will need more room on its node."""
        return self.request in (Move.ADD, Move.RAISE)

    @property
    def pins_request(self) -> bool:
        """Whether the request is written down at its current size."""
        return self.request is Move.KEEP and self.new_request is not None

    def cautions(self) -> Iterator[str]:
        """Yield what the change can cause."""
        if self.limit in (Move.ADD, Move.LOWER) and not self.reclaims_cache:
            yield cautions.LIMIT_KILLS
        if self.raises_request:
            yield cautions.FEWER_PODS_FIT
        elif self.request is Move.KEEP and self.request_may_be_copy and not self.pins_request:
            if self.limit is Move.ADD:
                yield cautions.LIMIT_BECOMES_REQUEST
            elif self.limit is Move.RAISE:
                yield cautions.REQUEST_FOLLOWS_LIMIT


@frozen
class StatefulSetRollout:
    """A new pod template for a StatefulSet whose `pod`, as ``namespace/name``, may be unready."""

    pod: str

    def cautions(self) -> Iterator[str]:
        """Yield what the change can cause."""
        yield cautions.UNREADY_POD_STAYS.format(pod=self.pod)


@frozen
class UnitChange:
    """A change of a systemd unit's memory `settings`, such as ``MemoryMin``."""

    settings: tuple[str, ...]
    is_removal: bool = False

    def cautions(self) -> Iterator[str]:
        """Yield what the change can cause."""
        if "MemoryMax" in self.settings and not self.is_removal:
            yield cautions.MEMORY_MAX_KILLS
        value = "infinity" if self.is_removal else "SIZE"
        assignment = " ".join(f"{setting}={value}" for setting in self.settings)
        yield cautions.CommonCaution(cautions.AVOID_RELOAD.format(assignment=assignment))


type Change = ResizeChange | StatefulSetRollout | UnitChange

RAISE_REQUEST: Final = ResizeChange(request=Move.RAISE, limit=Move.KEEP)
LOWER_REQUEST: Final = ResizeChange(request=Move.LOWER, limit=Move.KEEP)
ADD_LIMIT: Final = ResizeChange(request=Move.KEEP, limit=Move.ADD)
ADD_REQUEST_AND_LIMIT: Final = ResizeChange(request=Move.ADD, limit=Move.ADD)
RAISE_LIMIT: Final = ResizeChange(request=Move.KEEP, limit=Move.RAISE)
RAISE_REQUEST_AND_LIMIT: Final = ResizeChange(request=Move.RAISE, limit=Move.RAISE)
#: For a request that differs from the limit, and so is no copy of it. That holds for every
#: throttled container, because kubelet sets no memory.high if the two are equal.
RAISE_LIMIT_ALONE: Final = ResizeChange(
    request=Move.KEEP, limit=Move.RAISE, request_may_be_copy=False
)
CORRECT_SIZES: Final = ResizeChange(request=Move.CORRECT, limit=Move.CORRECT)
SET_MEMORY_MIN: Final = UnitChange(("MemoryMin",))
SET_MEMORY_LOW: Final = UnitChange(("MemoryLow",))
SET_MEMORY_MIN_AND_LOW: Final = UnitChange(("MemoryMin", "MemoryLow"))
SET_MEMORY_HIGH: Final = UnitChange(("MemoryHigh",))
SET_MEMORY_MAX: Final = UnitChange(("MemoryMax",))
REMOVE_MEMORY_MAX: Final = UnitChange(("MemoryMax",), is_removal=True)


def all_cautions(changes: Iterable[Change], others: Iterable[str] = ()) -> tuple[str, ...]:
    """Return `others` and then the cautions of `changes`, each once."""
    texts = [*others, *(caution for change in changes for caution in change.cautions())]
    if cautions.FEWER_PODS_FIT in texts:  # It already says that the pod can stay Pending.
        texts = [
            cautions.REQUEST_MAY_RISE if text == cautions.REQUEST_FOLLOWS_LIMIT else text
            for text in texts
        ]
    return tuple(dict.fromkeys(texts))


def new_sizes(changes: Sequence[Change]) -> dict[MemoryField, str]:
    """Return the quantities to paste. Those that change come before the pinned requests."""
    changed: dict[MemoryField, str] = {}
    pinned: dict[MemoryField, str] = {}
    for change in changes:
        if not isinstance(change, ResizeChange):
            continue
        if change.new_limit is not None:
            changed[MemoryField(change.container, "limits")] = _quantity(change.new_limit)
        if change.new_request is not None:
            sizes = pinned if change.pins_request else changed
            sizes[MemoryField(change.container, "requests")] = _quantity(change.new_request)
    return {**changed, **pinned}


def _quantity(size: int | str) -> str:
    return size if isinstance(size, str) else str(bytes_quantity(size // MIB * MIB or size))
