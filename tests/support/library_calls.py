"""Answer memqos command lines with the public library alone.

Each function mirrors one command, and its parameters are that command's options. It reads files
with adapters, calls the library, and returns an `Expected`. It must not decide anything: if it
would have to copy a rule from the CLI, move that rule into the library.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from attrs import evolve

from memqos import memory_manager, memory_qos, oom
from memqos.adapters import (
    read_boots,
    read_cgroups,
    read_kubelet_config,
    read_oom_tree,
)
from memqos.adapters.fleet.reader import Snapshot, find_inputs
from memqos.adapters.fs.files import decode_log, read_input
from memqos.adapters.fs.roots import open_host
from memqos.adapters.manifests import read_incrementally
from memqos.adapters.node.boot_history import is_rebaselined
from memqos.adapters.node.cgroups import check_v2, read_capture, read_facts, read_log_names
from memqos.adapters.node.checkpoint_reader import (
    NodeInputs,
    read_node_inputs,
    read_pod_names,
    read_reservation_input,
)
from memqos.adapters.node.memory import read_image, read_image_file
from memqos.adapters.oom.reader import RecordingLimits, read_history
from memqos.cgroup import CgroupTree
from memqos.errors import InputError
from memqos.formats.duration import parse_duration
from memqos.kubelet import KubeletConfig
from memqos.kubelet.flags import parse_flags
from memqos.manifests import FieldValidation, ManifestReader, NodeFacts, Pod, resolve_node
from memqos.quantity import parse_quantity
from memqos.results import Advice


#: Whether the check passed (None if unknown), and a subset of the command's JSON output.
Expected = tuple[bool | None, dict[str, Any]]
UNKNOWN_CONFIG = KubeletConfig(is_partial=True)


def _manifests(*paths: str | None, allow_empty: bool = False, **settings: Any) -> ManifestReader:
    reader = ManifestReader(**settings)
    list(read_incrementally(filter(None, paths), reader, allow_empty=allow_empty))
    return reader


def _node(
    detected: NodeFacts | None = None,
    /,
    *,
    node: str | None = None,
    node_file: str | None = None,
    capacity: str = "",
    page_size: str = "4096",
    kernel: str | None = None,
    kubelet_version: str | None = None,
) -> NodeFacts:
    pairs = [item.rpartition("=") for item in capacity.split(",") if item]
    sizes = {name or "memory": parse_quantity(size).value for name, _, size in pairs}
    hugepages = {name: size for name, size in sizes.items() if name.startswith("hugepages-")}
    overrides = NodeFacts(
        name=node,
        capacity_bytes=sizes.get("memory"),
        swap_bytes=sizes.get("swap"),
        hugepage_bytes=sum(hugepages.values()) if hugepages else None,
        hugepages_by_size=tuple(hugepages.items()) or None,
        page_size=int(page_size),
        kernel=kernel,
        kubelet_version=kubelet_version,
    )
    return resolve_node(_manifests(node_file).nodes, overrides, detected=detected)[0]


def _node_inputs(
    checkpoint: str | None = None,
    *,
    root: str = "/",
    kubelet_config: str = "",
    kubelet_version: str | None = None,
    **options: Any,
) -> NodeInputs:
    flag_names = options.keys() & {"feature_gates", "system_reserved"}
    flags = {name.replace("_", "-"): [options.pop(name)] for name in flag_names}
    return read_node_inputs(
        open_host(root),
        flags=parse_flags(flags),
        checkpoint=checkpoint,
        kubelet_config=kubelet_config.split(),
        kubelet_version=NodeFacts(kubelet_version=kubelet_version).minor_version,
        **options,
    )


def _validation_input(*paths: str, **options: Any) -> memory_manager.ValidationInput:
    inputs = _node_inputs(*paths, **options).validation
    if inputs is None:
        raise InputError("file is a kubelet log")
    return inputs


def _cgroup_names(
    root: str, pods: Sequence[Pod] | None, *trees: CgroupTree
) -> memory_qos.CgroupNames:
    paths = [cgroup.path for tree in trees for cgroup in tree.cgroups]
    return memory_qos.name_cgroups(paths, pods, read_log_names(open_host(root)))


def _suppressions(pods: Sequence[Pod], baseline: str | None) -> memory_qos.Suppressions:
    file = Path(".memqos.yaml")
    settings = yaml.safe_load(file.read_bytes()) if file.exists() else {}
    suppressions = memory_qos.Suppressions(
        rules=memory_qos.parse_ignore_rules(settings.get("ignore"), file.name),
        annotations=memory_qos.parse_ignore_annotations(pods)[0],
    )
    if baseline is None:
        return suppressions
    document = json.loads(read_input(baseline))
    return evolve(suppressions, baseline=memory_qos.parse_baseline([document]))


def _oom_config(
    config: str | None = None,
    *,
    config_patch: str = "",
    talos_version: str | None = None,
    **overrides: Any,
) -> oom.OOMConfig:
    source = read_input(config) if config else None
    patches = map(read_input, config_patch.split())
    return oom.parse_config(source, patches=patches, talos=talos_version, **overrides)


def _fields(record: object, names: str) -> dict[str, Any]:
    return {name: getattr(record, name) for name in names.split()}


def _rows(records: Iterable[object], names: str) -> list[dict[str, Any]]:
    return [_fields(record, names) for record in records]


def _advice(advice: Advice) -> dict[str, Any]:
    steps = [
        {"description": step.description, "fields": (step.edit and step.edit.fields) or None}
        for step in advice.steps
    ]
    return _fields(advice, "type explanation side_effects") | {"steps": steps}


def _findings(findings: Iterable[memory_qos.Finding]) -> list[dict[str, Any]]:
    return [
        _fields(item, "code severity message") | {"next": _advice(item.advice)}
        for item in findings
    ]


def _remedy(remedy: memory_manager.Remedy) -> dict[str, Any]:
    return _fields(remedy, "action explanation") | {"kubeletConfiguration": remedy.fields or None}


def _validation(
    result: memory_manager.ValidationResult, remedy: memory_manager.Remedy
) -> dict[str, Any]:
    return _fields(result, "verdict reason") | {
        "next": _remedy(remedy),
        "skippedChecks": _rows(result.skipped, "check needs"),
    }


def _derive_tolerance(*, root: str = "/", iomem: str | None = None) -> Expected:
    image = read_image_file(iomem) if iomem else read_image(open_host(root))
    return image.tolerance_bytes is not None, _fields(image, "status tolerance_bytes")


def _validate_checkpoint(*paths: str, first_start: bool = False, **options: Any) -> Expected:
    node = _node_inputs(*paths, first_start=first_start, **options)
    if node.validation is None:
        diagnosis = memory_manager.explain_log(node.log or "", node.image)
        return diagnosis.decision.starts, _validation(diagnosis.decision, diagnosis.advice)
    result = memory_manager.validate_checkpoint(node.validation, first_start=first_start)
    return result.starts, _validation(result, memory_manager.advise(node.validation, result))


def _rebaseline_checkpoint(*paths: str, write: bool = False, **options: Any) -> Expected:
    inputs = _validation_input(*paths, **options)
    update = memory_manager.rebaseline(inputs)
    return update.refusal is None, {
        **_validation(update.decision, memory_manager.advise(inputs, update.decision)),
        "changes": _rows(update.changes, "path recorded now"),
        "written": write and update.checkpoint is not None,
    }


def _forecast_reboot(root: str, *, rebaselined: bool = False, **options: Any) -> Expected:
    inputs = _validation_input(root=root, **options)
    boots = read_boots(root).boots
    rebaselined = rebaselined or is_rebaselined(open_host(root))
    forecast = memory_manager.forecast_reboot(inputs, boots, rebaselined=rebaselined)
    steps = memory_manager.prepare_reboot(forecast, inputs, boots, rebaselined=rebaselined)
    node = {
        "outcome": forecast.outcome,
        "landings": _rows(forecast.placements, "numa_node outcome reason"),
        "next": list(map(_remedy, steps)),
    }
    return memory_manager.forecasts_pass([forecast]), {"nodes": [node]}


def _reserve_memory(
    *,
    root: str = "/",
    pod_size: str | None = None,
    kubelet_config: str = "",
    kubelet_version: str | None = None,
    machine_info: str | None = None,
) -> Expected:
    inputs = read_reservation_input(
        open_host(root),
        kubelet_config=kubelet_config.split(),
        kubelet_version=NodeFacts(kubelet_version=kubelet_version).minor_version,
        machine_info=machine_info,
        with_checkpoint=pod_size is not None,
    )
    plan = memory_manager.plan_reservation(
        inputs,
        requests=memory_manager.parse_requests(pod_size) if pod_size else None,
        pod_names=read_pod_names(open_host(root)),
    )
    return plan.accepted, {
        "kubeletConfiguration": plan.reservation.fields,
        "pod": plan.admission and _fields(plan.admission, "admitted numa_nodes message"),
        "next": plan.rollout and _remedy(plan.rollout),
        "warnings": plan.warnings,
    }


def _report_drift(*paths: str, **options: Any) -> Expected:
    roots = [
        item.path for path in paths for item in find_inputs(path) if isinstance(item, Snapshot)
    ]
    nodes = [
        memory_manager.node_result(root, _validation_input(root=root, **options)) for root in roots
    ]
    return memory_manager.report_drift(nodes).passed, {
        "nodes": _rows(nodes, "name verdict reason")
    }


def _plan_cgroups(
    *paths: str,
    f: str | None = None,
    kubelet_config: str = "",
    diff: str | None = None,
    diff_version: str | None = None,
    replicas: bool = False,
    allow_empty: bool = False,
    validate: str = "warn",
    fail_on_unknown_kinds: bool = False,
    fail_on: str = "error",
    baseline: str | None = None,
    **node: Any,
) -> Expected:
    level = FieldValidation(validate)
    reader = _manifests(
        *paths,
        f,
        allow_empty=allow_empty,
        replicas=replicas,
        strict=fail_on_unknown_kinds,
        validate=level,
    )
    config = read_kubelet_config(kubelet_config.split(), validate=level) or UNKNOWN_CONFIG
    plan = memory_qos.plan_cgroups(
        config,
        _node(**node),
        reader if paths or f else (),
        colocated=replicas,
        allow_empty=allow_empty,
    )
    if diff or diff_version:
        config = read_kubelet_config(diff or ()) or config
        proposed = memory_qos.plan_cgroups(
            config, plan.node, plan.pods, kubelet_version=diff_version, colocated=replicas
        )
        plan = memory_qos.compare_plans(plan, proposed)
    findings, _ = memory_qos.apply_suppressions(plan.findings, _suppressions(plan.pods, baseline))
    fields = {
        "warnings": _findings(memory_qos.expand_findings(findings)),
        "cgroups": _rows(plan.cgroups, "path files"),
        "skippedChecks": _rows(plan.skipped, "check needs"),
    }
    if plan.changes is not None:
        fields["changes"] = _rows(plan.changes, "path file when")
    return not memory_qos.failing_findings(findings, fail_on.split(",")), fields


def _compare_policies(*, f: str, kubelet_config: str = "", **node: Any) -> Expected:
    config = read_kubelet_config(kubelet_config.split())
    comparison = memory_qos.compare_policies(
        config or UNKNOWN_CONFIG, _node(**node), _manifests(f)
    )
    policies = [
        {"policy": effect.policy, "neverReclaimedBytes": effect.hard_bytes}
        for effect in comparison.effects
    ]
    return not comparison.startup_errors, {"policies": policies, "throttled": comparison.throttled}


def _audit_cgroups(
    *,
    root: str = "/",
    cgroup_root: str | None = None,
    f: str | None = None,
    kubelet_config: str = "",
    before: str | None = None,
    rollback: bool = False,
    fail_on: str = "error",
    baseline: str | None = None,
    **node: Any,
) -> Expected:
    host = None if cgroup_root else open_host(root)
    tree = read_cgroups(host or root, root=cgroup_root)
    pods = _manifests(f).require_running(f) if f else None
    audit = memory_qos.audit_cgroups(
        tree,
        read_kubelet_config(kubelet_config.split(), host=host),
        _node(read_facts(host) if host else None, **node),
        pods,
        before=read_capture(before) if before else None,
        rollback=rollback,
    )
    findings, _ = memory_qos.apply_suppressions(
        audit.findings, _suppressions(pods or (), baseline), _cgroup_names(root, pods, tree).labels
    )
    fields = {
        "findings": _findings(memory_qos.expand_findings(findings)),
        "skippedChecks": _rows(audit.skipped, "check needs"),
    }
    return evolve(audit, findings=findings).passes(fail_on.split(",")), fields


def _effective_protection(*, root: str = "/", cgroup_root: str | None = None) -> Expected:
    check_v2(open_host(root), root=cgroup_root)
    cgroups = memory_qos.effective_protection(read_cgroups(root, root=cgroup_root))
    return True, {"cgroups": _rows(cgroups, "effective_min effective_low")}


def _measure_events(
    *,
    root: str = "/",
    before: str = "",
    after: str = "",
    f: str | None = None,
    diff: str | None = None,
) -> Expected:
    old, new = (read_capture(path) if path else read_cgroups(root) for path in (before, after))
    deltas = memory_qos.measure_events(old, new)
    findings = list(memory_qos.expand_findings(memory_qos.event_findings(deltas)))
    comparison = None
    if diff is not None:
        pods = _manifests(f).require_running(f) if f else None
        names = _cgroup_names(after, pods, old, new)
        comparison = memory_qos.compare_measurements(
            memory_qos.parse_measurement(read_input(diff), diff),
            memory_qos.measure_workloads(old, new, names, pods or ()),
        )
    return memory_qos.measurement_passes(findings, comparison), {
        "cgroups": [
            {"findings": _findings(item for item in findings if item.path == path)}
            for path in deltas
        ],
        "comparison": comparison
        and {"containers": _rows(comparison.containers, "change caveats")},
    }


def _check_oom_config(file: str, *, fail_on: str = "error", **policy: Any) -> Expected:
    try:
        warnings = list(oom.lint_config(_oom_config(file, **policy)))
    except oom.ConfigError as error:
        return False, {"errors": _rows(error.problems, "field message")}
    except oom.UnsupportedExpressionError as error:
        return None, {"unsupported": _rows(error.problems, "field message")}
    has_failures = any(warning.matches(fail_on.split(",")) for warning in warnings)
    return not has_failures, {"warnings": _rows(warnings, "code message fix")}


def _list_killable(*, f: str, protect: str = "", **policy: Any) -> Expected:
    pods = oom.find_killable(
        _oom_config(**policy), [item.pod for item in _manifests(f).workloads()]
    )
    has_violations = any(pod.violates(protect.split()) for pod in pods)
    return not has_violations, {"pods": _rows(pods, "pod eligible order reason remedy")}


def _select_victim(*, root: str = "/", cgroup_root: str | None = None, **policy: Any) -> Expected:
    policy.pop("f", None)  # only supplies display names
    host = open_host(root)
    selection = oom.select_victim_in_tree(
        _oom_config(**policy),
        read_oom_tree(host, root=cgroup_root),
        has_real_paths=not host.is_rounded,
    )
    return True, {
        "victim": selection.victim and _fields(selection.victim, "path score"),
        "candidates": [
            {"path": item.path, "reason": item.eligibility} for item in selection.scored
        ],
    }


def _replay_oom(
    recording: str,
    *,
    diff: str | None = None,
    interval: str | None = None,
    time_since_trigger: str | None = None,
    runtime_cgroup: str = "",
    sum_children: bool | None = None,
    follow_kills: bool = False,
    max_size: str = "512Mi",
    max_samples: str = "200000",
    **policy: Any,
) -> Expected:
    policy.pop("f", None)  # only supplies display names
    interval_ns = parse_duration(interval) if interval else None
    configs = [_oom_config(interval_ns=interval_ns, **policy)]
    if diff is not None:
        configs.append(_oom_config(diff, interval_ns=interval_ns))
    limits = RecordingLimits(parse_quantity(max_size).value, int(max_samples))
    history = read_history(recording, limits, on_truncated=print)
    if isinstance(history, tuple):
        cycles = [
            [oom.evaluate_action(config, action) for config in configs] for action in history
        ]
        return True, {"actions": [{"verdicts": _rows(row, "outcome error")} for row in cycles]}

    samples = list(history)
    runtime = tuple(runtime_cgroup.removeprefix("/sys/fs/cgroup/").split())

    def replay(config: oom.OOMConfig) -> dict[str, Any]:
        steps = oom.replay(
            config,
            samples,
            layout=partial(oom.detect_layout, runtime=runtime, summed=sum_children),
            since_trigger_ns=parse_duration(time_since_trigger) if time_since_trigger else None,
            follow_kills=follow_kills,
        )
        return {
            "steps": [
                {"outcome": step.outcome, "victim": step.victim and step.victim.path}
                for step in steps
            ]
        }

    fields = replay(configs[0])
    if diff is not None:
        fields["compared"] = replay(configs[1])
    return True, fields


def _explain_oom(log: str, *, f: str | None = None) -> Expected:
    report = oom.explain_oom(decode_log(read_input(log), log), _manifests(f).running())
    fields: dict[str, Any] = {"kills": [], "withoutVictim": [], "notes": report.notes}
    for item in report.events:
        key = "withoutVictim" if item.event.outcome is oom.KillOutcome.NO_VICTIM else "kills"
        diagnoses = [
            _fields(diagnosis, "code certain") | {"advice": _advice(diagnosis.advice)}
            for diagnosis in item.diagnoses
        ]
        fields[key].append(_fields(item, "cause workload message") | {"diagnoses": diagnoses})
    return bool(report.events), fields


COMMANDS: dict[str, Callable[..., Expected]] = {
    "audit-cgroups": _audit_cgroups,
    "check-oom-config": _check_oom_config,
    "compare-policies": _compare_policies,
    "derive-tolerance": _derive_tolerance,
    "effective-protection": _effective_protection,
    "explain-oom": _explain_oom,
    "forecast-reboot": _forecast_reboot,
    "list-killable": _list_killable,
    "measure-events": _measure_events,
    "plan-cgroups": _plan_cgroups,
    "rebaseline-checkpoint": _rebaseline_checkpoint,
    "replay-oom": _replay_oom,
    "report-drift": _report_drift,
    "reserve-memory": _reserve_memory,
    "select-victim": _select_victim,
    "validate-checkpoint": _validate_checkpoint,
}
