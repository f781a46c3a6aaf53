"""Helpers for the tests of kubelet's validation."""

from collections.abc import Iterable, Mapping
from typing import Any

from memqos.kubelet.config import KubeletConfig, parse_kubelet_config, with_source
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Finding


def config_of(settings: Mapping[str, Any], **source: Any) -> KubeletConfig:
    """Parse KubeletConfiguration fields, and set attributes of their `ConfigSource`."""
    return with_source(parse_kubelet_config(dict(settings)), **source)


def corrections(errors: Iterable[Finding]) -> list[Mapping[str, object]]:
    """Return the fields that the fix of each error sets."""
    return [edited_fields(error.advice) for error in errors]


def reserved_memory(*limits: str | Mapping[str, str]) -> dict[str, Any]:
    """Build ``reservedMemory`` from the memory, or all limits, of each NUMA node."""
    entries = [
        {"numaNode": node, "limits": {"memory": item} if isinstance(item, str) else item}
        for node, item in enumerate(limits)
    ]
    return {"reservedMemory": entries}
