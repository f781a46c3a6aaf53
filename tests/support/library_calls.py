"""Answer memqos command lines with the public library alone.

Each function mirrors one command, and its parameters are that command's options. It reads files
with adapters, calls the library, and returns an `Expected`. It must not decide anything: if it
would have to copy a rule from the CLI, move that rule into the library.
"""

import json
from collections.abc import Callable, Iterable, Sequence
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
    read_recording,
)
from memqos.adapters.fleet.reader import Snapshot, find_inputs
from memqos.adapters.fs.files import decode_log, read_input
from memqos.adapters.fs.roots import open_host
from memqos.adapters.manifests import read_manifests
from memqos.adapters.node.boot_history import is_rebaselined
from memqos.adapters.node.cgroups import read_capture, read_facts, read_log_names
from memqos.adapters.node.checkpoint_reader import NodeInputs, read_node_inputs, read_pod_names
from memqos.adapters.node.memory import read_image
from memqos.cgroup import CgroupTree
from memqos.manifests import FieldValidation, ManifestReader, NodeFacts, Pod, resolve_node
from memqos.quantity import parse_quantity
from memqos.results import Advice


#: Whether the check passed (None if unknown), and a subset of the command's JSON output.
Expected = tuple[bool | None, dict[str, Any]]


def _manifests(*paths: str | None, **settings: Any) -> ManifestReader:
    reader = ManifestReader(**settings)
    read_manifests([path for path in paths if path], reader)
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
    overrides = NodeFacts(
        name=node,
        capacity_bytes=sizes.get("memory"),
        swap_bytes=sizes.get("swap"),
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
    return read_node_inputs(
        open_host(root),
        checkpoint=checkpoint,
        kubelet_config=kubelet_config.split(),
        kubelet_version=NodeFacts(kubelet_version=kubelet_version).minor_version,
        **options,
    )


def _validation_input(*paths: str, **options: Any) -> memory_manager.ValidationInput:
    inputs = _node_inputs(*paths, **options).validation
    assert inputs is not None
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


def _derive_tolerance(*, root: str) -> Expected:
    image = read_image(open_host(root))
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


def _forecast_reboot(*, root: str, rebaselined: bool = False, **options: Any) -> Expected:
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
    return forecast.outcome == "starts", {"nodes": [node]}


def _reserve_memory(*, root: str, pod_size: str | None = None, **options: Any) -> Expected:
    plan = memory_manager.plan_reservation(
        _validation_input(root=root, **options),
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
    validate: str = "warn",
    fail_on_unknown_kinds: bool = False,
    fail_on: str = "error",
    baseline: str | None = None,
    **node: Any,
) -> Expected:
    level = FieldValidation(validate)
    reader = _manifests(*paths, f, replicas=replicas, strict=fail_on_unknown_kinds, validate=level)
    config = read_kubelet_config(kubelet_config.split(), validate=level) or dict[str, Any]()
    plan = memory_qos.plan_cgroups(
        config, _node(**node), reader if paths or f else (), colocated=replicas
    )
    if diff or diff_version:
        config = read_kubelet_config(diff or ()) or config
        proposed = memory_qos.plan_cgroups(
            config, plan.node, plan.pods, kubelet_version=diff_version, colocated=replicas
        )
        plan = memory_qos.compare_plans(plan, proposed)
    findings, _ = memory_qos.apply_suppressions(plan.findings, _suppressions(plan.pods, baseline))
    fields = {
        "warnings": _findings(findings),
        "cgroups": _rows(plan.cgroups, "path files"),
        "skippedChecks": _rows(plan.skipped, "check needs"),
    }
    if plan.changes is not None:
        fields["changes"] = _rows(plan.changes, "path file when")
    return not memory_qos.failing_findings(findings, fail_on.split(",")), fields


def _compare_policies(*, f: str, kubelet_config: str = "", **node: Any) -> Expected:
    config = read_kubelet_config(kubelet_config.split())
    comparison = memory_qos.compare_policies(config or {}, _node(**node), _manifests(f))
    policies = [
        {"policy": effect.policy, "neverReclaimedBytes": effect.hard_bytes}
        for effect in comparison.effects
    ]
    return not comparison.startup_errors, {"policies": policies, "throttled": comparison.throttled}


def _audit_cgroups(
    *,
    root: str,
    f: str | None = None,
    kubelet_config: str = "",
    before: str | None = None,
    rollback: bool = False,
    fail_on: str = "error",
    baseline: str | None = None,
    **node: Any,
) -> Expected:
    host = open_host(root)
    tree = read_cgroups(host)
    pods = _manifests(f).require_running(f) if f else None
    audit = memory_qos.audit_cgroups(
        tree,
        read_kubelet_config(kubelet_config.split(), host=host),
        _node(read_facts(host), **node),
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


def _effective_protection(*, root: str) -> Expected:
    cgroups = memory_qos.effective_protection(read_cgroups(root))
    return True, {"cgroups": _rows(cgroups, "effective_min effective_low")}


def _measure_events(
    *, before: str, after: str, f: str | None = None, diff: str | None = None
) -> Expected:
    old, new = map(read_capture, (before, after))
    deltas = memory_qos.measure_events(old, new)
    findings = list(memory_qos.event_findings(deltas))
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


def _select_victim(*, root: str, **policy: Any) -> Expected:
    policy.pop("f", None)  # only supplies display names
    host = open_host(root)
    selection = oom.select_victim_in_tree(
        _oom_config(**policy), read_oom_tree(host), has_real_paths=not host.is_rounded
    )
    return True, {
        "victim": selection.victim and _fields(selection.victim, "path score"),
        "candidates": [
            {"path": item.path, "reason": item.eligibility} for item in selection.scored
        ],
    }


def _replay_oom(recording: str, *, diff: str | None = None, **policy: Any) -> Expected:
    policy.pop("f", None)  # only supplies display names

    def replay(config: oom.OOMConfig) -> dict[str, Any]:
        steps = oom.replay(config, read_recording(recording))
        return {
            "steps": [
                {"outcome": step.outcome, "victim": step.victim and step.victim.path}
                for step in steps
            ]
        }

    fields = replay(_oom_config(**policy))
    if diff is not None:
        fields["compared"] = replay(_oom_config(diff))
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
