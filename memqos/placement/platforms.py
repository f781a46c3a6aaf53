"""What an edit must respect if a *platform*, such as EKS or OpenShift, writes kubelet's files.

A platform can lack a field, or give it a default of its own. Most have a `Distribution` that says
so. Rancher and k0s have none, and are recognized on a node by the paths that they use.
A *place* is where a change lasts, as a phrase that follows "in".
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping

from attrs import evolve

from memqos.base.distributions import K0S_PRESETS, Distribution
from memqos.base.wording import join_words
from memqos.kubelet.config import KubeletConfig
from memqos.placement.site import Site


# Matches "/etc/rancher/rke2/config.yaml.d/50-rancher.yaml" and "kubelet-arg of 50-rancher.yaml".
_RANCHER_FILE = re.compile(r"(?<![^/ ])50-rancher\.yaml$")
RANCHER_PLACE = (
    "kubelet-arg of the cluster's configuration in Rancher, which rewrites 50-rancher.yaml"
)
# Matches "/run/k0s/kubelet/config.yaml" and "/var/lib/k0s/kubelet-config.yaml", also in a copy.
_K0S_FILE = re.compile(r"run/k0s/kubelet/config\.yaml$|var/lib/k0s/kubelet-config\.yaml$")
_K0S_ROOT_DIR = "/var/lib/k0s/kubelet"
K0S_PLACE = "the node's worker profile, from which k0s generates kubelet's file at each start"
_UNDO_EDIT = "If a person or a script changed this on the node, undo that change."


def is_rancher_file(name: str) -> bool:
    """Return whether a path, or a phrase that ends with one, names the file of Rancher."""
    return bool(_RANCHER_FILE.search(name))


def shows_k0s(main_file: str, root_dir: str | None = None) -> bool:
    """Return whether the path of kubelet's file, or its ``--root-dir``, is one that k0s uses."""
    return bool(_K0S_FILE.search(main_file)) or root_dir == _K0S_ROOT_DIR


def is_k0s(site: Site) -> bool:
    """Return whether k0s generates the configuration that was read."""
    return site.config is not None and site.config.source.is_k0s


def clear_k0s_presets(fields: Mapping[str, object]) -> dict[str, object]:
    """Replace None with "" in the fields that k0s presets, for which null keeps the preset."""
    return {
        name: "" if value is None and name in K0S_PRESETS else value
        for name, value in fields.items()
    }


def place_of_removed_gates(fields: Mapping[str, object], site: Site) -> str | None:
    """Return the platform's own list of feature gates if `fields` only remove some, else None.

    OpenShift lists its gates in a FeatureGate object, which takes no map of the remaining ones.
    """
    new_gates = fields.get("featureGates")
    if not isinstance(new_gates, Mapping):
        return None
    current_gates = site.config.feature_gates if site.config else {}
    only_removes_gates = new_gates.items() < current_gates.items()
    return site.distribution.other_places.get("featureGates") if only_removes_gates else None


def sized_reservation(site: Site) -> dict[str, object]:
    """Return the field that the platform has sized for this node, with its value, if any.

    Set it together with ``reservedMemory``. A node of another size would otherwise get another
    total, which ``reservedMemory`` would not match.
    """
    name = site.distribution.sized_reservation
    value = current_reservation(site.config, name)
    return {name: dict(value)} if value and site.is_generated else {}


def current_reservation(config: KubeletConfig | None, setting: str) -> Mapping[str, str]:
    """Return the entries of ``systemReserved`` or ``kubeReserved``. Other settings have none."""
    config = config or KubeletConfig()
    values = {"systemReserved": config.system_reserved, "kubeReserved": config.kube_reserved}
    return values.get(setting, {})


def with_kube_reserved_hint(site: Site, edited: Collection[str]) -> Site:
    """Add to the hint for ``reservedMemory`` that its total needs a fixed ``kubeReserved``.

    EKS and Bottlerocket derive that from the instance type, unless the user's own settings have
    it. `edited` names the fields that the advice sets.
    """
    config, distribution = site.config, site.distribution
    if distribution.sized_reservation != "kubeReserved":
        return site
    # In a generated file, kubeReserved may be the platform's default for this instance type.
    is_set_by_user = config and "memory" in config.kube_reserved and not site.is_generated
    if is_set_by_user:
        return site

    # Without a configuration, memqos cannot tell whether the total includes kubeReserved.
    is_missing_from_total = config and not config.kube_reserved and "kubeReserved" not in edited
    if is_missing_from_total:
        action = "The total assumes no kubeReserved, so add any that the nodes get."
    else:
        action = "Set kubeReserved explicitly, even if it stays the same."
    hint = (
        f"{distribution.hints.get('reservedMemory', '')} {action} Its default depends on the "
        "instance type, and kubelet will not start on a node with another total."
    )
    hints = {**distribution.hints, "reservedMemory": hint.lstrip()}
    return evolve(site, distribution=evolve(distribution, hints=hints))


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
    # The hint for such a field names another setting, or the version that offers this one.
    ways_out = hints_for(names, distribution) or [_UNDO_EDIT]
    return [refusal, *ways_out]


def hints_for(names: Collection[str], distribution: Distribution) -> list[str]:
    """Return the platform's hints for these fields. Two fields can share a hint."""
    return list(dict.fromkeys(hint for name, hint in distribution.hints.items() if name in names))
