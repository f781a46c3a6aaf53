"""The ``memqos list-killable`` command."""

from __future__ import annotations

import click

from memqos import serialize
from memqos.adapters.manifests import read_manifests
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.manifests import ManifestReader
from memqos.oom import find_killable, lint_variables
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import (
    manifests_option,
    output_option,
    require_one_stdin,
    verbosity_options,
)
from memqos_cli.options.oom import Policy, policy_options
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.oom.killable import killable_fields, killable_text
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@manifests_option
@policy_options("config", "talos", "swap")
@click.option(
    "--protect",
    multiple=True,
    metavar="NAMESPACE/NAME",
    help="Exit 1 if a matching pod could be killed. Supports * and ? wildcards. Repeatable.",
)
@output_option("wide")
@verbosity_options
def command(
    filenames: tuple[str, ...],
    policy: Policy,
    protect: tuple[str, ...],
    output: str,
) -> None:
    """List the pods that the Talos OOM handler can kill.

    Shows the kill order, and how to protect each pod. Needs only manifests, not a node.

    \b
    Examples:
      memqos list-killable -f deploy/ --protect 'kube-system/*'
      kubectl get pods -A -o json | memqos list-killable -f - --config oom.yaml
    """
    require_one_stdin(*filenames, policy.config)
    for pattern in protect:
        if pattern.count("/") != 1:
            raise click.BadParameter(f"{pattern!r} is not of the form NAMESPACE/NAME")
    config = policy.require()
    is_text = output in ("text", "wide")
    reader = ManifestReader(lines=is_text)
    read_manifests(filenames, reader)
    workloads = list(reader.workloads())
    specs = [workload.pod for workload in workloads]
    try:
        pods = find_killable(config, specs)
    except InputError as error:  # the reader can explain why there are no pods
        reason = next(reader.notes(), "pass pods or workloads")
        raise InputError(f"{error}: {reason}", source=filenames[0]) from None
    nodes = {spec.path: spec.node for spec in specs if spec.node}
    violations = [pod for pod in pods if pod.violates(protect)]
    if is_text:
        sources = SourceMap(workloads={workload.pod.path: workload for workload in workloads})
        write(
            killable_text(
                pods,
                nodes,
                set(violations),
                sources,
                talos=policy.talos_label,
                is_wide=output == "wide",
            )
        )
    else:
        write(
            document.render(
                serialize.document("KillablePods", killable_fields(pods, nodes)), output
            )
        )
        for pod in violations:
            note(f"{pod.pod} matches --protect and could be killed: {pod.reason}")
    for warning in lint_variables(config):
        note(f"warning: {warning.message}. {warning.fix}")
    if config.trigger.constant is False:
        note("the trigger never fires, so no pod can be killed")
    for text in reader.notes(has_totals=False):
        note(text)
    for pattern in protect:
        if not any(pod.matches(pattern) for pod in pods):
            note(f"--protect {pattern} matches no pod", always=True)
    click.get_current_context().exit(FAIL if violations else OK)
