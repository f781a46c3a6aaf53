"""Forecasting the next reboot of a node, or of each node behind a snapshot."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Mapping
from functools import partial

from attrs import field, frozen

from memqos.adapters.fleet.reader import (
    Input,
    ResultDocument,
    available_cores,
    describe_failure,
    find_inputs,
    read_inputs,
)
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.boot_history import is_rebaselined, read_boots
from memqos.adapters.node.checkpoint_reader import read_node_inputs
from memqos.errors import InputError
from memqos.memory_manager import (
    Forecast,
    NodeAccess,
    NodeFailure,
    Remedy,
    evaluate,
    forecast_reboot,
    prepare_reboot,
)


@frozen(kw_only=True)
class ForecastOptions:
    """What is known of the reboot.

    Attributes:
        kubelet_version: NN of kubelet 1.NN; None to find it out for each node.
        kubelet_config: files to read instead of each node's own configuration.
        drift_tolerance: sets the option and its gate, for the question "what if".
        kernel_image_size: bytes of another kernel's image; None for the same kernel.
        rebaselined: whether the checkpoint is re-baselined before each start of kubelet; None to
            find it out for each node.
    """

    kubelet_version: int | None = None
    kubelet_config: tuple[str, ...] = ()
    drift_tolerance: str | None = None
    kernel_image_size: int | None = None
    rebaselined: bool | None = None


@frozen(kw_only=True)
class NodeForecast:
    """The forecast for one node.

    Attributes:
        name: the root or snapshot.
        forecast: None when there is an error.
        steps: what to do before the reboot, so that kubelet starts.
        access: how to carry out those steps on the node.
        error: why there is no forecast.
        kubelet_version: NN of the kubelet 1.NN whose rules were applied.
        rebaselined: the checkpoint is re-baselined before each start of kubelet.
        pods: UID to ``namespace/name``, as far as the node's logs tell.
        warnings: what was assumed, or looked odd.
        boot_ids: as `memqos.memory_manager.NodeResult` has them.
    """

    name: str
    forecast: Forecast | None = None
    steps: tuple[Remedy, ...] = ()
    access: NodeAccess = field(factory=NodeAccess)
    error: str | None = None
    kubelet_version: int | None = None
    rebaselined: bool = False
    pods: Mapping[str, str] = field(factory=dict)
    warnings: tuple[str, ...] = ()
    boot_ids: tuple[str, ...] = ()


def forecast_fleet(names: Iterable[str], options: ForecastOptions) -> Generator[NodeForecast]:
    """Forecast each node behind snapshots and directories of snapshots, in a stable order.

    Raises:
        HostIOError: a worker process was killed, or could not be started.
    """
    inputs = (item for name in names for item in find_inputs(name))
    return read_inputs(partial(_forecast_input, options=options), inputs, jobs=available_cores())


def _forecast_input(item: Input, options: ForecastOptions) -> NodeForecast:
    if isinstance(item, NodeFailure):
        return NodeForecast(name=item.name, error=item.message)
    if isinstance(item, ResultDocument):
        place = f"{item.source}: line {item.line}"
        return NodeForecast(
            name=place, error=f"{place}: expected a snapshot, got a validation result"
        )
    try:
        return forecast_node(item.path, open_host(item.path), options)
    except Exception as error:  # noqa: BLE001  # one snapshot is not to end the report on all
        return NodeForecast(name=item.path, error=describe_failure(item.path, error))


def forecast_node(name: str, host: Host, options: ForecastOptions) -> NodeForecast:
    """Forecast one node.

    Args:
        name: what it is called.
        host: its root.
        options: what is known of the reboot.

    Raises:
        HostIOError: something cannot be read.
        InputError: something cannot be understood, or is not known.
    """
    inputs = read_node_inputs(
        host,
        kubelet_config=options.kubelet_config,
        kubelet_version=options.kubelet_version,
        drift_tolerance=options.drift_tolerance,
    )
    start = inputs.validation
    assert start is not None  # noqa: S101  # a root is not a log
    if not start.has_input and evaluate(start).starts:
        message = "found no checkpoint and no kubelet configuration, so all checks were skipped"
        raise InputError(message, source=name)
    rebaselined = options.rebaselined
    if rebaselined is None:
        rebaselined = is_rebaselined(host)
    boots, warning = read_boots(host)
    image_size = options.kernel_image_size
    forecast = forecast_reboot(start, boots, next_image_bytes=image_size, rebaselined=rebaselined)
    steps = prepare_reboot(
        forecast, start, boots, next_image_bytes=image_size, rebaselined=rebaselined
    )
    return NodeForecast(
        name=name,
        forecast=forecast,
        steps=steps,
        access=NodeAccess(
            checkpoint=inputs.node_checkpoint, unit=inputs.unit, is_local=host.root == "/"
        ),
        kubelet_version=start.minor_version,
        rebaselined=rebaselined,
        pods=inputs.pod_names,
        warnings=(
            *start.assumptions,
            *inputs.warnings,
            *filter(None, [warning]),
        ),
        boot_ids=tuple(boot.boot_id for boot in boots) or (name,),
    )
