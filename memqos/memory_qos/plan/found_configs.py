"""Check the kubelet configurations that are among the manifests, and that the plan does not use.

If the plan has a configuration, such an object is for another pool of nodes, and is checked by
itself. If it has none, the pods were planned with kubelet's defaults although the input shows
other settings, so the result is also left open if those can change the plan.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from memqos.base.wording import sentence
from memqos.cgroup.drivers import Driver
from memqos.errors import InputError
from memqos.formats.documents import wrap_mapping
from memqos.kubelet.config import QOS_GATE, KubeletConfig, with_source
from memqos.kubelet.sources.files.loader import as_config
from memqos.kubelet.sources.files.objects import extract_settings
from memqos.kubelet.sources.settings.fragment import KUBEADM_KINDS
from memqos.kubelet.sources.settings.overrides import is_drop_in
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts
from memqos.manifests.unknown_input import KubeletObject
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.change.setting_changes import setting_changes
from memqos.memory_qos.plan.node.planner import draft_plan
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.report import Report
from memqos.reporting.rules.manifests import NOT_CHECKED
from memqos.reporting.rules.memory_qos import INVALID_KUBELET_CONFIG


_EMPTY_FOR_TALOS = {"apiVersion": "v1alpha1", "kind": "KubeletConfig"}


def check_found_configs(
    targets: Iterable[ManifestSet],
    minor_version: int | None,
    driver: Driver | None,
    *,
    has_config: bool,
) -> Report:
    """Check each configuration in the targets. `has_config` says whether the plan has one.

    `driver` is the one that the user has named. It does not apply to another pool.
    """
    driver = None if has_config else driver
    findings: list[Finding] = []
    for target in targets:
        for source in target.config_files:
            for objects in _configurations(target.kubelet_objects.get(source, ())):
                findings += _check(objects, minor_version, driver, has_config=has_config)
    return Report(findings=findings)


def _configurations(objects: Sequence[KubeletObject]) -> list[Sequence[KubeletObject]]:
    """Group the objects of a file. Those of kubeadm describe one node, and others one each."""
    if any(item.body.get("kind") in KUBEADM_KINDS for item in objects):
        return [objects]
    return [[item] for item in objects]


def _check(
    objects: Sequence[KubeletObject],
    minor_version: int | None,
    driver: Driver | None,
    *,
    has_config: bool,
) -> Iterator[Finding]:
    body, location = objects[0].body, objects[0].location
    is_running = "kubeletconfig" in body  # A kubelet already runs with a saved /configz.
    if is_running and has_config:
        return

    if "kind" in body:
        body = {"kind": "List", "items": [item.body for item in objects]}
    try:
        if extract_settings([wrap_mapping(body, location.file)]) is None:
            return  # For example, an OpenShift KubeletConfig has only a log level.
        config = as_config(body)
        # Another file can supply what a drop-in, or a file of Talos, k3s or RKE2, lacks.
        if "kind" not in body or is_drop_in(location.file, ()):
            config = with_source(config, is_partial=True, is_pool=False)
        plan = draft_plan(config, NodeFacts(), (), kubelet_version=minor_version, driver=driver)
    except InputError as error:
        yield _not_used(location) if is_running else _inconclusive(location, error.message)
        return

    for failure in () if is_running else plan.report.failures():
        yield Finding(
            rule=INVALID_KUBELET_CONFIG,
            message=failure.message,
            advice=fix(failure.advice.explanation, side_effects=failure.advice.side_effects),
            pod=location.file,
            setting=failure.setting,
            location=location,
            evidence={"reason": failure.code},
        )
    doubts = [note.message for note in plan.report.unchecked]
    doubts += [finding.message for finding in plan.report.open_findings]
    if not has_config and (doubts or _can_change_plan(plan, driver)):
        yield _not_used(location)
    elif doubts:
        yield _inconclusive(location, doubts[0])


def _can_change_plan(plan: Plan, driver: Driver | None) -> bool:
    """Return whether the plan for a file differs from that for the same file without settings."""
    config = plan.config.kubelet
    # Talos adds defaults of its own, which are not what the file states.
    empty = as_config(_EMPTY_FOR_TALOS) if config.source.is_talos else KubeletConfig()
    empty = with_source(empty, added_reservations=config.source.added_reservations)
    default = draft_plan(
        empty, NodeFacts(), (), kubelet_version=plan.config.minor_version, driver=driver
    )
    if not (plan.has_values and default.has_values):
        return True
    return _effects(plan) != _effects(default) or bool(setting_changes(default, plan))


def _effects(plan: Plan) -> tuple[object, ...]:
    """Return what decides the values and findings of pods, besides the `setting_changes`."""
    config = plan.config
    return (
        (config.enabled, config.factor, config.policy),
        config.kubelet.feature_gates.get(QOS_GATE),  # Before 1.37, this alone throttles pods.
        (config.pod_level_resources, config.dra_memory),
        (config.kubelet.memory_available, plan.driver),
        {finding.code for finding in plan.report.findings},
    )


def _not_used(location: Location) -> Finding:
    return Finding(
        rule=NOT_CHECKED,
        message="This file configures kubelet, but the pods were planned with kubelet's defaults.",
        summary="the plan does not use a kubelet configuration that is among the manifests",
        predicate="has kubelet settings that the plan does not use",
        advice=fix(
            "In .memqos.yaml, set kubelet-config to the file for the nodes that run these pods. "
            "If that file is a template, render it first."
        ),
        pod=location.file,
        location=location,
        evidence={"reason": "unused-kubelet-config"},
    )


def _inconclusive(location: Location, reason: str) -> Finding:
    return Finding(
        rule=NOT_CHECKED,
        message=sentence(f"This kubelet configuration was not checked: {reason}"),
        summary="a kubelet configuration among the manifests could not be checked",
        predicate="has kubelet settings that could not be checked",
        advice=fix(
            "Check the complete, rendered configuration with 'memqos validate-checkpoint', and "
            "then accept this finding."
        ),
        pod=location.file,
        location=location,
        evidence={"reason": "inconclusive-kubelet-config"},
    )
