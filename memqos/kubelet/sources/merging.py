"""Merge two sources of kubelet's settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from attrs import evolve

from memqos.base.distributions import first_recognized
from memqos.errors import InputError
from memqos.formats.fields import lookup, mapping
from memqos.kubelet.config import parse_kubelet_config
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.kubelet.sources.talos_patch import TalosPatchError, merge_talos_patch


#: kubelet's default for ``evictionHard``.
DEFAULT_EVICTION_HARD: Final = {
    "memory.available": "100Mi",
    "nodefs.available": "10%",
    "nodefs.inodesFree": "5%",
    "imagefs.available": "15%",
    "imagefs.inodesFree": "5%",
}
#: For these fields, a generated file does not show what a Talos patch would be merged with.
_TALOS_GENERATED: Final = ("systemReserved", "evictionHard", "reservedMemory")


def apply_overlay(base: ConfigFragment, overlay: ConfigFragment) -> ConfigFragment:
    """Apply a drop-in, a Talos patch or flags to an earlier configuration.

    Source: mergeKubeletConfigurations in cmd/kubelet/app/server.go, a JSON merge patch.

    Raises:
        TalosPatchError: See `merge_talos_patch`.
    """
    locations = {name: at for name, at in base.flag_locations.items() if name not in overlay.flags}
    merged = evolve(
        overlay if base.fields is None and overlay.fields is not None else base,
        flags={**base.flags, **overlay.flags},
        flag_locations={**locations, **overlay.flag_locations},
        added_reservations=(*base.added_reservations, *overlay.added_reservations),
        unread=(*base.unread, *overlay.unread),
        notes=(*base.notes, *overlay.notes),
        referenced_files=(*base.referenced_files, *overlay.referenced_files),
        root_dir=overlay.root_dir or base.root_dir,
        minor_version=overlay.minor_version or base.minor_version,
        distribution=first_recognized(base.distribution, overlay.distribution),
        is_pool=base.is_pool or overlay.is_pool,
        has_kubepods_limit=base.has_kubepods_limit or overlay.has_kubepods_limit,
        has_workload_resources=base.has_workload_resources or overlay.has_workload_resources,
        talos_reservation=overlay.talos_reservation or base.talos_reservation,
    )
    if overlay.fields is None or base.fields is None:  # flags win in either order
        return evolve(
            merged,
            defaults={**base.defaults, **overlay.defaults},
            faults=(*base.faults, *overlay.faults),
        )
    fields = base.fields if base.is_merged else _serialized(base.fields)
    faults = [fault for fault in base.faults if not fault.is_replaced_by(overlay.fields)]
    merged = evolve(
        merged,
        fields=merge_patch(fields, overlay.fields),
        faults=(*faults, *overlay.faults),
        locate=None,
        is_merged=True,
        is_partial=base.is_partial and overlay.is_partial,
        talos_sections=base.talos_sections | overlay.talos_sections,
        shows_defaults=base.shows_defaults or overlay.shows_defaults,
    )
    return merged if overlay.talos_settings is None else _as_talos_patch(merged, base, overlay)


def _as_talos_patch(
    merged: ConfigFragment, base: ConfigFragment, patch: ConfigFragment
) -> ConfigFragment:
    """Change the result of `apply_overlay` where a Talos patch differs from a drop-in."""
    if base.fatal_faults or patch.fatal_faults:  # No patch can change the type of a value.
        return evolve(merged, faults=(*base.faults, *patch.faults))
    settings, fields = patch.talos_settings or {}, dict(base.fields or {})
    if base.talos_settings is not None:
        settings = merge_talos_patch(base.talos_settings, settings)
    else:
        names = {*settings, "systemReserved"} if patch.talos_reservation else set(settings)
        for name in _TALOS_GENERATED:
            if name in names and fields.get(name):
                if not patch.is_pool:
                    raise TalosPatchError(f"sets {name} without its machine configuration")
                del fields[name]  # A complete configuration has the whole value.
    has_machine_type = lookup(patch.defaults, "systemReserved", "memory")
    # Either file can settle systemReserved, with a value or with the type of the machine.
    is_open = merged.has_kubepods_limit or (base.added_reservations and patch.added_reservations)
    return evolve(
        merged,
        fields=merge_talos_patch(fields, patch.fields or {}),
        defaults=patch.defaults if has_machine_type else base.defaults,
        added_reservations=merged.added_reservations if is_open else (),
        is_merged=base.is_merged,  # kubelet gets one file, so it adds no default thresholds.
        talos_settings=settings,
        talos_version=patch.talos_version or base.talos_version,
    )


def _serialized(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the base configuration onto which kubelet merges its drop-in files.

    The default eviction thresholds are filled in. Empty lists are dropped, so they revert to their
    defaults.
    """
    hard = fields.get("evictionHard")
    if hard is None or fields.get("mergeDefaultEvictionSettings") is True:
        hard = {**DEFAULT_EVICTION_HARD, **mapping(hard, "$.evictionHard")}
    kept = {name: value for name, value in _canonical_amounts(fields).items() if value != []}
    return {**kept, "evictionHard": hard}


def reserialize(config: ConfigFragment) -> ConfigFragment:
    """Normalize a configuration's quantities, as decoding and encoding it in Go does.

    This matters for ``reservedMemory``: kubelet rejects ``1.5Gi``, but accepts ``1536Mi``.
    """
    return evolve(config, fields=config.fields and _canonical_amounts(config.fields))


def _canonical_amounts(fields: Mapping[str, Any]) -> Mapping[str, Any]:
    """Rewrite ``reservedMemory`` in canonical form if it has a fraction, such as 1.5Gi."""
    try:
        config = parse_kubelet_config({"reservedMemory": fields.get("reservedMemory")})
    except InputError:  # parsing the complete configuration reports this error
        return fields
    entries = config.reserved_memory
    if not any(entry.has_fraction for entry in entries):
        return fields
    return {**fields, "reservedMemory": [entry.document() for entry in entries]}


def merge_patch(base: Mapping[str, Any], patch: Mapping[str, Any]) -> dict[str, Any]:
    """Apply a JSON merge patch (RFC 7386), in which None removes a field."""
    result = dict(base)
    for name, value in patch.items():
        previous = result.pop(name, None)
        if isinstance(value, dict):
            result[name] = merge_patch(previous if isinstance(previous, dict) else {}, value)
        elif value is not None:
            result[name] = value
    return result
