"""Fetch the inputs of a memqos command from the cluster."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

import click

from memqos.adapters.cluster.kubectl import Kubectl
from memqos.adapters.cluster.proxy import open_proxy
from memqos.adapters.cluster.reader_pod import PodStartTimeoutError, reader_pod
from memqos.adapters.cluster.reader_snapshot import record_node_name, without_pod_cgroups
from memqos.adapters.fs.roots import open_piped
from memqos.base.wording import counted
from memqos.errors import HostIOError, MemqosError
from memqos.kubelet.sources.settings.configz import parse_configz
from memqos.kubelet.sources.settings.fragment import ConfigFragment
from memqos.manifests.documents.events import SELECT_WARNINGS, concerns_kill
from memqos.manifests.node import NodeFacts, parse_node
from memqos.memory_qos.plan.usage.readings import NodeUsage, parse_summary
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos_cli.options.plugin import (
    COMMAND_INPUTS,
    CONNECTION_OPTIONS,
    SELECTORS,
    CommandInputs,
    PluginArguments,
)
from memqos_cli.options.source import Source
from memqos_cli.output.progress import start_stage
from memqos_cli.output.terminal import note


_KUBELET_TIMEOUT_SECONDS: Final = 60


def fetch_inputs(
    command: str, arguments: PluginArguments, directory: Path, *, is_preview: bool
) -> tuple[list[tuple[str, object]], Source]:
    """Fetch a command's inputs from the cluster, and save them in `directory`.

    For a preview, also read the memory usage of the node's containers.

    Returns:
        Pairs of an option and its value, such as ``--root`` and a `Host`, and what else the
        command must know about them.

    Raises:
        HostIOError: A required input cannot be read.
        click.UsageError: The node or the image is not specified.
    """
    inputs = COMMAND_INPUTS[command]
    image = _image(command, arguments)
    kubectl = Kubectl(arguments.forward((*CONNECTION_OPTIONS, "--namespace")))
    kubectl.connect()
    start_stage("Querying the cluster", waits=True)

    def save(option: str | None, name: str, parts: Iterable[str]) -> list[tuple[str, object]]:
        if option is None:
            return []
        path = directory / f"{name}.json"
        with path.open("w", encoding="utf-8") as file:
            file.writelines(parts)
        return [(option, str(path))]

    if command == "list-killable":  # has no node totals, so any selection of pods will do
        name = (
            _get_node(kubectl, arguments)["metadata"]["name"] if arguments.value("--node") else ""
        )
        selected = _require_pods(_selected_pods(kubectl, arguments, name))
        return save(inputs.pods, "pods", _list_json(selected)), Source.from_cluster()

    node = _get_node(kubectl, arguments)
    name = node["metadata"]["name"]
    facts = parse_node(node)
    _require_facts(facts, inputs)
    if image:
        _require_live_kubelet(node)
    values = save(inputs.node, "node", [json.dumps(node)])
    notes: list[Note] = []
    if inputs.config:
        # plan-cgroups recognizes the default factor itself, and names the option that sets it.
        config = _get_configz(kubectl, facts, keeps_factor=command == "plan-cgroups")
        notes += map(Note, config.notes)
        # The running configuration already includes kubelet's flags and drop-ins. The key
        # "kubeletconfig" marks it as /configz output, so those in a snapshot are not reapplied.
        values += save(
            inputs.config, "configz", [json.dumps({"kubeletconfig": config.document()})]
        )
    if inputs.version:
        values.append((inputs.version, facts.minor_version))
    if image and inputs.snapshot:
        snapshot, pods, hidden = _read_node(kubectl, command, arguments, name, image)
        # As if piped, so that results show the node's paths instead of a temporary file.
        values.append((inputs.snapshot, open_piped(snapshot)))
    else:
        pods = _pods_on_node(kubectl, name)
        note(f"the totals for {name} include {counted(len(pods), 'pod')} from all namespaces")
        hidden = []
    if command == "plan-cgroups":
        hidden = _unselected(kubectl, arguments, name, pods)
        # A node can have no pods. Without this option, plan-cgroups would treat the empty list as
        # a mistake in its input, and the result would be UNKNOWN.
        values.append(("--allow-empty", True))
    elif arguments.forward(SELECTORS):
        note(f"{command} covers all pods on {name}, and uses the selectors only to find the node")
    values += save(inputs.pods, "pods", _list_json(pods))
    if command == "doctor":
        try:
            values += save(inputs.pods, "events", _list_json(_kill_events(kubectl, name)))
        except MemqosError as error:
            # Without Events, doctor reports a skipped check that names the permission.
            message = f"cannot list events in all namespaces: {error}"
            notes.append(Note(message, MissingInput.EVENTS, is_detail="(Forbidden)" in message))
    usage = _get_usage(kubectl, name) if is_preview else None
    return values, Source.from_cluster(hidden, notes)._replace(usage=usage)


def _image(command: str, arguments: PluginArguments) -> str | None:
    image = arguments.value("--image")
    takes_snapshot = COMMAND_INPUTS[command].snapshot is not None
    if image and not takes_snapshot:
        raise click.UsageError(f"{command} does not read the node's files; remove --image")
    if not image and takes_snapshot:
        raise click.UsageError(
            f"{command} reads the node's files; pass a memqos image with --image, "
            "or run memqos on the node"
        )
    return image


def _get_node(kubectl: Kubectl, arguments: PluginArguments) -> Any:
    """Return the Node named by --node. Without --node, return the Node of the selected pods."""
    if name := arguments.value("--node"):
        return kubectl.get(f"node/{name}")
    pods = _require_pods(_selected_pods(kubectl, arguments, ""))
    names = {pod["spec"].get("nodeName") for pod in pods} - {None}
    if len(names) != 1:
        raise click.UsageError(
            f"the selected pods run on {len(names)} nodes; select one with --node, "
            "or run 'kubectl memqos status' for the whole cluster"
        )
    return kubectl.get(f"node/{names.pop()}")


def _require_facts(node: NodeFacts, inputs: CommandInputs) -> None:
    """Reject a Node that lacks a fact, because the command would assume a default for it."""
    source = f"node {node.name}"
    if node.system == "windows":
        raise HostIOError(source, "the node runs Windows; select a Linux node with --node")
    if (inputs.node or inputs.version) and node.minor_version is None:
        raise HostIOError(
            source, "the node reports no valid kubelet version; check that kubelet is running"
        )
    if inputs.node and node.capacity_bytes is None:
        raise HostIOError(
            source, "the node reports no memory capacity; check that kubelet is running"
        )


def _get_configz(kubectl: Kubectl, node: NodeFacts, *, keeps_factor: bool) -> ConfigFragment:
    """Return kubelet's running configuration."""
    try:
        # Before kubectl 1.34, "get --raw" would drop the path of the server's URL.
        with open_proxy(kubectl) as api:
            ((_, response),) = api.fetch_configz(
                [node.name or ""], concurrency=1, timeout=_KUBELET_TIMEOUT_SECONDS
            )
        if isinstance(response, MemqosError):
            raise response
        return parse_configz(response, node.minor_version, keeps_factor=keeps_factor)
    except MemqosError as error:
        raise HostIOError(
            f"node {node.name}",
            f"cannot read the running kubelet configuration: {error}. Check that kubelet is "
            "running, and that you have permission to get nodes/proxy",
        ) from None


