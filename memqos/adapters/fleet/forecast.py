"""Read nodes or snapshots, and forecast their next reboot."""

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
from memqos.kubelet.edits import fields_to_set_as_flags
from memqos.memory_manager import (
    Forecast,
    NodeAccess,
    NodeFailure,
    NothingCheckedError,
    Remedy,
    forecast_reboot,
    prepare_reboot,
)
from memqos.results import MissingInput, MissingInputError


@frozen(kw_only=True)
class ForecastOptions:
    """Options that apply to the forecast of every node.

    Attributes:
        kubelet_version: The minor version, such as 37 for 1.37. None detects it per node.
        kubelet_config: Files to read instead of each node's configuration.
        drift_tolerance: A ``memory-drift-tolerance`` to simulate.
        kernel_image_size: The next kernel's image size in bytes, or None if it is unchanged.
        rebaselined: Whether the checkpoint is re-baselined at boot. None detects it per node.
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
        name: The path of the root directory or snapshot.
        forecast: The forecast, or None if there is an error.
        steps: The remedies to apply before the reboot.
        access: The paths and the systemd unit that those remedies act on.
        checkpoint_path: The checkpoint's path, for display.
        error: Why there is no forecast.
        needs: The input that would resolve the error, if known.
        kubelet_version: The minor version whose rules were applied.
        rebaselined: Whether the checkpoint is re-baselined at boot.
        pods: The known ``namespace/name`` of each pod, by UID.
        warnings: Assumptions, and problems found while reading.
        boot_ids: The boot IDs that identify the node, oldest first.
    """

    name: str
    forecast: Forecast | None = None
    steps: tuple[Remedy, ...] = ()
    access: NodeAccess = field(factory=NodeAccess)
    checkpoint_path: str = ""
    error: str | None = None
    needs: MissingInput | None = None
    kubelet_version: int | None = None
    rebaselined: bool = False
    pods: Mapping[str, str] = field(factory=dict)
    warnings: tuple[str, ...] = ()
    boot_ids: tuple[str, ...] = ()


def forecast_fleet(names: Iterable[str], options: ForecastOptions) -> Generator[NodeForecast]:
    """Forecast the next reboot for each snapshot, and yield the results in input order.

    Raises:
        HostIOError: A worker process was killed, or could not be started.
    """
    inputs = (item for name in names for item in find_inputs(name))
    return read_inputs(partial(_forecast_input, options=options), inputs, jobs=available_cores())


def _forecast_input(item: Input, options: ForecastOptions) -> NodeForecast:
    if isinstance(item, NodeFailure):
        return NodeForecast(name=item.name, error=item.message)
    if isinstance(item, ResultDocument):
        location = f"{item.source}: line {item.line}"
        return NodeForecast(
            name=location, error=f"{location}: expected a snapshot, got a validation result"
        )
    try:
        report = forecast_node(item.path, open_host(item.path), options)
    except MissingInputError as error:
        return NodeForecast(name=item.path, error=str(error), needs=error.needs)
    except Exception as error:  # noqa: BLE001  # one bad snapshot must not stop the others
        return NodeForecast(name=item.path, error=describe_failure(item.path, error))
    if report.forecast is not None and report.forecast.is_config_only:
        return NodeForecast(name=item.path, error=f"{item.path}: the snapshot has no NUMA nodes")
    return report


def forecast_node(name: str, host: Host, options: ForecastOptions) -> NodeForecast:
    """Read the node at `host` and forecast its next reboot. `name` labels the result.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A required input is invalid or missing.
    """
    inputs = read_node_inputs(
        host,
        kubelet_config=options.kubelet_config,
        kubelet_version=options.kubelet_version,
        drift_tolerance=options.drift_tolerance,
    )
    validation = inputs.validation
    assert validation is not None  # noqa: S101  # None only for a log
    rebaselined = options.rebaselined
    if rebaselined is None:
        rebaselined = is_rebaselined(host)
    history = read_boots(host)
    boots, warning = history.boots, history.warning
    image_size = options.kernel_image_size
    try:
        forecast = forecast_reboot(
            validation, boots, next_image_bytes=image_size, rebaselined=rebaselined
        )
    except NothingCheckedError as error:
        raise error.locate(source=name) from None
    steps = prepare_reboot(
        forecast, validation, boots, next_image_bytes=image_size, rebaselined=rebaselined
    )
    return NodeForecast(
        name=name,
        forecast=forecast,
        steps=steps,
        access=NodeAccess(
            name=inputs.node_name,
            checkpoint=inputs.node_checkpoint,
            unit=inputs.unit,
            is_local=host.root == "/",
            flag_fields=fields_to_set_as_flags(validation.config),
        ),
        kubelet_version=validation.minor_version,
        rebaselined=rebaselined,
        checkpoint_path=inputs.checkpoint_path,
        pods=inputs.pod_names,
        warnings=(
            *validation.assumptions,
            *inputs.warnings,
            *filter(None, [warning]),
        ),
        boot_ids=tuple(boot.boot_id for boot in boots) or (name,),
    )
