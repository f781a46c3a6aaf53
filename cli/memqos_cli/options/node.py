"""Options that select and describe a node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click
from attrs import evolve, frozen

from memqos.adapters.manifests import load_manifests
from memqos.base.quantity import is_hugepages, parse_exact_quantity
from memqos.errors import InputError
from memqos.manifests.node import NodeChoice, NodeFacts
from memqos_cli.options.common import (
    file_option,
    kubelet_version_option,
    option_group,
    page_size_option,
    parsed_with,
)


_MIN_CAPACITY_BYTES = 1 << 20


@frozen(kw_only=True)
class NodeOptions:
    """The values of the node options. None means that an option was not passed."""

    name: str | None
    file: str | None
    capacity: NodeFacts | None
    page_size: int | None
    kernel: str | None
    kubelet_version: int | None

    def read(self, *, cgroup_version: int | None = None) -> NodeChoice:
        """Read --node-file, and combine it with the other options.

        Raises:
            HostIOError: The file cannot be read.
            InputError: It has no Node object.
        """
        overrides = evolve(
            self.capacity or NodeFacts(),
            name=self.name,
            kernel=self.kernel,
            kubelet_version=None if self.kubelet_version is None else f"v1.{self.kubelet_version}",
            cgroup_version=cgroup_version or 2,
            knows_cgroup_version=cgroup_version is not None,
        )
        nodes = () if self.file is None else _read_nodes(self.file)
        return NodeChoice(overrides, nodes, self.page_size)


def _read_nodes(path: str) -> Sequence[NodeFacts]:
    nodes = load_manifests([path], directories=False).nodes
    if not nodes:
        raise InputError(
            "the file has no v1 Node object; pass the output of 'kubectl get node NAME -o yaml'",
            source=path,
        )
    return nodes


def _parse_name(_context: Any, _parameter: Any, value: str | None) -> str | None:
    if not value:
        return None
    name = value.removeprefix("node/")
    if name == "-" or "/" in name or name.endswith((".yaml", ".yml", ".json")):
        raise click.BadParameter(f"{value!r} is not a node name; to read a file, use --node-file")
    return name


def _parse_capacity(value: str) -> NodeFacts:
    sizes: dict[str, int] = {}
    for item in value.split(","):
        resource, size = _parse_resource(item if "=" in item else f"memory={item}")
        if resource in sizes:
            raise click.BadParameter(f"{resource} is specified more than once")
        sizes[resource] = size
    return NodeFacts(
        capacity_bytes=sizes.pop("memory", None),
        swap_bytes=sizes.pop("swap", None),
        hugepage_bytes=sum(sizes.values()) if sizes else None,
        hugepages_by_size=tuple(sizes.items()) or None,
    )


def _parse_resource(item: str) -> tuple[str, int]:
    """Parse ``RESOURCE=QUANTITY`` into the resource name and a size in bytes."""
    resource, _, quantity = item.partition("=")
    if not _is_resource(resource):
        raise InputError(f"unknown resource {resource!r}; use memory, swap or hugepages-SIZE")
    size = parse_exact_quantity(quantity).value
    if size < 0:
        raise InputError(f"{item} is negative")
    if resource == "memory" and size < _MIN_CAPACITY_BYTES:
        raise InputError(f"{item} is only {size} bytes; add a unit, as in memory=16Gi")
    return resource, size


def _is_resource(name: str) -> bool:
    if is_hugepages(name):
        return parse_exact_quantity(name.removeprefix("hugepages-")).value > 0
    return name in ("memory", "swap")


def _check_kernel(value: str) -> str:
    if NodeFacts(kernel=value).kernel_version is None:
        raise click.BadParameter(f"{value!r} is not a kernel release such as 6.1.0")
    return value


#: Passes a `NodeOptions` to the command as ``node``.
node_options = option_group(
    "node",
    NodeOptions,
    {
        "name": click.option(
            "--node",
            "name",
            metavar="NAME",
            callback=_parse_name,
            help="Select this node, and skip pods that run on other nodes.",
        ),
        "file": file_option(
            "--node-file",
            "file",
            help="Read the node's capacity and versions from a Node or NodeList object.",
        ),
        "capacity": click.option(
            "--capacity",
            callback=parsed_with(_parse_capacity),
            metavar="QUANTITY[,...]",
            help="The node's memory, as in 64Gi or memory=64Gi,swap=8Gi,hugepages-2Mi=1Gi.",
        ),
        "page_size": page_size_option,
        "kernel": click.option(
            "--kernel",
            metavar="RELEASE",
            callback=parsed_with(_check_kernel),
            help="The node's kernel release, such as 6.1.0.",
        ),
        "kubelet_version": kubelet_version_option,
    },
)
