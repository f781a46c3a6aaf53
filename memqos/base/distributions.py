"""What differs between Kubernetes distributions, and how to recognize each of them.

Source: each project's code and documentation. ``docs/distributions.md`` says what was run.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from enum import Enum, auto
from typing import Final

from attrs import evolve, field, frozen

from memqos.base.versions import Feature, first_kubelet, kubelet_has


class Rollout(Enum):
    """How a changed setting reaches kubelet.

    Attributes:
        MANUAL: The user restarts kubelet, and resets the checkpoints if necessary.
        RESTART: The platform restarts a running kubelet at once, but keeps the checkpoints.
        NEW_NODES: The user replaces the nodes, and a new node has no checkpoints.
        AUTOMATIC: The platform drains each node, and brings it back without checkpoints.
    """

    MANUAL = auto()
    RESTART = auto()
    NEW_NODES = auto()
    AUTOMATIC = auto()


class BootService(Enum):
    """How a node can get memqos-rebaseline.service.

    Attributes:
        INSTALLED: The user saves the unit in ``/etc``.
        PROVISIONED: ``/etc`` does not survive a reboot, so the node's provisioning must add it.
        UNSUPPORTED: The node has no systemd, or its security policy forbids the service.
    """

    INSTALLED = auto()
    PROVISIONED = auto()
    UNSUPPORTED = auto()


@frozen(kw_only=True)
class Distribution:
    """One row of the table. The defaults describe a kubelet whose files are edited by hand.

    A node is recognized if it has all of the signs that the row sets: `marker`, `os_id`,
    `kernel_suffix` and `client_ca`. A row with a `flags_file` applies only if kubelet's flags come
    from that distribution, because its files can be left over from an earlier installation.

    Attributes:
        key: The stable identifier that snapshots and ``collect.sh`` record.
        name: The name in messages.
        marker: A path that exists on the node, relative to its root.
        os_id: The ``ID`` in ``/etc/os-release``.
        kernel_suffix: The end of the kernel's release.
        client_ca: The ``clientCAFile`` in kubelet's configuration.
        place: Where a change of kubelet's settings lasts, as a phrase that follows "in". Empty
            if that is kubelet's own files and flags.
        flags_file: The default file of `place`, if that is a list of kubelet's flags.
        accepts_flags: Whether the flags of a generated configuration are the user's, so that a
            field that they set must be changed as a flag.
        fields_key: The key in `place` that holds the fields, if it is not obvious.
        flags_key: The same for the flags.
        sized_reservation: The reservation that the platform sizes for each node unless it is set.
        other_places: The place of each KubeletConfiguration field that is not set in `place`.
        unavailable: The KubeletConfiguration fields that the platform does not offer.
        offered_with: The fields that it offers only if kubelet has a feature; see `for_kubelet`.
        hints: Sentences for each field that the platform spells or treats differently.
        rollout: How a change in `place` reaches kubelet.
        replacement_step: How to get new nodes, if the rollout needs them.
        rollout_caution: What such a change will cause, in sentences.
        reset_guide: How to get the steps that reset a checkpoint, as an imperative clause.
        deletes_checkpoints_at_boot: Whether a reboot, unlike a restart, resets the checkpoints.
        ignores_unknown_gates: Whether kubelet only warns about a gate that it does not know.
        boot_service: How the node can get memqos-rebaseline.service.
    """

    key: str
    name: str
    marker: str = ""
    os_id: str = ""
    kernel_suffix: str = ""
    client_ca: str = ""
    place: str = ""
    flags_file: str = ""
    accepts_flags: bool = False
    fields_key: str = ""
    flags_key: str = ""
    sized_reservation: str = ""
    other_places: Mapping[str, str] = field(factory=dict, hash=False)
    unavailable: tuple[str, ...] = ()
    offered_with: Mapping[str, Feature] = field(factory=dict, hash=False)
    hints: Mapping[str, str] = field(factory=dict, hash=False)
    rollout: Rollout = Rollout.MANUAL
    replacement_step: str = "Replace the node through its node group or autoscaler."
    rollout_caution: str = ""
    reset_guide: str = "run 'memqos validate-checkpoint' on the node before you restart kubelet"
    deletes_checkpoints_at_boot: bool = False
    ignores_unknown_gates: bool = False
    boot_service: BootService = BootService.INSTALLED

    @property
    def generates_config(self) -> bool:
        """Whether the platform writes kubelet's files and flags from its own settings."""
        return self.rollout is not Rollout.MANUAL

    @property
    def rollout_resets_checkpoints(self) -> bool:
        """Whether a changed setting takes effect on a drained node that has no checkpoints."""
        return self.rollout in (Rollout.NEW_NODES, Rollout.AUTOMATIC)

    def place_of(self, setting: str, *, as_flag: bool = False) -> str | None:
        """Return where to change a KubeletConfiguration field, or None if it is not offered."""
        if setting in self.unavailable:
            return None
        key = self.flags_key if as_flag else self.fields_key
        return self.other_places.get(setting, f"{key} of {self.place}" if key else self.place)

    def can_change(self, setting: str) -> bool:
        """Return whether the platform offers a field, or a replacement that its hint names."""
        return setting not in self.unavailable or setting in self.hints

    def for_kubelet(self, minor_version: int | None) -> Distribution:
        """Return the row with only the fields that it offers for a kubelet version, if known."""
        if minor_version is None or not self.offered_with:
            return self
        # Start from the table, because `self` may already be restricted to an older kubelet.
        row = DISTRIBUTIONS[self.key]
        too_new = [
            name
            for name, feature in row.offered_with.items()
            if not kubelet_has(minor_version, feature)
        ]
        hints = {name: hint for name, hint in row.hints.items() if name not in too_new}
        return evolve(row, unavailable=(*row.unavailable, *too_new), hints=hints)


