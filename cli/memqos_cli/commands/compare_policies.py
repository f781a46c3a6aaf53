"""``memqos compare-policies``."""

from __future__ import annotations

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.manifests import read_manifests
from memqos.adapters.node.cgroups import check_v2, read_cgroups, read_facts
from memqos.adapters.node.kubelet_config import read_kubelet_config
from memqos.cgroup import CgroupTree, parse_size
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import ManifestReader, replicate
from memqos.memory_qos import compare_policies, name_cgroups
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import (
    debug_option,
    kubelet_config_option,
    manifests_option,
    output_option,
    require_one_stdin,
)
from memqos_cli.options.node import NodeOptions, node_options
from memqos_cli.output import document
from memqos_cli.output.memory_qos.policies import comparison_fields, comparison_text
from memqos_cli.output.terminal import note, write


_NO_CONFIG = "no kubelet configuration: kubelet's defaults are assumed"
_ASSUMED = (
    "what the pods use is not known: each container counts as using its limit, or else its "
    "request; a node or its snapshot says more (--root, or kubectl memqos with --image)"
)
_MGLRU = (
    "the multi-generational LRU is on: the kernel respects memory.min, but may reclaim "
    "below memory.low at any time (memqos explain low-not-floor)"
)


@click.command()
@manifests_option
@click.option(
    "--root",
    type=click.Path(readable=False),
    metavar="DIR|TAR",
    help="A node's root, or a snapshot: read which pods run there, what they use, the kubelet "
    "configuration and the capacity.  [default: each container uses its limit, or its "
    "request]",
)
@kubelet_config_option
@node_options
@output_option()
@debug_option
def command(
    filenames: tuple[str, ...],
    root: str | None,
    kubelet_config: tuple[str, ...],
    node: NodeOptions,
    output: str,
) -> None:
    """Compare what each memoryReservationPolicy protects when the node runs short of memory.

    For the pods of each QoS class, shows what they use, what the kernel never reclaims, and what
    it reclaims last. Memory that is never reclaimed is lost to other pods; if they need it, pods
    are killed. Containers above their memory.high are listed, because they are throttled. Hard and
    Soft need kubelet 1.38 and the feature gate NodeMemoryReservationPolicy. Exits 1 when kubelet
    would refuse to start.

    \b
    Examples:
      memqos compare-policies -f deploy/ --kubelet-config kubelet.yaml --capacity memory=64Gi
      kubectl get pods -A -o json | memqos compare-policies -f - --root /
    """
    require_one_stdin(root, *filenames, *kubelet_config, node.file)
    reader = ManifestReader()
    read_manifests(filenames, reader)
    host = None if root is None else open_host(root)
    own = None if host is None else read_facts(host)
    facts = node.resolve(reader.nodes, detected=own, pod_node=reader.pod_node)
    kubelet = read_kubelet_config(kubelet_config, host=host)
    usage, tree, recursive = None, None, True
    if host is None:
        pods = replicate(list(reader.workloads(facts)))
        if not pods:
            raise InputError(
                "the manifests yield no pod to compare; render them with 'helm template' or "
                "'kustomize build'"
            )
    else:
        tree = _read_tree(host)
        usage, recursive = _usage(tree), tree.recursive is not False
        pods = [pod for pod in reader.running() if pod.uid in usage]
        if not pods:
            raise InputError("none of these pods has a memory.current there", source=root)
    found = compare_policies(
        kubelet or KubeletConfig(),
        facts,
        pods,
        usage=usage,
        recursive=recursive,
    )
    warnings = [*(kubelet.notes if kubelet else (_NO_CONFIG,)), *reader.notes(), *found.notes]
    if usage is None:
        warnings.append(_ASSUMED)
    if usage is None and any(not pod.node for pod in pods):
        warnings.append("the totals assume that one pod of each workload runs on the same node")
    if tree is not None and tree.mglru:
        warnings.append(_MGLRU)
    if output == "text":
        write(comparison_text(found, facts.capacity_bytes, measured=usage is not None))
    else:
        fields = {
            "kubeletVersion": f"1.{found.minor_version}",
            "usage": "assumed" if usage is None else "measured",
            "capacityBytes": facts.capacity_bytes,
            **comparison_fields(found),
            "warnings": warnings,
        }
        write(document.render("PolicyComparison", fields, output))
    for text in dict.fromkeys(warnings):
        note(text)
    click.get_current_context().exit(NO if found.startup_errors else YES)


def _read_tree(host: Host) -> CgroupTree:
    """Read what each cgroup uses."""
    host.check()
    check_v2(host)
    return read_cgroups(host, ("memory.current",))


def _usage(tree: CgroupTree) -> dict[str, int]:
    """Return memory.current of each pod and container, by UID and by container id."""
    identities = name_cgroups(cgroup.path for cgroup in tree.cgroups).identities
    usage = {}
    for cgroup in tree.cgroups:
        identity = identities[cgroup.path]
        key = identity.container_id or identity.uid
        size = cgroup.value("memory.current", parse_size)
        if identity.role and key is not None and size is not None:
            usage[key] = size
    return usage
