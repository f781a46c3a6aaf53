"""The ``memqos download-charts`` command."""

from __future__ import annotations

from functools import partial

import click

from memqos.adapters.process import exit_on_signals
from memqos.adapters.repository.chart_store import open_chart_store
from memqos.adapters.repository.needed_charts import download_charts
from memqos.adapters.repository.online_helm import Trust
from memqos.base.wording import counted
from memqos.errors import redact_url
from memqos.repository.downloads.results import ChartDownloads
from memqos.repository.downloads.versions import is_pinned
from memqos_cli.options.common import KubeletVersion, verbosity_options
from memqos_cli.options.manifests import ManifestOptions, ProgressBar, download_options
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.report import finish
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


@click.command(cls=ReportCommand, kind="ChartDownloads")
@download_options
@click.option(
    "--allow-host",
    "allowed_hosts",
    multiple=True,
    metavar="HOST",
    help="Allow this host to have a private or loopback address, and to use plain HTTP. Supports "
    "* and ? wildcards. Repeatable.",
)
@click.option(
    "--use-logins",
    is_flag=True,
    help="Give Helm your environment, and your logins to registries and chart repositories. Use "
    "it only for files that you trust, because they choose what Helm downloads.",
)
@click.option(
    "--kubelet-version",
    type=KubeletVersion(),
    help="The version of Kubernetes to render the charts that generate releases for.",
)
@answer_options()
@verbosity_options
def command(
    manifests: ManifestOptions,
    allowed_hosts: tuple[str, ...],
    use_logins: bool,
    kubelet_version: int | None,
    output: Output,
) -> None:
    """Download the Helm charts that plan-cgroups and list-killable need.

    These are the remote charts of Flux HelmReleases and Argo CD Applications, and the dependencies
    of the charts in the repository. PATH is a file or a directory, by default the current one.

    A pinned version is downloaded only once, and a range is resolved again each time. If a
    download fails, the others go on, and the command exits with code 3. With -v, it shows Helm's
    errors, which can quote a server's response.

    \b
    Examples:
      memqos download-charts . --chart-dir ~/.cache/memqos-charts
      memqos plan-cgroups . --chart-dir ~/.cache/memqos-charts
    """
    paths = manifests.names or (".",)
    if "-" in paths:
        raise click.UsageError("releases cannot come from standard input; pass their directory")
    store = open_chart_store(str(manifests.chart_dir), paths)
    trust = Trust(hosts=allowed_hosts, uses_logins=use_logins)
    kube_version = None if kubelet_version is None else f"1.{kubelet_version}.0"
    with exit_on_signals():
        found = manifests.search(paths, output)
        result = download_charts(found, store, trust, ProgressBar(), kube_version)
    finish(result, output, partial(_screen, result))


def _screen(result: ChartDownloads) -> Screen:
    total = counted(len(result.downloads), "chart")
    present = [item for item in result.downloads if not item.error]
    cached = sum(item.was_cached for item in present)
    if missing := len(result.downloads) - len(present):
        headline = f"memqos could not download {missing:,} of {total}."
    elif result.unrendered:
        headline = "memqos cannot tell whether the repository needs more charts."
    elif not present:
        headline = "memqos found no remote charts to download."
    elif cached:
        headline = f"The directory has the {total} needed, {cached:,} from earlier runs."
    else:
        headline = f"memqos downloaded {total}."

    listed = [item for item in present if result.verbose or not is_pinned(item.chart)]
    rows = [
        (item.chart.name, item.chart.version, item.version or "-", redact_url(item.chart.url))
        for item in listed
    ]
    can_quote_helm = any(item.error and item.error.tool_message for item in result.downloads)
    hint = "Pass -v for Helm's own errors." if can_quote_helm and not result.verbose else ""
    return Screen(
        headline=headline,
        body=table(("CHART", "REQUESTED", "VERSION", "FROM"), rows) if rows else "",
        background=paragraph(hint) if hint else "",
        has_summary=False,
    )
