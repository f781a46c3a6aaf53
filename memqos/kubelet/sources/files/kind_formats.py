"""Work out kubelet's settings from the cluster file of kind.

kind generates kubeadm's documents for each node, and merges the cluster's patches and then the
node's own into them. The *first node*, which is the first with the role control-plane, runs
``kubeadm init``. It takes its flags from the InitConfiguration, and uploads its
KubeletConfiguration. Every other node downloads that, and takes its flags from its
JoinConfiguration. A patch for any other document of a node has no effect on kubelet.

Source: ``getKubeadmConfig`` and ``pkg/internal/patch`` in kind.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from attrs import evolve

from memqos.base.distributions import KIND_CLUSTER
from memqos.base.versions import parse_kubelet_version
from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.merge_patch import merge_patch
from memqos.kubelet.sources.files.document_fields import Field, config_fragment, flags_fragment
from memqos.kubelet.sources.files.hidden_settings import (
    RefusedSettingError,
    reject_if_set,
    reject_named_settings,
)
from memqos.kubelet.sources.settings.fragment import API_VERSION, KIND, ConfigFragment
from memqos.kubelet.sources.settings.merging import apply_overlay, reserialize
from memqos.kubelet.sources.settings.unread import KIND_API_VERSION, settings_in_data


_INIT: Final = "InitConfiguration"
_JOIN: Final = "JoinConfiguration"
#: The fields of kind's own KubeletConfiguration. It has no eviction threshold for memory.
_GENERATED: Final = {
    "cgroupDriver": "systemd",
    "cgroupRoot": "/kubelet",
    "failSwapOn": False,
    "evictionHard": {
        "nodefs.available": "0%",
        "nodefs.inodesFree": "0%",
        "imagefs.available": "0%",
    },
}
#: From this version of Kubernetes on, kind generates kubeadm's v1beta4 instead of v1beta3.
_FIRST_WITH_V1BETA4: Final = 36
#: The version in an image such as kindest/node:v1.36.3@sha256:0a1b.
_IMAGE_VERSION: Final = r":(v1\.\d+\.\d+)"
#: A file that starts or configures kubelet in a node, such as /etc/default/kubelet.
_KUBELET_FILE: Final = r"default/kubelet|kubelet\.service|kubelet/(?:config\.yaml|kubeadm-flags)"


def read_cluster(cluster: Field) -> ConfigFragment | None:
    """Return the settings of the first node, or None if the object is another tool's Cluster.

    Raises:
        InputError: memqos cannot tell what a part of the file does.
    """
    if cluster.value.get("apiVersion") != KIND_API_VERSION:
        return None
    first, *others = _nodes(cluster)
    for owner in (cluster, first, *others):
        _reject_opaque_parts(owner)

    config = apply_overlay(_kubelet_configuration(cluster, first), _flags(cluster, first, _INIT))
    by_node = {node.path.removeprefix("$"): _flags(cluster, node, _JOIN) for node in others}
    config = evolve(config, other_node_flags=by_node)

    # A setting is accounted for even if a later patch removes it, or if kind ignores it.
    known = config.stated_settings.union(*config.fields_by_file.values())
    known.update(*(flags.stated_settings for flags in by_node.values()))
    for patch, reason in _ignored_patches(cluster, first, others):
        if named := settings_in_data(patch.value, patch.locate, patch.path):
            names = join_words([place.name for place in named])
            note = f"kind ignores {names} on line {named[0].line}, because {reason}"
            config = evolve(config, notes=(*config.notes, note))
            known.update(place.setting for place in named)
    _reject_unread_settings(cluster, known)
    return config


def first_version(cluster: Field) -> int | None:
    """Return the minor version in the first image that has one. Other objects have none."""
    if cluster.value.get("apiVersion") != KIND_API_VERSION:
        return None
    return next(filter(None, map(_version_of, _nodes(cluster))), None)


def _version_of(node: Field) -> int | None:
    if match := re.search(_IMAGE_VERSION, str(node.get("image").value)):
        with suppress(InputError):  # A custom image can have a version of its own.
            return parse_kubelet_version(match[1])
    return None


def _nodes(cluster: Field) -> list[Field]:
    """Return the first node, and then the others. By default, a cluster has one node."""
    nodes = cluster.get("nodes").elements() or [cluster.get("nodes")]
    for index, node in enumerate(nodes):
        if node.get("role").value in (None, "control-plane"):
            return [node, *nodes[:index], *nodes[index + 1 :]]
    message = "kind needs a node with the role control-plane. Add one"
    raise RefusedSettingError(message, path=cluster.get("nodes").path)


def _patches(kind: str, *owners: Field) -> list[Field]:
    """Return the merge patches for one kind of document, in the order that kind applies them."""
    texts = (text for owner in owners for text in owner.get("kubeadmConfigPatches").elements())
    patches = (patch for text in texts for patch in text.documents())
    return [patch for patch in patches if fields.lookup(patch.value, "kind") == kind]


def _reject_opaque_parts(owner: Field) -> None:
    """Raise InputError for a JSON patch or a mount that can change kubelet's settings."""
    for patch in owner.get("kubeadmConfigPatchesJSON6902").elements():
        if patch.get("kind").value in (KIND, _INIT, _JOIN):
            raise RefusedSettingError(
                "this JSON patch can change kubelet's settings, and memqos does not apply it. "
                "Write it as a merge patch in kubeadmConfigPatches",
                path=patch.path,
            )
    for mount in owner.get("extraMounts").elements():
        if re.search(_KUBELET_FILE, str(mount.get("containerPath").value)):
            reject_if_set(mount)


