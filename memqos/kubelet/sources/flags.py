"""Parse kubelet's command line, and convert its flags to KubeletConfiguration fields.

Source: ``kubelet --help`` and AddKubeletConfigFlags in cmd/kubelet/app/options/options.go.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from memqos.base.versions import REMOVED_FLAGS
from memqos.base.wording import nearest
from memqos.errors import InputError, UnrenderedError
from memqos.formats.fields import is_field_name, is_template, require_literal
from memqos.kubelet.config import FIELDS
from memqos.kubelet.sources._flag_table import OTHER_FLAGS
from memqos.kubelet.sources.field_names import flag_spelling, spelled_field
from memqos.kubelet.sources.flag_values import (
    VALUE_FORMS,
    parse_boolean,
    parse_gates,
    parse_list,
    parse_options,
    parse_reserved_memory,
    parse_resources,
    parse_single_option,
    parse_thresholds,
)


#: The values of each flag, by its name without the dashes.
Flags = Mapping[str, list[str]]

DEFAULT_ROOT_DIR: Final = "/var/lib/kubelet"
PATH_FLAGS: Final = ("config", "config-dir", "root-dir")


class FlagError(InputError):
    """kubelet has no such flag, or rejects its value."""


#: The field that each flag sets, and the parser for its value.
FLAGS: Final[Mapping[str, tuple[str, Callable[[str], Any]]]] = {
    "cgroup-driver": ("cgroupDriver", str),
    "cgroup-root": ("cgroupRoot", str),
    "cgroups-per-qos": ("cgroupsPerQOS", parse_boolean),
    "cpu-manager-policy": ("cpuManagerPolicy", str),
    "cpu-manager-policy-options": ("cpuManagerPolicyOptions", parse_single_option),
    "enforce-node-allocatable": ("enforceNodeAllocatable", parse_list),
    "eviction-hard": ("evictionHard", parse_thresholds),
    "eviction-minimum-reclaim": ("evictionMinimumReclaim", parse_options),
    "eviction-soft": ("evictionSoft", parse_thresholds),
    "eviction-soft-grace-period": ("evictionSoftGracePeriod", parse_options),
    "fail-cgroupv1": ("failCgroupV1", parse_boolean),
    "fail-swap-on": ("failSwapOn", parse_boolean),
    "feature-gates": ("featureGates", parse_gates),
    "kube-reserved": ("kubeReserved", parse_resources),
    "kube-reserved-cgroup": ("kubeReservedCgroup", str),
    "memory-manager-policy": ("memoryManagerPolicy", str),
    "qos-reserved": ("qosReserved", parse_options),
    "reserved-cpus": ("reservedSystemCPUs", str),
    "reserved-memory": ("reservedMemory", parse_reserved_memory),
    "system-reserved": ("systemReserved", parse_resources),
    "system-reserved-cgroup": ("systemReservedCgroup", str),
    "topology-manager-policy": ("topologyManagerPolicy", str),
    "topology-manager-policy-options": ("topologyManagerPolicyOptions", parse_options),
    "topology-manager-scope": ("topologyManagerScope", str),
}


_ALL_FLAGS: Final = frozenset((*FLAGS, *OTHER_FLAGS.split()))
#: The fields that memqos uses and that have no flag, by the name that such a flag would have.
CONFIG_ONLY_FIELDS: Final[Mapping[str, str]] = {
    flag_spelling(field): field
    for field in FIELDS
    if spelled_field(field) and flag_spelling(field) not in FLAGS
}


def parse_flags(flags: Mapping[str, Iterable[str]]) -> dict[str, Any]:
    """Convert memory-related flags to KubeletConfiguration fields, and skip the other flags.

    A repeated flag adds to a map or a list. For other types, the last value wins.

    Raises:
        InputError: A value is invalid, or kubelet has no such flag.
    """
    fields: dict[str, Any] = {}
    for name, values in flags.items():
        require_literal(name)
        if name and not is_field_name(name):
            start = re.split(r"[^\w-]", name.strip(" -"))[0]  # The rest can be a secret.
            problem = (
                f"--{start} is malformed"
                if has_flag({start: ""})
                else "a flag has an invalid name"
            )
            raise FlagError(f"{problem}. Write each flag as NAME=VALUE")
        if path := mistaken_field(name):
            raise FlagError(f"kubelet has no flag --{name}. {how_to_set(path)}")
        if name not in FLAGS:
            similar = similar_flag(name)
            if similar or not has_flag(flags):
                hint = f". Did you mean --{similar}?" if similar else ""
                raise FlagError(f"kubelet has no flag --{name}{hint}")
            continue
        try:
            fields |= parse_flag(name, values)
        except UnrenderedError as error:
            raise InputError(f"--{name}: {error.message}") from None
        except InputError as error:
            raise FlagError(f"--{name}: {error.message}") from None
    return fields


def parse_flag(name: str, values: Iterable[str]) -> dict[str, Any]:
    """Return the field that the values of one of `FLAGS` set; see `parse_flags`.

    Raises:
        InputError: A value is invalid.
    """
    target, parse = FLAGS[name]
    fields: dict[str, Any] = {}
    for text in values:
        require_literal(text)
        if has_joined_flags(text):  # They can hold a token, which no snapshot may record.
            raise InputError("the value contains another flag. Pass each as a separate argument")
        value = parse(text)
        previous = fields.get(target)
        if isinstance(value, dict) and previous:
            value = {**previous, **value}
        elif isinstance(value, list) and previous:
            value = [*previous, *value]
        fields[target] = value
    return fields


def has_joined_flags(text: str) -> bool:
    """Return whether an argument holds further flags, as systemd's unsplit ``${NAME}`` can."""
    return re.search(r"\s--\w", text) is not None


