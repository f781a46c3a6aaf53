"""The flags, drop-ins and distribution defaults that kubelet merges with its configuration file.

Source: ``mergeKubeletConfigurations`` in ``cmd/kubelet/app/server.go``.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from functools import reduce
from typing import Any, Final, NamedTuple

from attrs import evolve

from memqos.formats import fields
from memqos.kubelet.config import FIELDS
from memqos.kubelet.sources.flags import parse_flag
from memqos.kubelet.sources.fragment import ConfigFragment, find_unread
from memqos.kubelet.sources.merging import apply_overlay, reserialize


DROP_IN_SUFFIX: Final = ".conf"
#: kubeReserved is left out, because EKS always adds it.
_MEMORY_KEYS: Final = {"systemReserved": "memory", "evictionHard": "memory.available"}
#: The base for a kubelet without --config, which has no default eviction thresholds.
_NO_CONFIG_FILE: Final = ConfigFragment(fields={"evictionHard": {}}, is_merged=True)


class Overrides(NamedTuple):
    """What the kubelet of a node merges with its configuration file.

    Attributes:
        command: The flags, and the distribution's defaults.
        drop_ins: The drop-ins in merge order, or None without ``--config-dir``.
        earlier: The drop-ins that k3s and RKE2 merge before the file.
    """

    command: ConfigFragment = ConfigFragment()
    drop_ins: Sequence[ConfigFragment] | None = None
    earlier: Sequence[ConfigFragment] = ()

    def merge(self, file: ConfigFragment | None) -> ConfigFragment:
        """Return the configuration that results from `file`, or from running without one."""
        parts = [*self.earlier, *filter(None, [file]), *(self.drop_ins or ())]
        if not parts:
            return self.command
        merged = reduce(apply_overlay, parts if parts[0] is file else [_NO_CONFIG_FILE, *parts])
        if self.drop_ins is not None:  # kubelet merges even an empty directory
            merged = reserialize(merged)
        unread = find_unread(self.command.unread, *parts)
        return evolve(
            apply_overlay(merged, evolve(self.command, unread=unread)),
            node_files=tuple(path for part in parts for path in part.node_files),
            # k3s and RKE2 regenerate the earlier drop-ins, so advice must not edit them.
            fields_by_file=dict(
                item for part in parts[len(self.earlier) :] for item in part.fields_by_file.items()
            ),
            shows_flags=self.command.shows_flags,
            missing_config_dir=self.command.missing_config_dir,
            flag_faults=self.command.flag_faults,
            running_gates=self.command.running_gates,
            next_start=self.command.next_start,
        )

    def replace_file(self, given: ConfigFragment) -> ConfigFragment:
        """Return the configuration that results if `given` replaces the node's file.

        If `given` has its own flags, drop-ins or defaults, they replace those of the node.
        """
        node = self
        if given.is_merged or given.referenced_files:
            node = Overrides(evolve(node.command, missing_config_dir=None, faults=()))
        if given.shows_flags:
            command = evolve(node.command, flags={}, flag_faults=(), unread=(), shows_flags=True)
            node = node._replace(
                command=evolve(command, flag_locations={}, running_gates=None, next_start=None)
            )
        if given.defaults:
            node = node._replace(command=evolve(node.command, defaults={}, notes=()))
        merged = node.merge(given)
        before, after = given.document(), merged.document()
        changed = [name for name in FIELDS if before.get(name) != after.get(name)]
        by_flags = [name for name in changed if name in node.command.flags]
        in_drop_ins = {name for part in node.drop_ins or () for name in part.fields or ()}
        by_drop_ins = [name for name in changed if name in in_drop_ins and name not in by_flags]
        notes = (
            f"this result uses {', '.join(names)} from the node's kubelet {source}, "
            "which override the configuration file"
            for source, names in (("flags", by_flags), ("drop-ins", by_drop_ins))
            if names
        )
        return evolve(merged, notes=(*merged.notes, *notes))

    def replace_eks_pool(self, given: ConfigFragment) -> ConfigFragment:
        """Return `given`, with each reservation unknown that only the node has.

        Either `given` removes it, or it comes from another NodeConfig that nodeadm will merge
        again, such as the one that Karpenter or eksctl generates.
        """
        documents = [part.document() for part in (self.command, *(self.drop_ins or ()))]
        names = (
            name
            for name, key in _MEMORY_KEYS.items()
            if any(fields.lookup(document, name, key) for document in documents)
        )
        return evolve(given, node_reservations=tuple(names))


def keep_reserved_cpu(options: Mapping[str, Any], config: ConfigFragment) -> dict[str, Any]:
    """Add the CPU that kubelet's next start reserves to each reservation that names none.

    The `options` ask about memory. A real flag replaces the whole field, so an edit that `config`
    does not include yet decides the CPU.
    """
    configured, kept = config.document(), dict(options)
    for edit in config.next_start.edits if config.next_start else ():
        if edit.values:
            configured |= parse_flag(edit.flag, edit.values)
    for name in options.keys() & {"systemReserved", "kubeReserved"}:
        if (cpu := fields.lookup(configured, name, "cpu")) is not None:
            kept[name] = {"cpu": cpu, **options[name]}
    return kept


def is_drop_in(file: str, referenced: Iterable[str]) -> bool:
    """Return whether a file is named like a drop-in, and not known to be kubelet's main file."""
    main_files = {"kubelet.conf", *map(posixpath.basename, referenced)}  # the first is OpenShift's
    return file.endswith(DROP_IN_SUFFIX) and posixpath.basename(file) not in main_files