def _get_usage(kubectl: Kubectl, node: str) -> NodeUsage | None:
    """Return the usage from kubelet's Summary API. Without it, a plan lists a skipped check."""
    try:
        with open_proxy(kubectl) as api:
            ((_, response),) = api.fetch_summaries(
                [node], concurrency=1, timeout=_KUBELET_TIMEOUT_SECONDS
            )
        if isinstance(response, MemqosError):
            raise response
        return parse_summary(response)
    except MemqosError as error:
        note(f"cannot read the memory usage on {node}: {error}")
        return None


def _pods_on_node(kubectl: Kubectl, node: str) -> list[Any]:
    try:
        return list(
            kubectl.items("pods", "--all-namespaces", f"--field-selector=spec.nodeName={node}")
        )
    except HostIOError as error:
        message = f"cannot calculate node totals without listing pods in all namespaces: {error}"
        raise HostIOError(f"node {node}", message) from None


def _kill_events(kubectl: Kubectl, node: str) -> list[Any]:
    """Return the Events of a node's evictions and kills. The API server cannot select by node."""
    return [
        event
        for event in kubectl.items("events", "--all-namespaces", SELECT_WARNINGS)
        if concerns_kill(event) and event.get("source", {}).get("host") == node
    ]


def _selected_pods(kubectl: Kubectl, arguments: PluginArguments, node: str) -> Iterator[Any]:
    """Return the pods that match -n, -A and the selectors, optionally limited to `node`."""
    fields = (arguments.value("--field-selector"), node and f"spec.nodeName={node}")
    options = [f"--field-selector={','.join(filter(None, fields))}"]
    if arguments.all_namespaces or (node and not arguments.value("--namespace")):
        options.append("--all-namespaces")
    return kubectl.items("pods", *options, *arguments.forward(["--selector"]))


