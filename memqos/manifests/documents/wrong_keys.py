"""Recognize the misspelled and misplaced keys that keep a size from reaching its container.

Helm values, patches and custom resources have no schema that memqos knows, so a mistake there
shows only in its shape. A *side* is ``requests`` or ``limits``, and a *block* is a mapping with
such sides, like a container's ``resources``. A chart can define any key, so a key that looks wrong
is only a suspicion, unless it is in a built-in workload.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from memqos.base.wording import join_words, nearest
from memqos.formats import fields


SIDES = ("requests", "limits")
#: An intended quantity, even an invalid one, such as ``512m`` or ``1GB``. Anything else is a
#: pattern or a variable, such as ``?*`` or ``${MEMORY}``.
_AMOUNT = re.compile(r" *[+.]?[0-9][\w.,+ ]{0,63}(?:(?<=[eE])-[0-9]+)?")
#: The path of a container in a pod spec, such as ``$.spec.template.spec.containers[0]``.
_CONTAINER = re.compile(r"\.spec\.(?:initC|c)ontainers\[\d+\]$")
#: A path through a field of a pod that has no place for a size. Elsewhere, a chart can use most of
#: these names for a container of its own, as in ``sidecars.livenessProbe.resources``.
_FIELD_WITHOUT_SIZES = re.compile(
    r"""
    \.(\w*[sS]ecurityContext)\b                  # worker.podSecurityContext.resources
    | \.(pod(?:Annotations|Labels|Metadata))\b   # worker.podLabels.resources
    | \.metadata\.(annotations|labels)\b         # spec.template.metadata.labels.resources
    | \.(                                        # spec.storage.affinity.resources
        affinity|nodeSelector|tolerations|topologySpreadConstraints|updateStrategy
    )\b
    | ontainers\[\d+\]\.(                        # containers[0].ports[0].resources
        args|command|env|envFrom|lifecycle|ports|\w+Probe|resizePolicy|volumeDevices|volumeMounts
    )\b
    | (?:^\$|[tT]emplate)\.spec\.(               # spec.template.spec.volumes[0].resources
        dnsConfig|hostAliases|imagePullSecrets|volumes
    )\b
    """,
    re.VERBOSE,
)


class Mistake(Enum):
    """What is wrong with a key."""

    MISSPELLED = auto()  # "limit" or "resouces"
    MISSPELLED_MEMORY = auto()  # "memroy" under a side
    BESIDE_RESOURCES = auto()  # A side lacks the indentation to be under "resources".
    BESIDE_SIDE = auto()  # "memory" lacks the indentation to be under a side.
    UNDER_SIDE = auto()  # One side is indented under the other.
    UNDER_OTHER_FIELD = auto()  # The block is under a field such as "securityContext".


class WrongKey(NamedTuple):
    """A key of a block, or the block's own key, that is probably a mistake."""

    mistake: Mistake
    name: str  # the key as it is written, or "requests and limits"
    path: str  # what follows the block's path, such as ".limits.memroy"; "" for the block's own
    related: str  # the key that was meant, or the field that a misplaced key is under or beside
    line: int | None = None


def wrong_keys(body: Mapping[str, object], path: str) -> list[WrongKey]:
    """Return the suspicious keys of the mapping at a JSON path, if it states a size of memory."""
    keys = [*_memory_beside_side(body, path), *_wrong_keys_under_sides(body)]
    if keys or states_memory(body):
        keys += _misspelled_sides(body)
        keys += _sides_beside_resources(body, path)
        keys += _wrong_block_key(body, path)
    return keys


def states_memory(body: Mapping[str, object]) -> bool:
    """Return whether a mapping has an amount of memory under a side, even a misspelled side."""
    return any(
        amount_text(value["memory"]) and intended_side(key)
        for key, value in body.items()
        if isinstance(value, dict) and "memory" in value
    )


