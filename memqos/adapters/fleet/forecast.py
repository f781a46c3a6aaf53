"""Read nodes or snapshots, and forecast their next reboot."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Sequence
from functools import partial

from attrs import evolve, frozen

from memqos.adapters.fleet.reader import (
    Input,
    UnusablePath,
    available_cores,
    find_inputs,
    read_inputs,
)
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.boot_history import is_rebaselined, read_boots
from memqos.adapters.node.checkpoint_reader import NodeInputs, read_node_inputs
from memqos.adapters.node.config_files import ConfigFiles
from memqos.adapters.node.kubelet_config import KubeletReader
from memqos.errors import InputError, MemqosError
from memqos.findings import Note
from memqos.kubelet.edits import fields_to_set_as_flags
from memqos.manifests.pod import Pod
from memqos.memory_manager.reboot.forecast import forecast_reboot, prepare_reboot
from memqos.memory_manager.reboot.report import NodeForecast, RebootForecast, report_forecasts
from memqos.memory_manager.remediation.steps import NodeAccess
from memqos.memory_manager.validate import NothingCheckedError, predict_startup, startup_doubt
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.results import MissingInputError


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


def forecast_fleet(names: Iterable[str], options: ForecastOptions) -> Generator[NodeForecast]:
    """Forecast the next reboot for each snapshot, and yield the results in input order.

    Raises:
        HostIOError: A worker process was killed, or could not be started.
    """
    inputs = (item for name in names for item in find_inputs(name))
    return read_inputs(partial(_forecast_input, options=options), inputs, jobs=available_cores())


def _forecast_input(item: Input, options: ForecastOptions) -> NodeForecast:
    if isinstance(item, UnusablePath):
        return NodeForecast(name=item.path, error=item.message)
    try:
        report = forecast_node(item.path, open_host(item.path), options)
    except Exception as error:  # noqa: BLE001  # one bad snapshot must not stop the others
        return _without_forecast(item.path, error)
    if report.forecast is not None and report.forecast.is_config_only:
        return NodeForecast(name=item.path, error=f"{item.path}: the snapshot has no NUMA nodes")
    return report


def _without_forecast(name: str, error: Exception) -> NodeForecast:
    needs = error.needs if isinstance(error, MissingInputError) else None
    return NodeForecast(name=name, error=_describe_failure(name, error), needs=needs)


def _describe_failure(name: str, error: Exception) -> str:
    """Format the error for one node, labeling unexpected exceptions as internal errors."""
    if isinstance(error, InputError):
        return str(error.locate(source=name))
    if isinstance(error, MemqosError):
        return str(error)
    return f"{name}: internal error: {type(error).__name__}: {error}"


def forecast_node(name: str, host: Host, options: ForecastOptions) -> NodeForecast:
    """Read the node at `host` and forecast its next reboot. `name` labels the result.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A required input is invalid or missing, and kubelet is not known to fail now.
    """
    kubelet = KubeletReader(host, options.kubelet_config, version=options.kubelet_version)
    inputs = read_node_inputs(host, kubelet, drift_tolerance=options.drift_tolerance)
    try:
        return forecast_inputs(name, inputs, options)
    except InputError as error:
        # A forecast needs more data, whose absence must not hide a kubelet that is already down.
        if not _fails_now(inputs):
            raise
        return evolve(
            _without_forecast(name, error),
            starts_now=False,
            checkpoint_path=inputs.checkpoint_path,
            boot_ids=tuple(boot.boot_id for boot in read_boots(host).boots) or (name,),
        )


def _fails_now(inputs: NodeInputs) -> bool:
    try:
        return not predict_startup(inputs.require_validation()).starts
    except InputError:
        return False


def forecast_inputs(name: str, inputs: NodeInputs, options: ForecastOptions) -> NodeForecast:
    """Like `forecast_node`, for a node whose checkpoint and configuration were already read."""
    host, validation = inputs.host, inputs.require_validation()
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
    notes = [*validation.notes, *inputs.notes]
    if warning:
        notes.append(Note(warning, cause="the boot record is damaged or unreadable"))
    return NodeForecast(
        name=name,
        forecast=forecast,
        starts_now=forecast.decision.starts,
        steps=steps,
        access=NodeAccess(
            name=inputs.node_name,
            checkpoint=inputs.node_checkpoint,
            unit=inputs.unit,
            is_talos=inputs.is_talos,
            is_local=host.root == "/",
            flag_fields=fields_to_set_as_flags(validation.config),
            shows_flags=inputs.shows_flags,
        ),
        kubelet_version=validation.minor_version,
        rebaselined=rebaselined,
        checkpoint_path=inputs.checkpoint_path,
        pods=inputs.pod_names,
        notes=tuple(notes),
        doubt=startup_doubt(validation),
        boot_ids=tuple(boot.boot_id for boot in boots) or (name,),
    )


def report_fleet(
    forecasts: Iterable[NodeForecast],
    options: ForecastOptions,
    *,
    host: Host | None = None,
    pods: Sequence[Pod] | None = None,
) -> RebootForecast:
    """Report the latest forecast of each node. For a single node, also locate the findings.

    Args:
        forecasts: The results of `forecast_fleet` or `forecast_node`.
        options: The options that they were made with.
        host: The node, if it is already open.
        pods: The running pods, whose names replace those that were found on the nodes.

    Raises:
        InputError: There is only one node, and nothing is known about it.
    """
    nodes = list(forecasts)
    if pods is not None:
        names = name_cgroups((), pods).pods
        nodes = [evolve(node, pods=names) for node in nodes]
    result = report_forecasts(nodes)
    if len(result.nodes) != 1:
        return result
    (node,) = result.nodes
    if node.starts_now is None and (error := node.unchecked):
        if error.needs:
            raise MissingInputError(error.needs, error.message)
        raise InputError(error.message)
    if not result.report.findings:
        return result
    files = ConfigFiles(
        host or open_host(node.name), options.kubelet_config, node.access.flag_fields
    )
    return evolve(result, report=files.add_locations(result.report))
