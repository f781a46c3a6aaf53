"""Recognize a unit that no longer passes kubeadm's configuration file to kubelet.

kubeadm's kubelet.service starts kubelet without flags. Its drop-in, 10-kubeadm.conf, adds them
through variables, including ``--config``. Another drop-in that replaces the command, the variable
or that whole file leaves the configuration on disk, but kubelet stops reading it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Final

from memqos.kubelet.sources.flags.arguments import group_flags
from memqos.kubelet.sources.flags.conversion import DEFAULT_ROOT_DIR
from memqos.kubelet.sources.flags.locations import locate_flag
from memqos.kubelet.sources.flags.systemd import Unit, last_file_that_sets
from memqos.kubelet.sources.flags.systemd_syntax import split_variable
from memqos.kubelet.sources.node.launchers import Service


KUBEADM_CONFIG: Final = f"{DEFAULT_ROOT_DIR}/config.yaml"
#: The same path, relative to the node's root.
KUBEADM_CONFIG_FILE: Final = KUBEADM_CONFIG.lstrip("/")
#: The note about a stopped kubelet that ignores that file.
NO_CONFIG_FLAG: Final = (
    f"kubelet's unit has no --config, so kubelet does not read {KUBEADM_CONFIG}. "
    "If that is a mistake, restore the flag instead of applying any other fix"
)
#: The environment file that kubeadm writes when it sets up a node.
KUBEADM_GENERATED_FLAGS: Final = "var/lib/kubelet/kubeadm-flags.env"
#: The environment files of kubeadm's unit, in order of increasing precedence.
KUBEADM_FLAG_FILES: Final = (
    KUBEADM_GENERATED_FLAGS,
    "etc/default/kubelet",
    "etc/sysconfig/kubelet",
)
#: The variables in the ExecStart of kubeadm's unit, in order.
_KUBEADM_VARIABLES = ("KUBELET_CONFIG_ARGS", "KUBELET_KUBEADM_ARGS", "KUBELET_EXTRA_ARGS")


def runs_without_config(service: Service) -> bool:
    """Return whether a unit shows the whole command of a cluster's kubelet, without --config."""
    unit, flags = service.unit, service.flags
    if unit is None or not service.sees_files:
        return False
    shows_all_flags = unit.is_direct and unit.can_expand(unit.words)
    joins_cluster = "kubeconfig" in flags
    return shows_all_flags and joins_cluster and "config" not in flags


def find_replacing_file(unit: Unit, texts: Mapping[str, str]) -> str:
    """Return the drop-in that takes kubeadm's ``--config`` out of a unit, or an empty string.

    `texts` has the drop-ins in systemd's order, each after those that it hides by its name.
    """
    kubeadm_drop_in, line = locate_flag("", f"--config={KUBEADM_CONFIG}", texts)  # by text alone
    flags, _ = group_flags(unit.arguments)
    has_lost_flag = line is not None and "config" not in flags
    script_may_add_flag = unit.program_name != "kubelet" or unit.substitutes_command
    if not has_lost_flag or script_may_add_flag:
        return ""

    same_name = [name for name in texts if name.endswith(posixpath.basename(kubeadm_drop_in))]
    drop_in_in_effect = same_name[-1]
    is_hidden = drop_in_in_effect != kubeadm_drop_in
    is_hidden_without_directory = is_hidden and "--config-dir" not in texts[drop_in_in_effect]
    if "config-dir" in flags and not is_hidden_without_directory:
        return ""  # The directory replaces the file on purpose.
    if is_hidden:
        return drop_in_in_effect
    # A later drop-in has "ExecStart=..." or "Environment=KUBELET_CONFIG_ARGS=...".
    return last_file_that_sets("ExecStart|.*KUBELET_CONFIG_ARGS", texts)


def kubeadm_flags(variables: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the flags that kubeadm's unit would take from these environment variables."""
    values = (variables.get(name, "") for name in _KUBEADM_VARIABLES)
    flags, _ = group_flags([word for value in values for word in split_variable(value)])
    return flags