_MEMORY_QOS_FIELDS: Final = ("memoryThrottlingFactor", "memoryReservationPolicy")
#: The fields that neither Bottlerocket nor GKE offers.
_PLATFORM_FIELDS: Final = (
    "featureGates",
    "enforceNodeAllocatable",
    "systemReservedCgroup",
    "kubeReservedCgroup",
    "cgroupRoot",
    "cgroupsPerQOS",
    "qosReserved",
    "mergeDefaultEvictionSettings",
    "failSwapOn",
)

#: A node that is not recognized.
UPSTREAM: Final = Distribution(key="upstream", name="Kubernetes")
OPENSHIFT: Final = Distribution(
    key="openshift",
    name="OpenShift",
    client_ca="/etc/kubernetes/kubelet-ca.crt",
    place="the pool's KubeletConfig, or as JSON in the kubeletconfig.experimental annotation of "
    "the PerformanceProfile that generated it",
    sized_reservation="systemReserved",
    other_places={"featureGates": "the cluster's FeatureGate object"},
    hints={
        "featureGates": "Leave out the gates that OpenShift sets by default, even if they are "
        "shown. A custom feature set cannot be undone, and will block upgrades.",
        "reservedSystemCPUs": "In a PerformanceProfile, use spec.cpu.reserved for the CPUs.",
        "topologyManagerPolicy": "In a PerformanceProfile, use spec.numa.topologyPolicy for "
        "topologyManagerPolicy.",
        # The operator refuses both together, and can size systemReserved for each node by default.
        **dict.fromkeys(
            ("systemReserved", "reservedMemory"),
            "Set systemReserved explicitly, even if it stays the same, and remove any "
            "autoSizingReserved.",
        ),
    },
    rollout=Rollout.AUTOMATIC,
    rollout_caution="OpenShift will drain and reboot each affected node, and reset its "
    "checkpoints. It will not update a node whose kubelet is down, so undo any manual edit "
    "there, or replace that node.",
    deletes_checkpoints_at_boot=True,
    ignores_unknown_gates=True,
)
TALOS: Final = Distribution(
    key="talos",
    name="Talos",
    kernel_suffix="-talos",
    place="the machine configuration",
    accepts_flags=True,
    rollout=Rollout.RESTART,
    reset_guide="read memqos' guide docs/any-node.md before you apply the change",
    boot_service=BootService.UNSUPPORTED,
)
_RECENT_VARIANT: Final = (
    f"a recent variant for kubelet 1.{first_kubelet(Feature.MEMORY_QOS_BETA)} or later"
)
BOTTLEROCKET: Final = Distribution(
    key="bottlerocket",
    name="Bottlerocket",
    os_id="bottlerocket",
    place="the node's settings.kubernetes",
    sized_reservation="kubeReserved",
    unavailable=_PLATFORM_FIELDS,
    # Source: bottlerocket-os/bottlerocket-settings-sdk#147.
    offered_with=dict.fromkeys(_MEMORY_QOS_FIELDS, Feature.MEMORY_QOS_BETA),
    hints={
        # The API merges the new entries with the old ones.
        "reservedMemory": "The entry of any other NUMA node needs 'enabled = false'.",
        "memoryThrottlingFactor": f"The key memory-throttling-factor needs {_RECENT_VARIANT}.",
        "memoryReservationPolicy": f"The key memory-reservation-policy needs {_RECENT_VARIANT}.",
    },
    rollout=Rollout.RESTART,
    rollout_caution="New nodes will get the change only if it is also in their user data.",
    boot_service=BootService.UNSUPPORTED,  # Its SELinux policy forbids the service.
)
EKS: Final = Distribution(
    key="eks",
    name="EKS",
    marker="etc/eks/kubelet/environment",
    place="the NodeConfig in the node's user data",
    accepts_flags=True,
    fields_key="spec.kubelet.config",
    flags_key="spec.kubelet.flags",
    sized_reservation="kubeReserved",
    rollout=Rollout.NEW_NODES,
    rollout_caution="Only the nodes that start with the new user data will get this change.",
)
_GKE_RESERVATIONS: Final = ("systemReserved", "kubeReserved")
GKE: Final = Distribution(
    key="gke",
    name="GKE",
    marker="home/kubernetes/kubelet-config.yaml",
    place="the node pool's system configuration",
    unavailable=(
        *_GKE_RESERVATIONS,
        "reservedMemory",
        "evictionHard",
        *_MEMORY_QOS_FIELDS,
        *_PLATFORM_FIELDS,
    ),
    hints={
        **dict.fromkeys(
            _GKE_RESERVATIONS,
            "Instead, set reservedResourcesConfig.memoryReservedMib there to the sum of "
            "systemReserved and kubeReserved, in MiB.",
        ),
        "reservedMemory": "For the Static policy, set memoryManager.policy there, and undo any "
        "manual change of reservedMemory on the node.",
        "evictionHard": "Use evictionSoft there instead.",
        "memoryManagerPolicy": "memoryManagerPolicy is called memoryManager.policy there.",
    },
    rollout=Rollout.AUTOMATIC,
    rollout_caution="GKE will drain and recreate the pool's nodes when its configuration changes.",
)
GKE_COS: Final = evolve(GKE, key="gke-cos", os_id="cos", boot_service=BootService.PROVISIONED)
RKE2: Final = Distribution(
    key="rke2",
    name="RKE2",
    place="kubelet-arg of /etc/rancher/rke2/config.yaml",
    flags_file="etc/rancher/rke2/config.yaml",
)
K3S: Final = Distribution(
    key="k3s",
    name="k3s",
    place="kubelet-arg of /etc/rancher/k3s/config.yaml",
    flags_file="etc/rancher/k3s/config.yaml",
)
#: Only its cluster file shows kind, so this row is not among those that a node is compared with.
KIND_CLUSTER: Final = Distribution(
    key="kind",
    name="kind",
    place="the cluster file",
    accepts_flags=True,
    fields_key="a KubeletConfiguration patch",
    flags_key="each kubeletExtraArgs (without the leading dashes)",
    rollout=Rollout.NEW_NODES,
    replacement_step="Delete the cluster, and create it again.",
    rollout_caution="kind will apply this change only when it creates a cluster. Deleting the "
    "old cluster will delete its data.",
)

