"""Options for reading node results from Prometheus instead of files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import click
from click.core import ParameterSource

from memqos.memory_manager.fleet.results import NodeFailure, NodeResult
from memqos_cli.options.common import combine, require_rereadable
from memqos_cli.output.progress import start_stage


_DURATION = re.compile(r"(\d+(ms|[smhdwy]))+")
_LABEL = re.compile(r"[a-zA-Z_]\w*", re.ASCII)


def _check_duration(_ctx: Any, _param: Any, value: str) -> str:
    if not _DURATION.fullmatch(value):
        raise click.BadParameter(f"{value!r} is not a Prometheus duration, such as 7d or 12h")
    return value


def _check_labels(_ctx: Any, _param: Any, value: tuple[str, ...]) -> tuple[str, ...]:
    for label in value:
        if not _LABEL.fullmatch(label):
            raise click.BadParameter(f"{label!r} is not a label name")
    return value


#: Pass the values of these options to `read_prometheus`.
prometheus_options = combine(
    click.option(
        "--prometheus",
        metavar="URL",
        help='Query this Prometheus for the "validate-checkpoint --textfile" metrics, '
        "instead of SNAPSHOTs.",
    ),
    click.option(
        "--selector",
        default="",
        metavar="MATCHERS",
        help="""Select nodes by label, such as 'cluster="eu",pool=~"db.*"'.""",
    ),
    click.option(
        "--node-label",
        multiple=True,
        default=("instance",),
        show_default=True,
        callback=_check_labels,
        metavar="LABEL",
        help="Label that identifies a node. Repeat to combine labels.",
    ),
    click.option(
        "--range",
        "lookback",
        default="7d",
        show_default=True,
        callback=_check_duration,
        metavar="DURATION",
        help="How far back to look for nodes that have stopped reporting.",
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
        help="File that contains the bearer token for Prometheus.",
    ),
)


def require_prometheus() -> None:
    """Raise UsageError if an option that requires --prometheus is on the command line."""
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
    """Read each node's latest Memory Manager metrics."""
    if drift_tolerance not in (None, "auto", "off"):
        raise click.UsageError("with --prometheus, --drift-tolerance must be auto or off")
    from memqos.adapters.fleet.prometheus import Prometheus  # loads OpenSSL  # noqa: PLC0415

    require_rereadable(bearer_token_file)
    start_stage("Querying Prometheus", waits=True)
    timestamp = None if at is None else at.timestamp()
    server = Prometheus(url=prometheus, token_file=bearer_token_file, time=timestamp)
    return server.read_nodes(
        matchers=selector.strip().strip("{},"),
        node_labels=node_label,
        lookback=lookback,
        drift_tolerance=drift_tolerance,
    )
