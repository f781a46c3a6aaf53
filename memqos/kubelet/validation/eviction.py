"""Validate the eviction settings (ParseThresholdConfig in kubelet)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from memqos.base.duration import parse_duration
from memqos.base.quantity import nearest_quantity
from memqos.base.wording import intended_name, sentence
from memqos.errors import InputError
from memqos.kubelet.config import EVICTION_SIGNALS, KubeletConfig
from memqos.kubelet.reservation_entries import needs_binary_units
from memqos.kubelet.thresholds import eviction_threshold_bytes, parse_percentage
from memqos.kubelet.validation.rejections import REPORTS, describe_entries, reject
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as rules


_AMOUNT_FORM = "memory.available: 500Mi or nodefs.available: 10%"
_PERIOD_FORM = "memory.available: 1m30s"
_ADVISED_GRACE_PERIOD = "1m30s"
_DISABLED = ("0%", "100%")
#: A threshold accepts zero only as a percentage, and a minimum reclaim only as a quantity.
_ZEROS = {"0": "0%", "0%": "0"}


def eviction_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Yield the errors in the eviction settings.

    Each field produces at most one error. One more error is yielded if any soft eviction threshold
    has no grace period.
    """
    periods = config.eviction_soft_grace_period
    errors = [
        *_field_errors(
            "evictionHard",
            config.eviction_hard or {},
            _check_threshold,
            _AMOUNT_FORM,
            prefer_binary=needs_binary_units(config),
        ),
        *_field_errors("evictionSoft", config.eviction_soft, _check_threshold, _AMOUNT_FORM),
        *_field_errors("evictionSoftGracePeriod", periods, _check_period, _PERIOD_FORM),
        *_field_errors(
            "evictionMinimumReclaim", config.eviction_minimum_reclaim, _check_reclaim, _AMOUNT_FORM
        ),
    ]
    yield from errors
    missing = [
        signal
        for signal, threshold in config.eviction_soft.items()
        if threshold not in _DISABLED and signal not in periods
    ]
    if missing and not errors:
        yield reject(
            rules.EVICTION_INVALID,
            f"{REPORTS}grace period must be specified for the soft eviction threshold "
            f"{missing[0]}",
            {
                "evictionSoftGracePeriod": {
                    **periods,
                    **dict.fromkeys(missing, _ADVISED_GRACE_PERIOD),
                }
            },
            unless=(f"evictionSoftGracePeriod.{missing[0]}",),
        )


def _field_errors(
    field: str,
    values: Mapping[str, str],
    check: Callable[[str], None],
    form: str,
    *,
    prefer_binary: bool = False,
) -> Iterator[Finding]:
    """Validate one eviction field, such as ``evictionHard``. `form` shows valid entries."""
    problems, unclear = [], []
    repaired: dict[str, str] = {}
    for name, text in values.items():
        signal = intended_name(name, EVICTION_SIGNALS)
        if signal != name:
            hint = f". Did you mean {signal}?" if signal else ""
            problems.append(f"{REPORTS}unsupported eviction signal {name}{hint}")
        if problem := _problem(check, text):
            problems.append(problem)
        bare = text.lstrip("<= ").replace(" %", "%")
        valid = [
            value
            for value in (
                bare,
                nearest_quantity(bare, prefer_binary=prefer_binary),
                _ZEROS.get(bare),
            )
            if value and not _problem(check, value)
        ]
        if signal and valid and values.get(signal, repaired.get(signal, text)) == text:
            repaired[signal] = valid[0]
        else:
            unclear.append(name)
    if problems:
        message = f"{field} is invalid. {' '.join(map(sentence, problems))}"
        instruction = describe_entries(field, unclear, form)
        yield reject(rules.EVICTION_INVALID, message, {field: repaired}, instruction=instruction)


def _problem(check: Callable[[str], None], text: str) -> str | None:
    try:
        check(text)
    except InputError as error:
        return error.message
    return None


def _check_threshold(text: str) -> None:
    if eviction_threshold_bytes(text, 0) == 0 and not text.endswith("%"):
        raise InputError(f"the eviction threshold {text} must be positive. Use 0% to disable it")


def _check_period(text: str) -> None:
    if parse_duration(text) < 0:
        raise InputError(f"the grace period {text} is negative")


def _check_reclaim(text: str) -> None:
    if not text.endswith("%"):
        eviction_threshold_bytes(text, 0)
    elif parse_percentage(text) <= 0:
        raise InputError(f"the minimum reclaim {text} must be positive")