#: The rows by key, in the order in which they are tried. ``collect.sh`` repeats their signs.
DISTRIBUTIONS: Final = {
    row.key: row for row in (OPENSHIFT, TALOS, BOTTLEROCKET, EKS, GKE_COS, GKE, RKE2, K3S)
}
#: The fields that k0s sets before it decodes a worker profile over them.
#: Source: ``buildProfile`` in pkg/component/controller/workerconfig/reconciler.go of k0s.
K0S_PRESETS: Final = {"kubeReservedCgroup": "system.slice"}
_TALOS_CONFIG: Final = "etc/kubernetes/kubelet.yaml"
#: The paths whose existence `recognize` needs to know.
MARKERS: Final = (_TALOS_CONFIG, *(row.marker for row in DISTRIBUTIONS.values() if row.marker))


def recognize(
    *, config_text: str = "", kernel: str = "", os_release: str = "", paths: Collection[str] = ()
) -> Distribution:
    """Return the distribution of a node, or `UPSTREAM`. Leave out what is unknown.

    Args:
        config_text: The KubeletConfiguration or its ``authentication``, which may be malformed.
        kernel: The kernel's release, as ``uname -r`` prints it.
        os_release: The text of ``/etc/os-release``.
        paths: Those of `MARKERS` that exist.

    >>> recognize(os_release="ID=bottlerocket").name
    'Bottlerocket'
    """
    # `clientCAFile: /etc/kubernetes/kubelet-ca.crt`, with or without quotes, outside a comment.
    client_cas = re.findall(r"""(?m)^[^#\n]*clientCAFile["']?: *["']?([\w./-]+)""", config_text)
    os_ids = re.findall(r"""(?m)^ID=["']?([\w.-]+)""", os_release)  # `ID=bottlerocket`
    # A sign that a row leaves empty matches every node.
    for row in DISTRIBUTIONS.values():
        if (
            not row.flags_file
            and row.marker in ("", *paths)
            and row.os_id in ("", *os_ids)
            and row.client_ca in ("", *client_cas)
            and kernel.endswith(row.kernel_suffix)
        ):
            return row
    # Files that were copied with talosctl can lack the kernel release, which is the sign of Talos.
    # The path of kubelet's file then serves instead. Other distributions use that path too, so it
    # does not count if the kernel or os-release shows another system.
    may_be_talos = not kernel and (not os_release or "talos" in os_release)
    return TALOS if may_be_talos and _TALOS_CONFIG in paths else UPSTREAM


def recognize_config(fields: Mapping[str, object]) -> Distribution:
    """Return the distribution that the fields of a KubeletConfiguration show, or `UPSTREAM`."""
    return recognize(config_text=str(fields.get("authentication")))


def first_recognized(*candidates: Distribution) -> Distribution:
    """Return the first candidate that is not `UPSTREAM`, or else that row."""
    return next((row for row in candidates if row != UPSTREAM), UPSTREAM)
