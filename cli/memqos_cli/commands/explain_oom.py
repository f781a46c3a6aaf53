"""The ``memqos explain-oom`` command."""

from __future__ import annotations

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import read_log
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kernel_log import KMSG, read_kernel_log
from memqos.errors import FileKind, InputError
from memqos.formats.long_logs import ShortLog, shorten_log
from memqos.placement.site import site_of
from memqos.reporting.report import Report
from memqos.reporting.rules.postmortem import CAUSES
from memqos.triage.postmortem.causes.incident import UNKNOWN_NODE, KnownNode
from memqos.triage.postmortem.parsing.long_pod_lists import without_quiet_pods
from memqos.triage.postmortem.parsing.wanted_lines import lines_about_kills
from memqos.triage.postmortem.report import FAILED_START, explain_text
from memqos_cli.options.common import explaining_argument, filenames_option, verbosity_options
from memqos_cli.options.file_checks import refuse_unread_input, require_one_stdin
from memqos_cli.options.pod_names import load_pods
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.options.wrong_files import run_hint
from memqos_cli.output.model import Output
from memqos_cli.output.oom.postmortem import analysis_screen
from memqos_cli.output.report import finish
from memqos_cli.output.terminal import note


@click.command(cls=ReportCommand, kind="OOMKills")
@click.argument("log", type=click.Path(readable=False, allow_dash=True), required=False)
@filenames_option(
    metavar="FILE|DIR|-",
    help="Pods or Events, such as the output of 'kubectl get pods,events -A -o json'. memqos uses "
    "them to name pods, to find the kills and evictions that they record, and to explain why "
    "Talos chose a victim. Repeatable.",
)
@report_options([CAUSES], "wide")
@verbosity_options
def command(log: str | None, filenames: tuple[str, ...], output: Output) -> None:
    """Find the cause of the OOM kills in LOG.

    LOG is the unfiltered kernel log of one or more nodes. It can also be a log of kubelet, Talos,
    earlyoom, nohang, systemd-oomd or memqos. Pod and Event objects in JSON or YAML are accepted
    too. Kills are grouped by workload and cause. To see each kill, pass -o wide.

    The exit code is 1 if LOG has an OOM event or an eviction, and 0 if it shows that there was
    none. It is 3 if memqos cannot tell, as for a container that exited with code 137.

    Without LOG, memqos reads the kernel log of this machine, which usually needs root.

    \b
    Examples:
      sudo memqos explain-oom
      dmesg | memqos explain-oom -
      journalctl -k -o json | memqos explain-oom -
      memqos explain-oom dmesg.txt -f pods.json
    """
    require_one_stdin(log, *filenames)
    content: str | ShortLog
    if log is None:
        refuse_unread_input(*filenames)
        note("reading the kernel log of this machine; to read standard input, pass -")
        log, content = f"/{KMSG}", read_kernel_log(Host())
        subject = "this machine's kernel log"
        node = KnownNode(site=site_of(None, read_distribution(Host())))
    else:
        node = UNKNOWN_NODE  # The log can be that of another machine.
        content = _read_argument(log)
        subject = "standard input" if log == "-" else log
    pods, pod_objects = load_pods(filenames, keep_objects=True, or_events=True)
    try:
        analysis = explain_text(content, pods, source=log, pod_objects=pod_objects, node=node)
    except InputError as error:
        raise error.locate(source=log) from None
    analysis = evolve(analysis, report=_with_startup_hint(analysis.report, log))
    finish(analysis, output, lambda: analysis_screen(analysis, log, output, subject=subject))


def _read_argument(log: str) -> ShortLog:
    try:
        with explaining_argument():
            return shorten_log(without_quiet_pods(read_log(log)), lines_about_kills)
    except InputError as error:
        raise error.locate(source=log) from None


def _with_startup_hint(report: Report, log: str) -> Report:
    """If the log shows that kubelet failed to start, name the command that explains why."""
    if FAILED_START not in report.notes:
        return report
    message = f"{FAILED_START.message}; {run_hint(FileKind.STARTUP_LOG, log)}"
    others = [item for item in report.notes if item != FAILED_START]
    return evolve(report, notes=[*others, evolve(FAILED_START, message=message)])
