"""Options that read nodes from a Prometheus in place of files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import click
from click.core import ParameterSource

from memqos.memory_manager import NodeFailure, NodeResult
from memqos_cli.options.common import combine


_DURATION = re.compile(r"(\d+(ms|[smhdwy]))+")
_LABEL = re.compile(r"[a-zA-Z_]\w*", re.ASCII)


def _range(_ctx: Any, _param: Any, value: str) -> str:
    if not _DURATION.fullmatch(value):
        raise click.BadParameter(f"{value!r} is not a Prometheus duration, such as 7d or 12h")
    return value


def _labels(_ctx: Any, _param: Any, value: tuple[str, ...]) -> tuple[str, ...]:
    for label in value:
        if not _LABEL.fullmatch(label):
            raise click.BadParameter(f"{label!r} is not a label")
    return value


#: A command takes them all as keywords, and `read_prometheus`, too.
prometheus_options = combine(
    click.option(
        "--prometheus",
        metavar="URL",
        help='Read the metrics of "validate-checkpoint --textfile" from this Prometheus, '
        "instead of SNAPSHOTs.",
    ),
    click.option(
        "--selector",
        default="",
        metavar="MATCHERS",
        help="""Only nodes with these labels, such as 'cluster="eu",pool=~"db.*"'.""",
    ),
    click.option(
        "--node-label",
        multiple=True,
        default=("instance",),
        show_default=True,
        callback=_labels,
        metavar="LABEL",
        help="The label that names a node; repeat it if one is not enough.",
    ),
    click.option(
        "--range",
        "lookback",
        default="7d",
        show_default=True,
        callback=_range,
        metavar="DURATION",
        help="Report nodes as silent if they stopped reporting within this time.",
    ),
    click.option(
        "--at",
        type=click.DateTime(["%Y-%m-%dT%H:%M:%S%z"]),
        metavar="TIME",
        help="Report the state at this time, such as 2026-12-17T03:00:00Z.",
    ),
    click.option(
        "--bearer-token-file",
        type=click.Path(readable=False),
        metavar="FILE",
        help="A file with the token for Prometheus.",
    ),
)


def require_prometheus() -> None:
    """Refuse an option that only Prometheus can heed.

    Raises:
        UsageError: one is on the command line.
    """
    context = click.get_current_context()
    for name in ("selector", "node_label", "lookback", "at", "bearer_token_file"):
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            option = next(param.opts[0] for param in context.command.params if param.name == name)
            raise click.UsageError(f"{option} needs --prometheus")


def read_prometheus(
    *,
    prometheus: str,
    selector: str,
    node_label: tuple[str, ...],
    lookback: str,
    at: datetime | None,
    bearer_token_file: str | None,
    drift_tolerance: str | None,
) -> Iterator[NodeResult | NodeFailure]:
    """Read what each node last told about its Memory Manager."""
    if drift_tolerance not in (None, "auto", "off"):
        raise click.UsageError("with --prometheus, --drift-tolerance is auto or off")
    from memqos.adapters.fleet.prometheus import Prometheus  # loads OpenSSL

    moment = None if at is None else at.timestamp()
    server = Prometheus(url=prometheus, token_file=bearer_token_file, time=moment)
    return server.read_nodes(
        matchers=selector.strip().strip("{},"),
        node_labels=node_label,
        lookback=lookback,
        drift_tolerance=drift_tolerance,
    )
