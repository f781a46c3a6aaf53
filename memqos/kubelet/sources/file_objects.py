"""Combine the kubelet settings in a file's objects."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import reduce
from typing import Final

from attrs import evolve

from memqos.base.versions import match_talos_version
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import Document
from memqos.formats.talos import installer_tag
from memqos.kubelet.sources.clusters import stated_version, tool_defaults
from memqos.kubelet.sources.distribution_formats import (
    Field,
    extract,
    require_one_pool,
    unrelated_talos_patch,
)
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.merging import apply_overlay, reserialize


#: The ConfigMap keys of kubeadm and k0s, and common file names.
_KUBELET_KEYS: Final = (
    "kubelet",
    "kubeletConfiguration",
    "kubelet.yaml",
    "kubelet.conf",
    "kubelet-config.yaml",
)
#: ConfigMap keys that HyperShift uses for kubelet, but other programs use too.
_GENERIC_KEYS: Final = ("config", "config.yaml")
#: Node pools whose kubelet settings can be in an object of another kind.
_INHERITING_KINDS: Final = ("EC2NodeClass", "NodePool")
#: Top-level keys of unsupported formats that are valid YAML.
_UNSUPPORTED_KEYS: Final = {
    "write_files": "cloud-init user data",
    "bootcmd": "cloud-init user data",
    "runcmd": "cloud-init user data",
    "ignition": "Ignition",
    "variant": "Butane",
    "MIME-Version": "MIME user data",
    "REVISION": "Helm release output",
}


def extract_settings(
    documents: Sequence[Document], *, follows_talos: bool = False
) -> ConfigFragment | None:
    """Combine the settings in the documents of one file; None if there are none."""
    objects: list[Field] = []
    for document in documents:
        if isinstance(document.data, str):  # a prompt or a script above a document separator
            return None
        try:
            objects += _objects(document)
        except InputError as error:
            raise error.locate(line=document.locate(error.path or "$")) from None
    by_kind: dict[str, list[ConfigFragment]] = {}
    for item, pool in extract(objects):
        by_kind.setdefault(str(item.value.get("kind")), []).append(pool)
    configs = []
    for kind, pools in by_kind.items():
        if kind not in _INHERITING_KINDS or any(pool.fields for pool in pools):
            configs += pools
    if any(map(_is_kubeadm_input, documents)):
        configs = [reserialize(config) for config in configs]
    config_maps = [item for item in objects if item.value.get("kind") == "ConfigMap"]
    config = _select(configs, config_maps) or tool_defaults(objects)
    if config is None and follows_talos:
        config = unrelated_talos_patch(objects)
    elif config and config.is_talos and config.fields is None:
        # A WorkloadResourceConfig without a kubelet section is still a patch.
        patch = unrelated_talos_patch(objects)
        config = apply_overlay(patch, config) if patch else config
    tag = next(filter(None, (installer_tag(item.value) for item in objects)), "")
    return config and evolve(
        config, minor_version=stated_version(objects), talos_version=match_talos_version(tag)
    )


def _objects(document: Document) -> list[Field]:
    """Return the object in a document, or the items of a ``kubectl get`` list."""
    if not isinstance(document.data, dict):
        return []
    root = Field(document.data, "$", document.locate)
    kind = document.data.get("kind")
    for key, name in _UNSUPPORTED_KEYS.items():
        if kind is None and key in document.data:
            raise InputError(f"{name} is not supported")
    if str(kind).endswith("List") and isinstance(document.data.get("items"), list):
        return [item for item in root.get("items").elements() if isinstance(item.value, dict)]
    return [root]


def _is_kubeadm_input(document: Document) -> bool:
    data = document.data
    return isinstance(data, dict) and str(data.get("apiVersion")).startswith("kubeadm.k8s.io/")


def _select(configs: list[ConfigFragment], config_maps: Sequence[Field]) -> ConfigFragment | None:
    """Combine a file's configurations, using its ConfigMaps only if no other object has fields."""
    # A ConfigMap can hold any text, so it never competes with a typed object.
    if all(config.fields is None for config in configs):
        keys = _KUBELET_KEYS if configs else _KUBELET_KEYS + _GENERIC_KEYS
        configs += [config for item in config_maps for config in _extract_config_map(item, keys)]
    elif any(item.get("data", "kubelet").value for item in config_maps):
        note = (
            "a ConfigMap with a kubelet key was ignored, "
            "because the file contains another kubelet configuration"
        )
        configs = [evolve(config, notes=(*config.notes, note)) for config in configs]
    if all(config.is_partial and not config.fields and not config.flags for config in configs):
        # Node pools without settings say nothing about kubelet.
        configs = [config for config in configs if config.fields is None or config.defaults]
    return _combine(configs) if configs else None


def _extract_config_map(config_map: Field, keys: Sequence[str]) -> Iterator[ConfigFragment]:
    for key in keys:
        text = config_map.get("data", key)
        try:
            documents = text.documents() if text.value else []
        except InputError:
            if key in _KUBELET_KEYS:
                raise
            continue  # the configuration of another program
        typed = [item for item in documents if fields.lookup(item.value, "kind")]
        for _, config in extract(typed):
            # kubeadm and k0s decode the text, and write a new file for kubelet.
            is_rewritten = key in ("kubelet", "kubeletConfiguration")
            yield reserialize(config) if is_rewritten else config


def _combine(configs: Sequence[ConfigFragment]) -> ConfigFragment:
    """Merge a file's KubeletConfiguration with any kubelet flags in the same file."""
    parts = [config for config in configs if config.fields is not None]
    if len(parts) > 1:
        raise InputError(
            f"the file has {len(parts)} KubeletConfigurations or node pools. Pass only one"
        )
    if flag_sets := [config for config in configs if config.fields is None]:
        parts.append(require_one_pool(flag_sets))
    return reduce(apply_overlay, parts)