def _unselected(
    kubectl: Kubectl, arguments: PluginArguments, node: str, pods: list[Any]
) -> list[Any]:
    if not arguments.forward(("--namespace", *SELECTORS)):
        return []
    selected = {pod["metadata"]["uid"] for pod in _selected_pods(kubectl, arguments, node)}
    if not selected:
        note(f"no pod on {node} matches the namespace and selectors")
    return [pod for pod in pods if pod["metadata"]["uid"] not in selected]


def _read_node(
    kubectl: Kubectl, command: str, arguments: PluginArguments, node: str, image: str
) -> tuple[bytes, list[Any], list[Any]]:
    """Take a snapshot of the node by running a temporary pod on it.

    Return the snapshot, the node's pods, and the pods to omit from the output.
    """
    inputs = COMMAND_INPUTS[command]
    timeout = arguments.pod_running_timeout
    # The cgroup commands work without a checkpoint, and the others without cgroups.
    snapshot_option = "--allow-incomplete" if inputs.reads_cgroups else "--no-cgroups"
    start_stage("Reading the node's files", waits=True)
    warn = partial(note, always=True)  # --quiet must not hide a leftover privileged pod.
    with reader_pod(kubectl, node, image, [snapshot_option], warn) as reader:
        try:
            reader.wait_until_running(timeout)
        except PodStartTimeoutError as error:
            raise MemqosError(f"{error}; raise --pod-running-timeout") from None
        pods = _pods_on_node(kubectl, node) if inputs.pods else []
        snapshot = reader.read_snapshot()
    reader.wait_until_deleted()
    if command in ("audit-cgroups", "doctor"):
        # kubelet has added the reader's request to its parent cgroups, so the audit must count it.
        hidden = [pod for pod in pods if pod["metadata"]["uid"] == reader.uid]
        # Of the commands that read a snapshot, only audit-cgroups also gets the Node object. All
        # others need the node's name in the snapshot.
        if not inputs.node:
            snapshot = record_node_name(snapshot, node)
        return snapshot, pods, hidden
    # The other commands must not see the temporary pod, which select-victim would rank too.
    others = [pod for pod in pods if pod["metadata"]["uid"] != reader.uid]
    return record_node_name(without_pod_cgroups(snapshot, reader.uid), node), others, []


def _require_live_kubelet(node: Any) -> None:
    for condition in node["status"].get("conditions", ()):
        if (condition["type"], condition["status"]) == ("Ready", "Unknown"):
            raise HostIOError(
                f"node {node['metadata']['name']}",
                "kubelet has stopped reporting, so no pod can start; run memqos on the node",
            )


def _require_pods(pods: Iterator[Any]) -> Iterator[Any]:
    first = next(pods, None)
    if first is None:
        raise HostIOError("kubectl get pods", "no pods found; select them with -n, -A or --node")
    return chain([first], pods)


def _list_json(objects: Iterable[Any]) -> Iterator[str]:
    """Yield the JSON text of a list, one object at a time."""
    yield '{"apiVersion": "v1", "kind": "List", "items": ['
    for index, item in enumerate(objects):
        yield (", " if index else "") + json.dumps(item)
    yield "]}"
