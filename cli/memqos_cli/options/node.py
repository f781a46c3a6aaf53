"""Options that describe a node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click
from attrs import asdict, evolve, frozen

from memqos.adapters.manifests import read_manifests
from memqos.errors import InputError
from memqos.manifests import ManifestReader, NodeFacts
from memqos.quantity import parse_quantity
from memqos_cli.options.common import (
    file_option,
    kubelet_version_option,
    option_group,
    page_size_option,
)
from memqos_cli.output.terminal import note


_SMALLEST_NODE = 1 << 20


@frozen(kw_only=True)
class GivenNode:
    """What the options say of a node.

    Attributes:
        file: of --node, None without one.
        capacity: of --capacity, None without one.
        page_size: bytes, None where it is not given.
        kernel: the release, None where it is not given.
        kubelet_version: NN of kubelet 1.NN, None where it is not given.
    """

    file: str | None
    capacity: NodeFacts | None
    page_size: int | None
    kernel: str | None
    kubelet_version: int | None

    def choose(
        self,
        nodes: Sequence[NodeFacts] = (),
        *,
        own: NodeFacts | None = None,
        name: str | None = None,
    ) -> NodeFacts:
        """Choose the node, fact by fact: the options over the node's own.

        Args:
            nodes: that are known without --node.
            own: what the root says.
            name: of the node, where it is known: chooses one of many.

        Raises:
            HostIOError: the file cannot be read.
            InputError: there is no v1 Node in it.
        """
        if self.file is not None:
            reader = ManifestReader()
            read_manifests([self.file], reader, directories=False)
            nodes = reader.nodes
            if not nodes:
                raise InputError(
                    "no v1 Node in it; 'kubectl get node NAME -o yaml' prints one",
                    source=self.file,
                )
        nodes = [node for node in nodes if node.name == name] or nodes
        if len(nodes) > 1:
            called = nodes[0].name or "one without a name"
            note(f"{len(nodes)} nodes given; using the first: {called}")
        facts = own or NodeFacts()
        page_size = self.page_size or facts.page_size
        for other in (*nodes[:1], self.capacity):
            if other is not None:
                told = {name: value for name, value in asdict(other).items() if value is not None}
                facts = evolve(facts, **told)
        if facts.system == "windows":
            raise InputError(f"node {facts.name} runs Windows, which has no cgroups")
        if self.kubelet_version is not None:
            facts = evolve(facts, kubelet_version=f"v1.{self.kubelet_version}")
        return evolve(facts, page_size=page_size, kernel=self.kernel or facts.kernel)


def _capacity(_ctx: Any, _param: Any, value: str | None) -> NodeFacts | None:
    if value is None:
        return None
    sizes: dict[str, int] = {}
    for item in value.split(","):
        name, equals, amount = item.partition("=")
        try:
            if not equals:
                raise click.BadParameter(f"{item!r} names no resource; write memory={item}")
            if not _is_resource(name):
                raise click.BadParameter(
                    f"{item!r} is not memory=, swap= or hugepages-SIZE=QUANTITY"
                )
            if name in sizes:
                raise click.BadParameter(f"{name} is given more than once")
            sizes[name] = parse_quantity(amount).value
        except InputError as error:
            raise click.BadParameter(error.message) from None
        if sizes[name] < 0:
            raise click.BadParameter(f"{item} is negative")
        if name == "memory" and sizes[name] < _SMALLEST_NODE:
            raise click.BadParameter(
                f"{item} is {sizes[name]} bytes; write memory=16Gi for 16 GiB"
            )
    return NodeFacts(
        capacity_bytes=sizes.pop("memory", None),
        swap_bytes=sizes.pop("swap", None),
        hugepage_bytes=sum(sizes.values()) if sizes else None,
        hugepages_by_size=tuple(sizes.items()) or None,
    )


def _is_resource(name: str) -> bool:
    kind, dash, size = name.partition("-")
    if kind == "hugepages" and dash:
        return parse_quantity(size).value > 0
    return name in ("memory", "swap")


def _kernel(_ctx: Any, _param: Any, value: str | None) -> str | None:
    if value is not None and NodeFacts(kernel=value).kernel_version is None:
        raise click.BadParameter(f"{value!r} is not a kernel release such as 6.1.0")
    return value


#: A command takes `node`, a `GivenNode`.
node_options = option_group(
    "node",
    GivenNode,
    {
        "file": file_option("--node", "file", help="v1 Node, for its name and capacity."),
        "capacity": click.option(
            "--capacity",
            callback=_capacity,
            metavar="memory=QUANTITY[,...]",
            help="The node's capacity: memory, swap, hugepages-SIZE.",
        ),
        "page_size": page_size_option,
        "kernel": click.option(
            "--kernel",
            metavar="RELEASE",
            callback=_kernel,
            help="The node's kernel, such as 5.4.0.",
        ),
        "kubelet_version": kubelet_version_option,
    },
)
