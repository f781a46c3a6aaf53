"""Decide where a kubelet setting must be changed to take effect."""

from __future__ import annotations

import re
from collections.abc import Mapping

from memqos.kubelet.flags import flag_name
from memqos.kubelet.merge import ConfigFragment
from memqos.results import Edit


#: Matches log lines of k3s and RKE2, which configure kubelet with flags.
_RANCHER_LOG_LINE = r"(?<!\S)(k3s|rke2)\[[0-9]+\]: |\"kubelet exited: "


def locate_edits(
    fields: Mapping[str, object], config: ConfigFragment | None, source: str
) -> list[Edit]:
    """Split changes between the configuration file and the flags that override it.

    Args:
        fields: The KubeletConfiguration fields to set.
        config: The current configuration, or None if it is unknown.
        source: The name of its file.
    """
    if config is not None and config.fields is None:
        file, flags = "kubelet's configuration file", source
        in_flags = {name: value for name, value in fields.items() if flag_name(name)}
    else:
        file, flags = source, "kubelet's flags"
        in_flags = {
            name: value for name, value in fields.items() if config and name in config.flags
        }
    in_file = {name: value for name, value in fields.items() if name not in in_flags}
    edits = [Edit(file, in_file), Edit(flags, in_flags, as_flags=True)]
    return [edit for edit in edits if edit.fields]


def config_source_in_log(log: str) -> str | None:
    """Return where kubelet's flags are set if the log is from k3s or RKE2, otherwise None."""
    match = re.search(_RANCHER_LOG_LINE, log)
    if match is None:
        return None
    return f"kubelet-arg of /etc/rancher/{match[1] or 'k3s'}/config.yaml"
