"""Run every check that applies to a node's root directory or snapshot."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from attrs import evolve

from memqos import doctor
from memqos.adapters.errors import describe_error
from memqos.adapters.fs.files import MAX_LOG_BYTES, decode_log, read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.audit import AuditInput, read_audit_input, require_node
from memqos.adapters.node.capture_time import read_capture_time, read_uptime
from memqos.adapters.node.checkpoint_reader import is_talos, read_node_inputs
from memqos.adapters.node.checkpoint_report import node_access, report_node
from memqos.adapters.node.config_files import ConfigFiles
from memqos.adapters.node.kernel_log import KMSG, has_kernel_log, read_kernel_log
from memqos.adapters.node.kubelet_config import KubeletReader
from memqos.doctor import Area, AreaName, NodeDiagnosis
from memqos.errors import InputError, MemqosError
from memqos.findings import Status
from memqos.manifests.pod import Pod
from memqos.memory_qos.hierarchy import CgroupNames


if TYPE_CHECKING:
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.oom.postmortem.report import OOMAnalysis


# Every kill that reaches the kernel log has one of these words.
_MENTIONS_KILL = re.compile(r"\boom|kill(?:ed)? process|sigkill|out of memory")


def diagnose_node(
    host: Host,
    *,
    pods: tuple[Pod, ...] | None = None,
    kernel_log: str | None = None,
    kubelet_config: Sequence[str] = (),
    kubelet_version: int | None = None,
    hidden_pods: Collection[str] = (),
    program: Sequence[str] = (),
) -> tuple[NodeDiagnosis, CgroupNames | None]:
    """Check kubelet's startup, the next reboot, the cgroups and the kernel log of a node.

    An area whose input cannot be used is UNKNOWN, and does not stop the others.

    Args:
        host: The node.
        pods: The running pods, if known.
        kernel_log: A file to read instead of the node's kernel log. ``-`` is standard input.
        kubelet_config: Files to read instead of the node's configuration file.
        kubelet_version: The minor version, such as 37 for 1.37. None detects it.
        hidden_pods: The UIDs of pods to leave out.
        program: See `node_access`.

    Returns:
        The diagnosis, and the names of the cgroups if they could be read.

    Raises:
        HostIOError: The root does not exist.
    """
    host.check()
    kubelet = KubeletReader(host, kubelet_config, version=kubelet_version)
    startup, reboot = _check_kubelet(host, kubelet, program)
    try:
        inputs = _read_cgroups(host, kubelet, pods)
        require_node(host, inputs)
        audit, names = inputs.audit(hidden_pods=hidden_pods), inputs.names
    except MemqosError as error:
        cgroups, audit, names = _unreadable(AreaName.CGROUPS, error), None, None
    try:
        kills, analysis = _check_log(host, kernel_log, pods or (), audit)
    except MemqosError as error:
        kills, analysis = _unreadable(AreaName.OOM_KILLS, error), None
    if audit is not None:
        cgroups = doctor.cgroups_area(audit, analysis)
    if names is not None:
        findings = map(names.add_subject, kills.report.findings)
        kills = evolve(kills, report=evolve(kills.report, findings=findings))
    return NodeDiagnosis(areas=(startup, reboot, cgroups, kills), audit=audit), names


def _unreadable(name: AreaName, error: MemqosError) -> Area:
    return doctor.unreadable_area(name, describe_error(error))


def _read_cgroups(host: Host, kubelet: KubeletReader, pods: tuple[Pod, ...] | None) -> AuditInput:
    """Read the input of the audit. An unusable configuration must not hide a stall."""
    config, unchecked = None, []
    try:
        config = kubelet.config
    except MemqosError as error:
        unchecked.append(describe_error(error))
    inputs = read_audit_input(
        host, config=config, config_names=kubelet.files, pods=pods, kubelet_version=kubelet.version
    )
    return evolve(inputs, unchecked=(*inputs.unchecked, *unchecked))


def _check_kubelet(
    host: Host, kubelet: KubeletReader, program: Sequence[str]
) -> tuple[Area, Area]:
    """Return the areas for kubelet's startup now and after the next reboot."""
    try:
        inputs = read_node_inputs(host, kubelet)
        startup = doctor.startup_area(report_node(inputs, program=program))
    except MemqosError as error:
        return _unreadable(AreaName.STARTUP, error), _unreadable(AreaName.REBOOT, error)
    if inputs.validation is None or inputs.validation.settings.policy_name != "Static":
        return startup, doctor.NO_STATIC_POLICY
    if startup.report.status() is Status.FAIL:
        return startup, doctor.STARTUP_FAILS
    # Most nodes do not need these modules.
    from memqos.adapters.fleet.forecast import ForecastOptions, forecast_inputs  # noqa: PLC0415
    from memqos.memory_manager.reboot.report import report_forecasts  # noqa: PLC0415

    try:
        node = forecast_inputs(host.root, inputs, ForecastOptions())
        forecast = report_forecasts([evolve(node, access=node_access(inputs, program))])
        report = ConfigFiles(host, kubelet.files, node.access.flag_fields).add_locations(
            forecast.report
        )
    except MemqosError as error:
        return startup, _unreadable(AreaName.REBOOT, error)
    return startup, doctor.reboot_area(evolve(forecast, report=report))


def _check_log(
    host: Host, file: str | None, pods: Sequence[Pod], audit: Audit | None
) -> tuple[Area, OOMAnalysis | None]:
    if file is not None:
        text = decode_log(read_input(file, limit=MAX_LOG_BYTES), file)
        uptime = read_uptime(host)
    elif host.root == "/" or has_kernel_log(host):
        text = read_kernel_log(host)
        uptime = time.monotonic()  # Like the log's clock, it stops during a suspend.
        if not _MENTIONS_KILL.search(text.lower()):
            return doctor.NO_KILLS, None
    else:
        return doctor.NO_KERNEL_LOG, None
    from memqos.oom.postmortem.report import explain_oom  # noqa: PLC0415 - slow to import

    source = file or host.display(KMSG)
    try:
        analysis = explain_oom(
            text,
            pods,
            source=source,
            is_talos=is_talos(host, None),
            min_equals_max=doctor.min_equals_max(audit) if audit else None,
        )
    except InputError as error:
        raise error.locate(source=source) from None
    return doctor.oom_area(analysis, now=read_capture_time(host), uptime=uptime), analysis
