"""Interpret the configuration that a running kubelet serves at /configz."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from memqos.base.qos import ALPHA_FACTOR
from memqos.base.versions import Feature, kubelet_has
from memqos.errors import InputError
from memqos.formats import fields
from memqos.kubelet.config import DEFAULT_EVICTION_HARD, MEMORY_AVAILABLE, QOS_GATE
from memqos.kubelet.feature_gates import is_upstream_gate
from memqos.kubelet.sources.settings.fragment import ConfigFragment


FACTOR_ASSUMED_UNSET = (
    "this result assumes that memoryThrottlingFactor is not set, because before 1.37, configz "
    f"shows {ALPHA_FACTOR} either way"
)
#: The path of each memory setting, and what configz can show for it if it is not set.
_DEFAULTS: Mapping[tuple[str, ...], object] = {
    ("enforceNodeAllocatable",): ["pods"],
    ("evictionHard", MEMORY_AVAILABLE): DEFAULT_EVICTION_HARD[MEMORY_AVAILABLE],
    ("evictionSoft", MEMORY_AVAILABLE): None,
    ("failSwapOn",): True,
    ("featureGates", QOS_GATE): None,
    ("kubeReserved", "memory"): None,
    ("memoryManagerPolicy",): "None",
    ("memoryReservationPolicy",): "None",
    ("memorySwap", "swapBehavior"): "",
    ("memoryThrottlingFactor",): ALPHA_FACTOR,
    ("qosReserved", "memory"): None,
    ("reservedMemory",): [],
    ("singleProcessOOMKill",): False,
    ("systemReserved", "memory"): None,
}


def parse_configz(
    response: object, minor_version: int | None, *, keeps_factor: bool = False
) -> ConfigFragment:
    """Parse a kubelet's decoded /configz response.

    The response does not distinguish defaults from explicit values. A memoryThrottlingFactor that
    equals the version's default is treated as unset, with a note, unless `keeps_factor` is true.
    So is failCgroupV1 before its default changes, without a note.

    Raises:
        InputError: The response contains no configuration.
    """
    body = response.get("kubeletconfig") if isinstance(response, Mapping) else None
    if not body:
        raise InputError("the response has no kubelet configuration", source="configz")
    config = dict(fields.mapping(body, "$.kubeletconfig"))
    # This kubelet runs, so it accepts its vendor's own gates, even if the vendor is unknown.
    gates = fields.mapping(config.get("featureGates"), "$.featureGates")
    config["featureGates"] = {
        name: enabled for name, enabled in gates.items() if is_upstream_gate(name)
    }
    allows_v1 = minor_version and not kubelet_has(minor_version, Feature.FAIL_CGROUP_V1)
    if allows_v1 and config.get("failCgroupV1") is False:
        del config["failCgroupV1"]
    notes = []
    if not keeps_factor and is_default_factor(config.get("memoryThrottlingFactor"), minor_version):
        del config["memoryThrottlingFactor"]
        notes.append(FACTOR_ASSUMED_UNSET)
    # kubelet has already merged its flags, drop-ins and defaults.
    return ConfigFragment(fields=config, notes=tuple(notes), is_merged=True)


def is_default_factor(factor: object, minor_version: int | None) -> bool:
    """Return whether a kubelet shows this memoryThrottlingFactor even if the field is not set.

    Few nodes set a field to its default, so memqos then assumes that it is not set. That matters
    in an upgrade to 1.37, which has no default and throttles only if the field is set.
    """
    if minor_version is None or kubelet_has(minor_version, Feature.MEMORY_QOS_BETA):
        return False
    return factor == ALPHA_FACTOR


def omitted_settings(configz: ConfigFragment, *drafts: ConfigFragment) -> Iterator[str]:
    """Yield each memory setting that kubelet runs with, but that no draft sets or removes."""
    running = configz.document()
    documents = [{**(draft.fields or {}), **draft.flags} for draft in drafts]
    for path, default in _DEFAULTS.items():
        is_set = fields.lookup(running, *path) not in (None, default)
        if is_set and not any(_mentions(document, path) for document in documents):
            yield ".".join(path)


def _mentions(document: object, path: tuple[str, ...]) -> bool:
    """Return whether a document has a value at a path, or a null at or above it."""
    for key in path:
        if not isinstance(document, dict):
            return True
        if key not in document:
            return False
        document = document[key]
    return True
