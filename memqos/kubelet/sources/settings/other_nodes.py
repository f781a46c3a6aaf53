"""Tell how the nodes of one cluster file differ in the settings that memqos checks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from attrs import evolve

from memqos.base.quantity import parse_exact_quantity
from memqos.errors import InputError
from memqos.kubelet.config import RESERVABLE, KubeletConfig, same_settings
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.kubelet.sources.settings.fragment import ConfigFragment


def on_other_node(first: ConfigFragment, own: ConfigFragment) -> ConfigFragment:
    """Return the first node's files with another node's `own` flags and version."""
    return evolve(
        first,
        flags=own.flags,
        flag_faults=own.flag_faults,
        referenced_files=own.referenced_files,
        root_dir=own.root_dir,
        minor_version=own.minor_version or first.minor_version,
        other_node_flags={},
    )


def differing_flags(
    first: KubeletConfig, other: KubeletConfig, other_fields: Mapping[str, Any]
) -> Iterator[str]:
    """Yield the flags that give two nodes other settings. `other_fields` are those of `other`."""
    for name in sorted(first.source.flag_fields | other.source.flag_fields):
        changed = first.with_fields({name: other_fields.get(name)})
        if not same_settings(_comparable(first), _comparable(changed)):
            yield f"--{flag_name(name)}"
    faults = [{fault.flag for fault in node.source.flag_faults} for node in (first, other)]
    yield from (f"--{flag}" for flag in sorted(faults[0] ^ faults[1]))
    if first.source.unread_files != other.source.unread_files:
        yield "--config or --config-dir"
    if first.root_dir != other.root_dir:
        yield "--root-dir"


def _comparable(config: KubeletConfig) -> KubeletConfig:
    """Write the reservations in one way, and keep only the resources that a check depends on."""
    checked = ("memory", "cpu") if config.cpu_manager_policy == "static" else ("memory",)

    def amounts(reserved: Mapping[str, str]) -> dict[str, str]:
        result = dict(reserved)
        for resource in result.keys() & set(RESERVABLE):
            with suppress(InputError):  # An invalid amount stops kubelet, and so it stays.
                amount = parse_exact_quantity(result[resource]).value
                result[resource] = str(amount)
                if resource not in checked and amount >= 0:
                    del result[resource]
        return result

    return evolve(
        config,
        system_reserved=amounts(config.system_reserved),
        kube_reserved=amounts(config.kube_reserved),
    )