def has_flag(flags: Mapping[str, object]) -> bool:
    """Return whether any key is the name of a kubelet flag, without the dashes."""
    return not _ALL_FLAGS.isdisjoint(flags)


def mistaken_field(name: str) -> str | None:
    """Return the path of the field that a name spells, unless kubelet has such a flag."""
    return None if has_flag({name: ""}) else spelled_field(name)


def similar_flag(name: str) -> str | None:
    """Return the flag of which a name is probably a misspelling, or None."""
    return nearest(name, FLAGS, 0.85)  # no other real flag is this similar


def may_be_vendor_flag(name: str) -> bool:
    """Return whether a name is written like a flag, but is neither known nor a misspelling."""
    is_well_formed = is_field_name(name) and name.islower() and not is_template(name)
    return is_well_formed and not has_flag({name: ""}) and not similar_flag(name)


def flag_name(field: str) -> str | None:
    """Return the flag that sets a KubeletConfiguration field, or None if there is none."""
    return next((flag for flag, (name, _) in FLAGS.items() if name == field), None)


def accepts_empty_value(field: str) -> bool:
    """Return whether an empty flag resets a field. Otherwise, the flag must be removed."""
    return (field, parse_single_option) not in FLAGS.values()


def flag_form(name: str) -> str:
    """Return an example of how to write a flag and its value."""
    form = VALUE_FORMS.get(FLAGS[name][1]) if name in FLAGS else None
    return f"--{name}={form or 'VALUE'}"


def how_to_set(path: str) -> str:
    """Say in a sentence, without its period, how to set a field that was mistaken for a flag."""
    flag = flag_spelling(path)
    if has_flag({flag: ""}) and flag not in REMOVED_FLAGS:
        return f"To set {path}, use the flag --{flag} instead"
    return f"Remove the flag, and set {path} in kubelet's configuration file instead"


def format_flag(field: str, value: Any) -> str:
    """Format a KubeletConfiguration field as a kubelet flag. None becomes an empty value."""
    if value is None:
        text = ""
    elif field == "reservedMemory":
        nodes = [(item["numaNode"], item["limits"].items()) for item in value]
        text = ";".join(f"{node}:{_format_pairs(limits, '=')}" for node, limits in nodes)
    elif isinstance(value, list):
        text = ",".join(value)
    elif isinstance(value, Mapping):
        sign = "<" if field in ("evictionHard", "evictionSoft") else "="
        text = _format_pairs(value.items(), sign)
    else:
        text = str(value).lower() if isinstance(value, bool) else value
    return f"{flag_name(field)}={text}"


def _format_pairs(items: Iterable[tuple[str, object]], sign: str) -> str:
    return ",".join(
        f"{key}{sign}{str(value).lower() if isinstance(value, bool) else value}"
        for key, value in items
    )
