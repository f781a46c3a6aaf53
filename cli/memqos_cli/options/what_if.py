"""Options that try a Memory QoS setting without a configuration file."""

from __future__ import annotations

from typing import Any

import click

from memqos.base.qos import ReservationPolicy
from memqos.errors import InputError
from memqos.memory_qos.plan.node.what_if import WhatIf
from memqos_cli.options.common import option_group


def _what_if(factor: float | None, policy: str | None) -> WhatIf | None:
    if factor is None and policy is None:
        return None
    return WhatIf(factor, None if policy is None else ReservationPolicy(policy))


def _check_factor(_ctx: Any, _param: Any, factor: float | None) -> float | None:
    try:
        _what_if(factor, None)
    except InputError as error:
        raise click.BadParameter(str(error)) from None
    return factor


#: Passes a `WhatIf` or None to the command as ``what_if``.
what_if_options = option_group(
    "what_if",
    _what_if,
    {
        "factor": click.option(
            "--memory-throttling-factor",
            "factor",
            type=float,
            callback=_check_factor,
            metavar="FACTOR",
            help="Plan with this memoryThrottlingFactor, and turn on the feature gate that it "
            "needs. This overrides the kubelet configuration, or the proposed one if you preview "
            "a change.",
        ),
        "policy": click.option(
            "--memory-reservation-policy",
            "policy",
            type=click.Choice([str(policy) for policy in ReservationPolicy]),
            help="Plan with this memoryReservationPolicy, and turn on the feature gates that it "
            "needs. This overrides the configuration in the same way.",
        ),
    },
)