def _kubelet_configuration(cluster: Field, first: Field) -> ConfigFragment:
    """Return the configuration file that kubeadm writes on every node."""
    merged: dict[str, Any] = dict(_GENERATED)
    gates = cluster.get("featureGates")
    if gates.value:
        merged["featureGates"] = fields.mapping(gates.value, gates.path)
    patches = _patches(KIND, cluster, first)
    for patch in patches:
        if patch.get("apiVersion").value not in (None, API_VERSION):
            message = f"kind ignores this patch, because its apiVersion is not {API_VERSION}"
            raise RefusedSettingError(f"{message}. Remove apiVersion", path=patch.path)
        merged = merge_patch(merged, config_fragment(patch).fields or {})
    merged.pop("metadata", None)  # Old examples have it, and kind removes it.

    def locate(path: str) -> int | None:
        """Find a path such as $.systemReserved.memory in the last patch that has its field."""
        name = re.split(r"[.\[]", path.removeprefix("$."))[0]
        source = next((patch for patch in reversed(patches) if name in patch.value), cluster)
        return source.locate(source.path + path.removeprefix("$"))

    config = ConfigFragment(
        fields=merged,
        fields_setting=".kubeadmConfigPatches",
        fields_by_file=_fields_by_place(patches, gates),
        locate=locate,
        distribution=KIND_CLUSTER,
        is_pool=True,
    )
    return reserialize(config)  # kubeadm decodes it, and writes a new file.


def _fields_by_place(patches: Sequence[Field], gates: Field) -> dict[str, frozenset[str]]:
    """Return what each part of the file sets. Advice puts a new field into the first part."""
    by_place: dict[str, frozenset[str]] = {}
    for patch in patches:  # One string can hold several.
        place = f"the {KIND} in {patch.path.removeprefix('$')}"
        by_place[place] = frozenset(patch.value).union(by_place.get(place, ()))
    if not patches:
        by_place[f"a new patch with 'kind: {KIND}' in .kubeadmConfigPatches"] = frozenset()
    if gates.value:
        by_place["the top level"] = frozenset({"featureGates"})
    return by_place


def _flags(cluster: Field, node: Field, kind: str) -> ConfigFragment:
    """Return a node's version and its flags, which are in its document of this `kind`."""
    merged: dict[str, Any] = {}
    for patch in _patches(kind, cluster, node):
        reject_if_set(patch.get("patches"))
        arguments = patch.get("nodeRegistration", "kubeletExtraArgs")
        if not _is_certain_to_apply(patch, arguments, _version_of(node)):
            reject_named_settings(
                arguments,
                "in a patch that kind may ignore, depending on the version of Kubernetes",
                "Remove the patch's apiVersion, and write kubeletExtraArgs as a map",
            )
            continue
        merged = merge_patch(merged, _by_name(arguments))
    flags = flags_fragment(Field(merged), "kubeletExtraArgs")
    return evolve(flags, minor_version=_version_of(node))


def _is_certain_to_apply(patch: Field, arguments: Field, minor_version: int | None) -> bool:
    """Return whether a patch has no API version, or the one that kind generates for its node."""
    api_version = patch.get("apiVersion").value
    if api_version is None:
        return True
    if minor_version is None:
        return False
    if minor_version < _FIRST_WITH_V1BETA4:
        return bool(api_version == "kubeadm.k8s.io/v1beta3")
    return api_version == "kubeadm.k8s.io/v1beta4" and isinstance(arguments.value, list)


def _by_name(arguments: Field) -> dict[str, Any]:
    """Return ``kubeletExtraArgs`` as a map. kind also merges v1beta4's list by name."""
    if not isinstance(arguments.value, list):
        return dict(fields.mapping(arguments.value, arguments.path))
    return {str(item.get("name").value): item.get("value").value for item in arguments.elements()}


def _ignored_patches(
    cluster: Field, first: Field, others: Sequence[Field]
) -> Iterator[tuple[Field, str]]:
    """Yield the patches that reach no kubelet, each with the reason."""
    for patch in _patches(KIND, *others):
        yield patch, f"all nodes get the {KIND} of the first control-plane node"
    for patch in _patches(_INIT, *others):
        yield patch, f"only the first control-plane node uses its {_INIT}"
    for patch in _patches(_JOIN, first) if others else _patches(_JOIN, cluster, first):
        yield patch, f"the first control-plane node uses no {_JOIN}"


def _reject_unread_settings(cluster: Field, known: set[str]) -> None:
    """Raise InputError for a setting in any other place, such as a patch without a kind."""
    # Without its header, the search no longer leaves the object to this module.
    body = evolve(cluster, value={**cluster.value, "apiVersion": None})
    reject_named_settings(body, "in a place that memqos does not read", skip=known)
