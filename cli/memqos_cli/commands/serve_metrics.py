"""The ``memqos serve-metrics`` command."""

from __future__ import annotations

import gc
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Final

import click

from memqos.adapters.metrics_server import MetricsServer
from memqos.adapters.process import SignalClock
from memqos_cli.collectors import MetricsCache, NodeCollectors
from memqos_cli.options.common import duration_option, verbosity_options
from memqos_cli.options.file_checks import require_rereadable
from memqos_cli.options.kubelet import CheckpointOptions, checkpoint_options
from memqos_cli.options.listen import listen_option
from memqos_cli.options.wrong_files import FileCommand
from memqos_cli.output.progress import disable_progress
from memqos_cli.output.terminal import note


_MAX_COLLECTION_NS: Final = 120 * 10**9


@click.command(cls=FileCommand, reads_settings=False)
@listen_option(default=":9811", show_default=True)
@duration_option(
    "--interval",
    "interval_ns",
    default="1m",
    above_zero=True,
    help_text="How often to collect the metrics.",
)
@click.option(
    "--node",
    "node_name",
    metavar="NAME",
    help="Read the kubelet version from the Node object with this name. memqos uses the "
    "service account of its own pod.",
)
@checkpoint_options
@verbosity_options
def command(
    listen: tuple[str, int], interval_ns: int, node_name: str | None, node: CheckpointOptions
) -> None:
    """Serve the metrics of validate-checkpoint and audit-cgroups on /metrics.

    This command collects the metrics at each --interval, and when it receives SIGHUP. It writes
    no files. If a collection fails, its metrics are omitted and memqos_collection_success is 0.

    \b
    Examples:
      memqos serve-metrics
      memqos serve-metrics --root /host --listen 0.0.0.0:9811
    """
    disable_progress()
    require_rereadable(*node.files)
    node.host.check()
    collect = NodeCollectors(node)
    collectors: dict[str, Callable[[], str]] = {}
    if node_name and node.kubelet_version is None:
        collectors["version"] = partial(collect.version, node_name)
    collectors |= {"checkpoint": collect.checkpoint, "audit": collect.audit}
    with SignalClock() as clock:
        cache = MetricsCache(collectors, clock.now_ns, interval_ns + _MAX_COLLECTION_NS)
        cache.collect()
        with closing(MetricsServer(*listen, cache.render)) as server:
            note(f"serving metrics on {server.endpoint}")
            while True:
                gc.collect()  # The CLI defers this to start faster, so megabytes would pile up.
                clock.wait(clock.now_ns() + interval_ns)
                cache.collect()
