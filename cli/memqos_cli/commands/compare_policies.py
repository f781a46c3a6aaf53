"""The ``memqos compare-policies`` command."""

from __future__ import annotations

import click

from memqos import serialize
from memqos.adapters.fs.roots import open_host
from memqos.adapters.manifests import read_manifests
from memqos.adapters.node.cgroups import check_v2, read_cgroups, read_facts
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import ManifestReader, replicate
from memqos.memory_qos import compare_policies, compare_policies_on_node
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import (
    kubelet_config_option,
    manifests_option,
    output_option,
    require_one_stdin,
    verbosity_options,
)
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_qos.policies import comparison_fields, comparison_text
from memqos_cli.output.terminal import note, write


_NO_CONFIG = "no kubelet configuration: kubelet's defaults are assumed"
_USAGE_ASSUMED = "assuming each container uses its limit or request; pass --root for actual usage"


@click.command(cls=GroupedCommand)
@manifests_option
@click.option(
    "--root",
    type=click.Path(readable=False),
    metavar="DIR|TAR",
    help="Read memory usage, capacity and kubelet configuration from a node's root "
    "directory or a snapshot. Without this option, each container is assumed to use "
    "its memory limit (or its request, if it has no limit).",
)
@kubelet_config_option
@node_options
@output_option("wide")
@verbosity_options
def command(
    filenames: tuple[str, ...],
    root: str | None,
    kubelet_config: tuple[str, ...],
    node: NodeOptions,
    output: str,
) -> None:
    """Compare how much memory each memoryReservationPolicy protects.

    For each QoS class, shows the memory in use, the part that the kernel never reclaims, and the
    part that it reclaims last. Memory that cannot be reclaimed can cause OOM kills in other pods.
    The Hard and Soft policies require kubelet 1.38 and the NodeMemoryReservationPolicy feature
    gate. Exits 1 if kubelet would not start.

    \b
    Examples:
      memqos compare-policies -f deploy/ --capacity 64Gi
      kubectl get pods -A -o json | memqos compare-policies -f - --root /
    """
    require_one_stdin(root, *filenames, *kubelet_config, node.file)
    reader = ManifestReader()
    read_manifests(filenames, reader)
    host = None if root is None else open_host(root)
    detected = None if host is None else read_facts(host)
    facts = node.resolve(reader.nodes, detected=detected, pod_node=reader.pod_node)
    kubelet = read_kubelet_config(kubelet_config, host=host)
    kubelet = kubelet or KubeletConfig(notes=(_NO_CONFIG,))
    assumptions = []
    if host is None:
        pods = replicate(list(reader.workloads(facts)))
        comparison = compare_policies(kubelet, facts, pods)
        assumptions.append(_USAGE_ASSUMED)
    else:
        host.check()
        check_v2(host)
        tree = read_cgroups(host, ("memory.current",))
        comparison = compare_policies_on_node(kubelet, facts, reader.running(), tree)
    warnings = [*kubelet.notes, *reader.notes(), *assumptions, *comparison.notes]
    measured = host is not None
    if output in ("text", "wide"):
        wide = output == "wide"
        write(comparison_text(comparison, facts.capacity_bytes, measured=measured, wide=wide))
    else:
        fields = {
            "kubeletVersion": f"1.{comparison.minor_version}",
            "usage": "measured" if measured else "assumed",
            "capacityBytes": facts.capacity_bytes,
            **comparison_fields(comparison),
            "warnings": warnings,
        }
        write(document.render(serialize.document("PolicyComparison", fields), output))
    for text in dict.fromkeys(warnings):
        note(text)
    click.get_current_context().exit(FAIL if comparison.startup_errors else OK)
