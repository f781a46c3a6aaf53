"""Account for the kubelet settings and the version that the user passes with a checkpoint."""

from __future__ import annotations

from collections.abc import Mapping

from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.validation.next_start import without_checked
from memqos.memory_manager.startup.inputs import ValidationInput


def without_passed_edits(
    config: KubeletConfig, kubelet: KubeletReader, feature_gates: Mapping[str, bool] | None
) -> KubeletConfig:
    """Stop reporting an edited flag in kubelet's unit once the user passes its new value.

    That value is then part of the configuration that is checked.
    """
    next_start = config.source.next_start
    if next_start is None:
        return config
    passed_fields = {**kubelet.flags, "featureGates": feature_gates}
    return with_source(config, next_start=without_checked(next_start, passed_fields))


def has_user_settings(kubelet: KubeletReader) -> bool:
    """Return whether the user passed a configuration file or one of kubelet's flags."""
    return bool(kubelet.files or kubelet.flags)


def describe_version_source(kubelet: KubeletReader, validation: ValidationInput) -> str:
    """Say how memqos knows kubelet's version."""
    # A version other than the one that the user or the node gave can only be the configuration's.
    is_stated = validation.known_version != kubelet.version
    return "stated in the configuration" if is_stated else kubelet.version_source
