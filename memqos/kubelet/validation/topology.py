"""Validate the Topology Manager's settings (NewPolicyOptions and NewManager in kubelet)."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from memqos.base._util import parse_int
from memqos.base.versions import NEWEST_KUBELET, Feature, kubelet_has
from memqos.base.wording import sentence
from memqos.errors import redact
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.sources.flags.values import GO_BOOLEANS
from memqos.kubelet.validation.choices import TOPOLOGY_POLICIES, TOPOLOGY_SCOPES
from memqos.kubelet.validation.rejections import describe_entries, reject, reject_choice
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as rules


DEFAULT_NUMA_LIMIT = 8

_STRATEGIES = ("none", "most-allocated", "least-allocated")
_OPTIONS_GATE = "TopologyManagerPolicyOptions"
_ALPHA_GATE = "TopologyManagerPolicyAlphaOptions"
_CLOSEST_OPTION = "prefer-closest-numa-nodes"
_LIMIT_OPTION = "max-allowable-numa-nodes"
_STRATEGY_OPTION = "numa-allocation-strategy"
_WEIGHTS_OPTION = "numa-score-weights"
_OPTION_FORM = f'{_CLOSEST_OPTION}: "true" or {_LIMIT_OPTION}: "16"'
# Matches "a.io/gpu", but not "gpu" or a name in the kubernetes.io domain.
_EXTENDED_RESOURCE = r"(?!requests\.|.*kubernetes\.io/)[a-z0-9][a-z0-9.-]*/[A-Za-z0-9][\w.-]*"
_SCORED_RESOURCE = f"cpu|memory|hugepages-.*|{_EXTENDED_RESOURCE}"
_WEIGHT = r"\+?0*([0-9]{1,2}|100)|-0+"  # "0" to "100", but not "101" or "-1"


def topology_errors(
    config: KubeletConfig, gates: Collection[str], minor_version: int
) -> Iterator[Finding]:
    """Validate the Topology Manager's policy, scope and policy options.

    The option ``max-allowable-numa-nodes`` is validated separately.
    """
    for field, value, choices in (
        ("topologyManagerPolicy", config.topology_manager_policy, TOPOLOGY_POLICIES),
        ("topologyManagerScope", config.topology_manager_scope, TOPOLOGY_SCOPES),
    ):
        if value not in choices:
            message = f'{field} is "{redact(value)}", but must be one of: {", ".join(choices)}'
            yield reject_choice(field, value, choices, message)
    options = config.topology_manager_policy_options
    if options and config.feature_gates.get(_OPTIONS_GATE) is False:
        message = f"topologyManagerPolicyOptions requires the feature gate {_OPTIONS_GATE}"
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            message,
            {"featureGates": {**config.feature_gates, _OPTIONS_GATE: True}},
        )
    if config.topology_manager_policy == "none":
        return
    problems = []
    valid = {}
    for name, value in options.items():
        if problem := _option_problem(name, value, gates, minor_version):
            problems.append(problem)
        else:
            valid[name] = value
    if problems:
        needs_only_gate = not any(
            _option_problem(name, value, [_ALPHA_GATE], minor_version)
            for name, value in options.items()
        )
        # A well-formed option that this version or its gates do not offer is itself the problem.
        unclear = (
            redact(name)
            for name, value in options.items()
            if name not in valid and _option_problem(name, value, [_ALPHA_GATE], NEWEST_KUBELET)
        )
        message = f"topologyManagerPolicyOptions is invalid. {' '.join(map(sentence, problems))}"
        yield reject(
            rules.MANAGER_POLICY_INVALID,
            message,
            {"topologyManagerPolicyOptions": valid or None},
            unless=(f"featureGates.{_ALPHA_GATE}",) if needs_only_gate else (),
            instruction=describe_entries("topologyManagerPolicyOptions", unclear, _OPTION_FORM),
        )


def numa_limit_error(
    config: KubeletConfig, minor_version: int, node_count: int = 1
) -> Finding | None:
    """Validate ``max-allowable-numa-nodes``, and check that it allows `node_count` NUMA nodes."""
    if config.topology_manager_policy == "none":
        return None
    is_configurable = kubelet_has(minor_version, Feature.NUMA_LIMIT_OPTION)
    options = config.topology_manager_policy_options if is_configurable else {}
    limit = options.get(_LIMIT_OPTION, str(DEFAULT_NUMA_LIMIT))
    is_number = re.fullmatch(r"\+?[0-9]{1,18}", limit)  # such as "16"
    if not is_number or parse_int(limit) < DEFAULT_NUMA_LIMIT:
        rule = rules.MANAGER_POLICY_INVALID
        message = f"{_LIMIT_OPTION} must be an integer of at least {DEFAULT_NUMA_LIMIT}"
    elif node_count > parse_int(limit):
        rule = rules.NUMA_NODE_LIMIT
        message = (
            f"this machine has {node_count} NUMA nodes, but the Topology Manager allows "
            f"only {limit} ({_LIMIT_OPTION})"
        )
    else:
        return None
    if not is_configurable:
        return reject(rule, message, {"topologyManagerPolicy": "none"})
    raised = {**options, _LIMIT_OPTION: str(max(node_count, DEFAULT_NUMA_LIMIT))}
    side_effects: tuple[str, ...] = ()
    if node_count > DEFAULT_NUMA_LIMIT:
        side_effects = ("With more than 8 NUMA nodes, pod admission might become slow.",)
    fields = {"topologyManagerPolicyOptions": raised}
    unless = (f"topologyManagerPolicyOptions.{_LIMIT_OPTION}",)
    instruction = None if is_number else f'Set {_LIMIT_OPTION} to an integer such as "16".'
    return reject(
        rule, message, fields, side_effects=side_effects, unless=unless, instruction=instruction
    )


def _option_problem(
    name: str, value: str, gates: Collection[str], minor_version: int
) -> str | None:
    if name == _LIMIT_OPTION and kubelet_has(minor_version, Feature.NUMA_LIMIT_OPTION):
        return None
    if name == _CLOSEST_OPTION:
        return None if value in GO_BOOLEANS else f"{name} must be true or false"
    if minor_version > NEWEST_KUBELET:
        return None
    is_alpha = name in (_STRATEGY_OPTION, _WEIGHTS_OPTION)
    if not is_alpha or not kubelet_has(minor_version, Feature.NUMA_SCORING):
        return f'the option "{redact(name)}" is unknown to kubelet 1.{minor_version}'
    if _ALPHA_GATE not in gates:
        return f"{name} requires the feature gate {_ALPHA_GATE}"
    if name == _STRATEGY_OPTION and value not in _STRATEGIES:
        return f"{name} must be one of: {', '.join(_STRATEGIES)}"
    if name == _WEIGHTS_OPTION and not _are_weights(value):
        return f"{name} must list distinct resources with weights from 0 to 100, such as cpu=3"
    return None


def _are_weights(text: str) -> bool:
    entries = [entry.partition("=") for entry in text.split(",") if entry.strip()]
    weights = {resource.strip(): weight.strip() for resource, _, weight in entries}
    return len(weights) == len(entries) and all(
        re.fullmatch(_SCORED_RESOURCE, resource) and re.fullmatch(_WEIGHT, weight)
        for resource, weight in weights.items()
    )
