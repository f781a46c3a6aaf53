"""Validate the Topology Manager's settings (NewPolicyOptions in kubelet)."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from memqos._util import nearest, parse_int
from memqos.formats.fields import redact
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.error import INVALID, ConfigError, reject
from memqos.versions import NEWEST_KUBELET


_CODE = "manager-policy-invalid"
_POLICIES = ("none", "best-effort", "restricted", "single-numa-node")
_SCOPES = ("container", "pod")
_CLOSEST_OPTION = "prefer-closest-numa-nodes"
_LIMIT_OPTION = "max-allowable-numa-nodes"
_MIN_NUMA_LIMIT = 8
_GO_BOOLEAN = "[01tTfF]|true|True|TRUE|false|False|FALSE"


def topology_errors(
    config: KubeletConfig, gates: Collection[str], minor_version: int
) -> Iterator[ConfigError]:
    """Validate the policy, the scope and the policy options. Alpha options are not validated."""
    for field, value, choices in (
        ("topologyManagerPolicy", config.topology_manager_policy, _POLICIES),
        ("topologyManagerScope", config.topology_manager_scope, _SCOPES),
    ):
        if value not in choices:
            message = f'{INVALID}{field} "{redact(value)}" must be one of: {", ".join(choices)}'
            yield ConfigError(
                _CODE, message, {field: nearest(value.lower(), choices) or choices[0]}
            )
    if config.topology_manager_policy == "none":
        return
    may_have_others = (
        "TopologyManagerPolicyAlphaOptions" in gates or minor_version > NEWEST_KUBELET
    )
    problems = []
    valid = {}
    for name, value in config.topology_manager_policy_options.items():
        if name == _CLOSEST_OPTION and not re.fullmatch(_GO_BOOLEAN, value):
            problems.append(f"{name} must be true or false")
        elif name in (_CLOSEST_OPTION, _LIMIT_OPTION) or may_have_others:
            valid[name] = value
        else:
            problems.append(f'"{redact(name)}" is unknown, or requires a disabled feature gate')
    if problems:
        message = f"topologyManagerPolicyOptions: {'; '.join(problems)}"
        yield reject(_CODE, message, topologyManagerPolicyOptions=valid or None)


def numa_limit_errors(config: KubeletConfig) -> Iterator[ConfigError]:
    """Validate ``max-allowable-numa-nodes`` for a machine whose NUMA nodes are unknown."""
    options = dict(config.topology_manager_policy_options)
    limit = options.pop(_LIMIT_OPTION, None)
    if limit is None or config.topology_manager_policy == "none":
        return
    if not re.fullmatch(r"\+?[0-9]{1,18}", limit) or parse_int(limit) < _MIN_NUMA_LIMIT:
        message = f"{_LIMIT_OPTION} must be an integer of at least {_MIN_NUMA_LIMIT}"
        yield reject(_CODE, message, topologyManagerPolicyOptions=options or None)
