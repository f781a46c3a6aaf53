"""Recognize a unit that no longer passes kubeadm's configuration file."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Final

from memqos.kubelet.sources.arguments import group_flags, split_flags
from memqos.kubelet.sources.flag_locations import locate_flag
from memqos.kubelet.sources.flags import DEFAULT_ROOT_DIR
from memqos.kubelet.sources.launchers import Service
from memqos.kubelet.sources.systemd import Unit, last_file_that_sets


KUBEADM_CONFIG: Final = f"{DEFAULT_ROOT_DIR}/config.yaml"
#: The note about a stopped kubelet that ignores that file.
NO_CONFIG_FLAG: Final = (
    f"kubelet's unit has no --config, so kubelet does not read {KUBEADM_CONFIG}. "
    "If that is a mistake, restore the flag instead of applying any other fix"
)
#: Files with kubelet's flags, in order of increasing precedence.
KUBEADM_FLAG_FILES = (
    "var/lib/kubelet/kubeadm-flags.env",
    "etc/default/kubelet",
    "etc/sysconfig/kubelet",
)
#: The variables in the ExecStart of kubeadm's unit, in order.
_KUBEADM_VARIABLES = ("KUBELET_CONFIG_ARGS", "KUBELET_KUBEADM_ARGS", "KUBELET_EXTRA_ARGS")


def runs_without_config(service: Service) -> bool:
    """Return whether a unit shows the whole command of a cluster's kubelet, without --config."""
    unit, flags = service.unit, service.flags
    is_visible = unit is not None and unit.is_direct and unit.can_expand(unit.words)
    return is_visible and service.sees_files and "kubeconfig" in flags and "config" not in flags


def find_replacing_file(unit: Unit, texts: Mapping[str, str]) -> str:
    """Return the drop-in that takes kubeadm's ``--config`` out of a unit, or an empty string.

    `texts` has the drop-ins in systemd's order, each after those that it hides by its name.
    """
    original, line = locate_flag("", f"--config={KUBEADM_CONFIG}", texts)
    is_literal = unit.program_name == "kubelet" and not unit.substitutes_command
    flags, _ = group_flags(unit.arguments)
    if line is None or not is_literal or "config" in flags:
        return ""
    *_, last = (name for name in texts if name.endswith(posixpath.basename(original)))
    if "config-dir" in flags and (last == original or "--config-dir" in texts[last]):
        return ""  # The directory replaces the file on purpose.
    return (
        last if last != original else last_file_that_sets("ExecStart|.*KUBELET_CONFIG_ARGS", texts)
    )


def kubeadm_flags(variables: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the flags that kubeadm's unit would take from these environment variables."""
    return split_flags(" ".join(variables.get(name, "") for name in _KUBEADM_VARIABLES))
