"""Choose the kubelet configuration that a checkpoint is validated against.

A checkpoint can be compared with the machine even without a configuration. One that memqos cannot
use is therefore not always an error. It can be left out with a *gap*, a note that says why.
"""

from __future__ import annotations

from collections.abc import Mapping

from memqos.adapters.node.checkpoint.origin import Origin, select_config
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.errors import UnreadSettingError
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.validation.next_start import without_checked
from memqos.memory_manager.startup.validate import ValidationInput
from memqos.reporting.findings import Note


def read_config(
    kubelet: KubeletReader, origin: Origin, *, has_checkpoint: bool
) -> tuple[KubeletConfig | None, Note | None]:
    """Return kubelet's configuration and its gap, if any.

    These problems are gaps, each under its own condition:

        drop-ins were not copied     there is a checkpoint, and the user passed no configuration
        kubelet is too old           there is a checkpoint, or `kubelet.allow_unread` is set
        a setting cannot be read     `kubelet.allow_unread` is set
    """
    can_skip_drop_ins = has_checkpoint and not kubelet.files
    can_skip_old_kubelet = has_checkpoint or kubelet.allow_unread
    try:
        if can_skip_drop_ins:
            return kubelet.config_or_gap()  # This handles all three problems.
        config = select_config(kubelet, origin)
        return kubelet.skip_unsupported(config) if can_skip_old_kubelet else (config, None)
    except UnreadSettingError as error:
        return kubelet.skip_unread(error)  # This raises it again, unless `allow_unread` is set.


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
    # A known version that neither the user nor the node gave can only be the configuration's.
    is_stated = kubelet.version is None and not validation.version_assumed
    return "stated in the configuration" if is_stated else kubelet.version_source
