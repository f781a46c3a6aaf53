"""What a platform that generates kubelet's files needs from an edit."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping

from attrs import evolve

from memqos.base.distributions import K0S_PRESETS, Distribution
from memqos.base.wording import join_words
from memqos.kubelet.config import KubeletConfig
from memqos.placement.site import Site


RANCHER_FILE = re.compile(r"(?<![^/ ])50-rancher\.yaml$")
RANCHER_PLACE = (
    "kubelet-arg of the cluster's configuration in Rancher, which rewrites 50-rancher.yaml"
)
_K0S_FILE = re.compile(r"run/k0s/kubelet/config\.yaml$|var/lib/k0s/kubelet-config\.yaml$")
_K0S_ROOT_DIR = "/var/lib/k0s/kubelet"
K0S_PLACE = "the node's worker profile, from which k0s generates kubelet's file at each start"
_UNDO_EDIT = "If a person or a script changed this on the node, undo that change."


def shows_k0s(main_file: str, root_dir: str | None = None) -> bool:
    """Return whether the path of kubelet's file, or its ``--root-dir``, is one that k0s uses."""
    return bool(_K0S_FILE.search(main_file)) or root_dir == _K0S_ROOT_DIR


def clear_k0s_presets(fields: Mapping[str, object]) -> dict[str, object]:
    """Remove a preset with an empty string, because null in a worker profile keeps it."""
    return {
        name: "" if value is None and name in K0S_PRESETS else value
        for name, value in fields.items()
    }


def place_of_removed_gates(fields: Mapping[str, object], site: Site) -> str | None:
    """Return the platform's own list of gates if an edit only removes some. It takes no map."""
    gates, current = fields.get("featureGates"), (site.config or KubeletConfig()).feature_gates
    is_removal = isinstance(gates, Mapping) and gates.items() < current.items()
    return site.distribution.other_places.get("featureGates") if is_removal else None


def sized_reservation(site: Site) -> dict[str, object]:
    """Return the reservation that the platform sizes, which ``reservedMemory`` must match."""
    name = site.distribution.sized_reservation
    value = current_reservation(site.config, name)
    return {name: dict(value)} if value and site.is_generated else {}


def current_reservation(config: KubeletConfig | None, setting: str) -> Mapping[str, str]:
    """Return the entries of ``systemReserved`` or ``kubeReserved``. Other settings have none."""
    config = config or KubeletConfig()
    values = {"systemReserved": config.system_reserved, "kubeReserved": config.kube_reserved}
    return values.get(setting, {})


def with_kube_reserved_hint(distribution: Distribution, *, is_set: bool) -> Distribution:
    """Add to the hint for ``reservedMemory`` that its total needs a fixed ``kubeReserved``."""
    action = "Set kubeReserved explicitly, even if it stays the same."
    if not is_set:
        action = "The total assumes no kubeReserved, so add any that the nodes get."
    hint = (
        f"{distribution.hints.get('reservedMemory', '')} {action} Its default depends on the "
        "instance type, and kubelet will not start on a node with another total."
    )
    return evolve(distribution, hints={**distribution.hints, "reservedMemory": hint.lstrip()})


def describe_unavailable(fields: Mapping[str, object], distribution: Distribution) -> list[str]:
    """Return sentences about the fields that the platform does not offer, if there are any."""
    names = [name for name in fields if name in distribution.unavailable]
    if not names:
        return []
    values = join_words([f"'{name}: {json.dumps(fields[name])}'" for name in names])
    refusal = (
        f"The change needs {values}, but {distribution.name} does not offer "
        f"{' or '.join(names)} in {distribution.place}."
    )
    return [refusal, *(hints_for(names, distribution) or [_UNDO_EDIT])]


def hints_for(names: Collection[str], distribution: Distribution) -> list[str]:
    """Return the platform's hints for these fields. Two fields can share a hint."""
    return list(dict.fromkeys(hint for name, hint in distribution.hints.items() if name in names))