def amount_text(value: object) -> str | None:
    """Return a value as text if it is meant as a quantity."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        value = fields.number_text(value)
    return value if isinstance(value, str) and _AMOUNT.fullmatch(value) else None


def intended_side(key: object) -> str | None:
    """Return ``requests`` or ``limits`` if a key is that word, or a misspelling of it.

    >>> intended_side("limit"), intended_side("Requests"), intended_side("requested")
    ('limits', 'requests', None)
    """
    return _intended(key, SIDES)


@lru_cache(maxsize=256)
def _intended(key: object, words: tuple[str, ...]) -> str | None:
    written = str(key).lower()
    if written in words:
        return written
    # A longer word, such as jvmRequests, is a name of its own. The cutoff accepts "limtis"
    # (0.833), but not "requested" (0.824).
    return nearest(written, (word for word in words if len(written) <= len(word) + 1), 0.83)


def _misspelled_sides(body: Mapping[str, object]) -> Iterator[WrongKey]:
    for key, value in body.items():
        if key not in SIDES and isinstance(value, dict) and (side := intended_side(key)):
            yield WrongKey(Mistake.MISSPELLED, key, fields.member("", key), side)


def _wrong_keys_under_sides(body: Mapping[str, object]) -> Iterator[WrongKey]:
    for side in SIDES:
        amounts = body.get(side)
        for key, value in amounts.items() if isinstance(amounts, dict) else ():
            path = fields.member(f".{side}", str(key))
            if key in SIDES and amount_text(fields.lookup(value, "memory")):
                yield WrongKey(Mistake.UNDER_SIDE, key, path, side)
            elif key != "memory" and _intended(key, ("memory",)) and amount_text(value):
                yield WrongKey(Mistake.MISSPELLED_MEMORY, key, path, "memory")


def _sides_beside_resources(body: Mapping[str, object], path: str) -> Iterator[WrongKey]:
    """Yield the sides that lack the indentation to be part of the ``resources`` beside them.

    A chart can define ``limits`` as a value of its own, next to an unused ``resources: {}`` or
    to ``resources: {memory: 1Gi}``. So except in a pod's container, ``resources`` must be null,
    or have only the other side.
    """
    resources = body.get("resources", {})
    if _is_volume_claim(resources):
        return
    if resources is None or _CONTAINER.search(path):
        missing = list(SIDES)
    elif isinstance(resources, dict) and resources.keys() & SIDES:
        missing = [side for side in SIDES if side not in resources]
    else:
        return
    misplaced = [side for side in body if side in missing and _has_amount(body[side])]
    if misplaced:  # They are one mistake, which is reported at the first.
        name = join_words(misplaced)
        yield WrongKey(Mistake.BESIDE_RESOURCES, name, f".{misplaced[0]}", "resources")


def _has_amount(side: object) -> bool:
    return any(amount_text(fields.lookup(side, name)) for name in ("memory", "cpu"))


def _memory_beside_side(body: Mapping[str, object], path: str) -> Iterator[WrongKey]:
    """Yield ``memory`` if it lacks the indentation to be part of the side beside it.

    A chart can define ``resources: {memory: 1Gi}`` as a value of its own. So a side must be
    waiting for it: one that has only other amounts, or an empty one in ``resources``.
    """
    if not amount_text(body.get("memory")):
        return
    for side in SIDES:
        if side not in body or fields.lookup(body, side, "memory") is not None:
            continue
        is_empty_in_resources = not body[side] and path.lower().endswith("resources")
        if is_empty_in_resources or fields.lookup(body, side, "cpu") is not None:
            yield WrongKey(Mistake.BESIDE_SIDE, "memory", ".memory", side)
            return


def _wrong_block_key(body: Mapping[str, object], path: str) -> Iterator[WrongKey]:
    key = path.rpartition(".")[2]
    if (match := _FIELD_WITHOUT_SIZES.search(path)) and not _is_volume_claim(body):
        parent = next(filter(None, match.groups()))
        yield WrongKey(Mistake.UNDER_OTHER_FIELD, key, "", parent)
    elif key != "resources" and key.isalpha() and _intended(key, ("resources",)):
        yield WrongKey(Mistake.MISSPELLED, key, "", "resources")


def _is_volume_claim(resources: object) -> bool:
    return fields.lookup(resources, "requests", "storage") is not None
