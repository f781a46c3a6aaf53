"""Parse the samples of cgroup files that a recording contains."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain
from typing import Any

from attrs import frozen

from memqos.cgroup.paths import MOUNT
from memqos.cgroup.tree import TreeFiles
from memqos.errors import InputError
from memqos.formats import fields


# Larger than any real clock value.
_MAX_SECONDS = 1e12
# The year 5138, which date functions can still format.
_MAX_TIME = 1e11


@frozen
class Sample:
    """One line of a recording.

    Attributes:
        seconds: The monotonic time of the sample.
        tree: The cgroup files.
        proc: The contents of files in /proc and /sys, by path.
        acted: The monotonic time at which this cycle's action ended, if there was one.
        restarts: Whether this is the first sample of a watcher run or of a recording file. The
            ``d_*`` rates are reset to 0 at such a sample.
        last_trigger: The monotonic time of the previous trigger. Used only with `restarts`.
        time: Seconds since the epoch, if recorded.
    """

    seconds: float
    tree: TreeFiles
    proc: Mapping[str, str]
    acted: float | None = None
    restarts: bool = False
    last_trigger: float | None = None
    time: float | None = None


def parse_sample(document: object) -> Sample:
    """Convert one decoded JSON line of a recording to a `Sample`.

    Raises:
        InputError: A field is missing, has the wrong type or is out of range.
    """
    body = fields.mapping(document, "$")
    seconds = _parse_seconds(body, "t")
    if body.get("tree") is None:
        raise InputError(
            "the field is missing; expected a map of cgroup paths to files", path="$.tree"
        )
    acted, last_trigger = (
        None if body.get(name) is None else _parse_seconds(body, name)
        for name in ("acted", "last_trigger")
    )
    proc = fields.string_map(body.get("proc"), "$.proc")
    return Sample(
        seconds=seconds,
        tree=_parse_tree(body["tree"]),
        proc=proc,
        acted=acted,
        # The recorder writes this key, even as null, only at a start or after a gap.
        restarts="last_trigger" in body,
        last_trigger=last_trigger,
        time=_parse_time(body),
    )


def _parse_tree(value: object) -> TreeFiles:
    """Validate a sample's cgroup files, and make their paths relative to the mount."""
    tree: Mapping[str, Any] = fields.mapping(value, "$.tree")
    # Check the types in bulk, and use the slow validation only to locate an error.
    if not (
        set(map(type, tree.values())) <= {dict}
        and set(map(type, chain.from_iterable(map(dict.values, tree.values())))) <= {str}
    ):
        tree = {
            path: fields.string_map(files, fields.member("$.tree", path))
            for path, files in tree.items()
        }
    # Recordings made by other tools may use absolute paths.
    return {path.rpartition(MOUNT)[2].strip("/"): files for path, files in tree.items()}


def _parse_seconds(body: Mapping[str, object], name: str) -> float:
    path = f"$.{name}"
    seconds = fields.number(body.get(name), path)
    if abs(seconds) > _MAX_SECONDS:
        raise InputError(f"{seconds:g} seconds is outside the range ±{_MAX_SECONDS:g}", path=path)
    return seconds


def _parse_time(body: Mapping[str, object]) -> float | None:
    if body.get("time") is None:
        return None
    time = fields.number(body["time"], "$.time")
    if not 0 <= time <= _MAX_TIME:
        raise InputError(f"{time:g} is not a valid Unix time in seconds", path="$.time")
    return time
