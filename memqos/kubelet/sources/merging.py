"""Merge two sources of kubelet's settings, as kubelet or Talos does.

An *overlay* is the later source: flags, a drop-in or a Talos patch. Flags stay in a layer of their
own, so they win over a file in either order. kubelet applies a drop-in as a JSON merge patch.
Talos applies its patches by other rules, before it writes kubelet's one file.

Source: mergeKubeletConfigurations in cmd/kubelet/app/server.go.
"""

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
#: In the file that Talos generates for kubelet, these fields do not show what the machine
#: configuration has, and so what a patch would be merged with.
_TALOS_GENERATED: Final = ("systemReserved", "evictionHard", "reservedMemory")


def apply_overlay(base: ConfigFragment, overlay: ConfigFragment) -> ConfigFragment:
    """Apply a drop-in, a Talos patch or flags to an earlier configuration.

    An attribute for which this module has no rule, such as ``fields_setting``, comes from the
    first side that describes a file. If neither does, it comes from `base`.

    Raises:
        TalosPatchError: The effect of a Talos patch is unknown.
    """
    merged = _merge_flags_and_facts(base, overlay)
    if base.fields is None or overlay.fields is None:  # There is at most one file.
        return evolve(
            merged,
            defaults={**base.defaults, **overlay.defaults},
            faults=(*base.faults, *overlay.faults),
        )

    base_fields = base.fields if base.is_merged else _as_base_for_drop_ins(base.fields)
    remaining_faults = [fault for fault in base.faults if not fault.is_replaced_by(overlay.fields)]
    merged = evolve(
        merged,
        fields=merge_patch(base_fields, overlay.fields),
        faults=(*remaining_faults, *overlay.faults),
        locate=None,  # A field can now be in either file.
        is_merged=True,
        is_partial=base.is_partial and overlay.is_partial,
        talos_sections=base.talos_sections | overlay.talos_sections,
        shows_defaults=base.shows_defaults or overlay.shows_defaults,
    )
    is_talos_patch = overlay.talos_settings is not None
    return _with_talos_rules(merged, base, overlay) if is_talos_patch else merged


def _merge_flags_and_facts(base: ConfigFragment, overlay: ConfigFragment) -> ConfigFragment:
    """Merge the attributes whose rule is the same for every kind of overlay."""
    primary = overlay if overlay.describes_file and not base.describes_file else base
    kept_locations = {
        name: location
        for name, location in base.flag_locations.items()
        if name not in overlay.flags
    }
    return evolve(
        primary,
        distribution=first_recognized(base.distribution, overlay.distribution),
        # The overlay wins.
        flags={**base.flags, **overlay.flags},
        flag_locations={**kept_locations, **overlay.flag_locations},
        root_dir=overlay.root_dir or base.root_dir,
        minor_version=overlay.minor_version or base.minor_version,
        talos_reservation=overlay.talos_reservation or base.talos_reservation,
        # Both sides contribute.
        added_reservations=(*base.added_reservations, *overlay.added_reservations),
        unread=(*base.unread, *overlay.unread),
        notes=(*base.notes, *overlay.notes),
        referenced_files=(*base.referenced_files, *overlay.referenced_files),
        is_pool=base.is_pool or overlay.is_pool,
        has_kubepods_limit=base.has_kubepods_limit or overlay.has_kubepods_limit,
        has_workload_resources=base.has_workload_resources or overlay.has_workload_resources,
    )


def _with_talos_rules(
    merged: ConfigFragment, base: ConfigFragment, patch: ConfigFragment
) -> ConfigFragment:
    """Correct `merged`, which treats `patch` as a drop-in, where a Talos patch differs."""
    if base.fatal_faults or patch.fatal_faults:
        # Unlike a drop-in, a patch cannot replace a value of the wrong type, so every fault stays.
        return evolve(merged, faults=(*base.faults, *patch.faults))

    if base.talos_settings is None:  # The base is kubelet's own file, which Talos has generated.
        base_fields = _without_generated_values(base.fields or {}, patch)
        talos_settings = patch.talos_settings
    else:
        base_fields = base.fields or {}
        talos_settings = merge_talos_patch(base.talos_settings, patch.talos_settings or {})

    # A side has default memory only if it says whether the machine is a worker or control plane.
    patch_has_machine_type = lookup(patch.defaults, "systemReserved", "memory")
    # It has `added_reservations` if it states neither that nor its own systemReserved.
    neither_shows_memory = base.added_reservations and patch.added_reservations
    is_memory_unknown = merged.has_kubepods_limit or neither_shows_memory
    return evolve(
        merged,
        fields=merge_talos_patch(base_fields, patch.fields or {}),
        defaults=patch.defaults if patch_has_machine_type else base.defaults,
        added_reservations=merged.added_reservations if is_memory_unknown else (),
        is_merged=base.is_merged,  # kubelet gets one file, so it adds no default thresholds.
        talos_settings=talos_settings,
        talos_version=patch.talos_version or base.talos_version,
    )


def _without_generated_values(
    generated: Mapping[str, Any], patch: ConfigFragment
) -> Mapping[str, Any]:
    """Remove those of `_TALOS_GENERATED` that `patch` sets, since they cannot be merged.

    Raises:
        TalosPatchError: `patch` is no complete machine configuration, which has the whole value.
    """
    patched = set(patch.talos_settings or ())
    if patch.talos_reservation:
        patched.add("systemReserved")
    replaced = [name for name in _TALOS_GENERATED if name in patched and generated.get(name)]
    if replaced and not patch.is_pool:
        raise TalosPatchError(f"sets {replaced[0]} without its machine configuration")
    return {name: value for name, value in generated.items() if name not in replaced}


def _as_base_for_drop_ins(fields: Mapping[str, Any]) -> dict[str, Any]:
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
    if not config.fields:
        return config
    return evolve(config, fields=_canonical_amounts(config.fields))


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
