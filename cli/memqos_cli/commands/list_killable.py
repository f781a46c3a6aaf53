"""``memqos list-killable``."""

from __future__ import annotations

from fnmatch import fnmatchcase

import click

from memqos._util import counted
from memqos.adapters.manifests import read_manifests
from memqos.errors import InputError
from memqos.manifests import ManifestReader
from memqos.oom import KillablePod, find_killable
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import (
    debug_option,
    manifests_option,
    output_option,
    require_one_stdin,
)
from memqos_cli.options.oom import Policy, policy_options
from memqos_cli.output import document
from memqos_cli.output.terminal import note, table, write


@click.command()
@manifests_option
@policy_options("config", "talos", "swap")
@click.option(
    "--protect",
    multiple=True,
    metavar="NAMESPACE/NAME",
    help="Exit 1 when a matching pod can be killed, or may be; * and ? match other characters; "
    "repeatable.",
)
@output_option()
@debug_option
def command(
    filenames: tuple[str, ...],
    policy: Policy,
    protect: tuple[str, ...],
    output: str,
) -> None:
    """List which pods the OOM handler can kill, in which order, and what would protect them.

    \b
    Examples:
      memqos list-killable -f deploy/ --protect 'kube-system/*'
      kubectl get pods -A -o json | memqos list-killable -f - --config oom.yaml
    """
    require_one_stdin(*filenames, policy.config)
    for pattern in protect:
        if pattern.count("/") != 1:
            raise click.BadParameter(f"{pattern!r} is not of the form NAMESPACE/NAME")
    checked = policy.require()
    reader = ManifestReader()
    read_manifests(filenames, reader)
    workloads = [workload.pod for workload in reader.workloads()]
    if not workloads:
        raise InputError(next(reader.notes()), source=filenames[0])
    pods = find_killable(checked, workloads)
    nodes = {pod.path: pod.node for pod in workloads if pod.node}
    if output == "text":
        write(_text(pods, nodes))
    else:
        fields = {
            "pods": [
                {
                    "pod": pod.pod,
                    "node": nodes.get(pod.pod),
                    "class": pod.oom_class.label,
                    **document.pick(pod, "memory_max eligible order reason remedy"),
                }
                for pod in pods
            ]
        }
        write(document.render("KillablePods", fields, output))
    for text in reader.notes(has_totals=False):
        note(text)
    for pattern in protect:
        if not any(_matches(pod, (pattern,)) for pod in pods):
            note(f"--protect {pattern} matches no pod")
    exposed = [pod for pod in pods if pod.eligible is not False and _matches(pod, protect)]
    for pod in exposed:
        verdict = "can be killed" if pod.eligible else "might be killed"
        note(f"{pod.pod} must survive and {verdict}: {pod.reason}; remedy: {pod.remedy}")
    click.get_current_context().exit(NO if exposed else YES)


def _matches(pod: KillablePod, patterns: tuple[str, ...]) -> bool:
    name = pod.pod.partition("/")[2]
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _goes(pod: KillablePod) -> str:
    if pod.eligible is None:
        return "unknown"
    return "never" if pod.order is None else str(pod.order)


def _text(pods: tuple[KillablePod, ...], nodes: dict[str, str]) -> str:
    def order(pod: KillablePod) -> tuple[bool, bool, int, str]:
        return (pod.eligible is False, pod.eligible is None, pod.order or 0, pod.pod)

    rows = [
        (
            pod.pod,
            *([nodes.get(pod.pod, "-")] if nodes else []),
            pod.oom_class.label,
            "-" if pod.memory_max is None else str(pod.memory_max),
            _goes(pod),
            pod.reason,
            pod.remedy or "-",
        )
        for pod in sorted(pods, key=order)
    ]
    columns = ("CLASS", "LIMIT", "GOES", "WHY", "REMEDY")
    if not nodes:
        return table(("POD", *columns), rows)
    killable = sum(pod.eligible is True for pod in pods)
    total = f"{counted(len(pods), 'pod')} on {counted(len(set(nodes.values())), 'node')}"
    return table(("POD", "NODE", *columns), rows) + f"\n{killable} of {total} can be killed.\n"
