"""Validate the core's arguments, and convert numbers such as NumPy's to Python's own types.

Each function raises TypeError or InputError.
"""

from __future__ import annotations

from enum import StrEnum

from memqos.base.arguments import plain_scalar, require_type, require_unsigned
from memqos.base.qos import ALPHA_FACTOR, GATED_POLICIES, ReservationPolicy
from memqos.base.quantity import MAX_INT64
from memqos.base.versions import (
    DEFAULT_KUBELET,
    Feature,
    first_kubelet,
    kubelet_has,
    parse_version_argument,
)
from memqos.errors import InputError


def validate_unsigned(value: object, name: str) -> int:
    """Return the argument called `name`, which must be an unsigned 64-bit integer."""
    number: int = plain_scalar(value)
    require_unsigned(number, name)
    return number


def validate_version(version: str | int | None) -> int:
    """Return the minor version, which must support Memory QoS."""
    if version is None:
        return DEFAULT_KUBELET
    minor_version = parse_version_argument(version)
    if not kubelet_has(minor_version, Feature.MEMORY_QOS):
        raise InputError(f"kubelet_version must be 1.{first_kubelet(Feature.MEMORY_QOS)} or later")
    return minor_version


def validate_choice[Choice: StrEnum](choices: type[Choice], value: str, name: str) -> Choice:
    """Return the member of `choices` that the argument called `name` selects."""
    require_type(value, str, name)
    try:
        return choices(value)
    except ValueError:
        raise InputError(f"{name} must be one of {', '.join(choices)}, not {value!r}") from None


def validate_policy(name: str | None, minor_version: int) -> ReservationPolicy:
    """Return the reservation policy, which this kubelet version must support."""
    policy = (
        ReservationPolicy.NONE
        if name is None
        else validate_choice(ReservationPolicy, name, "reservation_policy")
    )
    if policy in GATED_POLICIES and not kubelet_has(minor_version, Feature.HARD_AND_SOFT):
        first = first_kubelet(Feature.HARD_AND_SOFT)
        raise InputError(
            f"reservation_policy {policy} requires kubelet_version 1.{first} or later"
        )
    return policy


def validate_factor(factor: object, minor_version: int) -> float | None:
    """Return the throttling factor, or this kubelet version's default."""
    if factor is None:
        return None if kubelet_has(minor_version, Feature.MEMORY_QOS_BETA) else ALPHA_FACTOR
    factor = plain_scalar(factor)
    if isinstance(factor, bool) or not isinstance(factor, (int, float)):
        raise TypeError(f"throttling_factor must be a number, not {type(factor).__name__}")
    if not 0 < factor <= 1:
        raise InputError(f"throttling_factor must be above 0 and at most 1, not {factor}")
    return factor


def validate_size(value: object, name: str) -> int:
    """Return the argument called `name`, which must be a number of bytes that kubelet can hold."""
    size: int = plain_scalar(value)
    require_type(size, int, name)
    if not 0 <= size <= MAX_INT64:
        raise InputError(f"{name} must be between 0 and 2^63-1")
    return size


def validate_optional_size(value: object, name: str) -> int | None:
    """Like `validate_size`, but also accept None."""
    return None if value is None else validate_size(value, name)
