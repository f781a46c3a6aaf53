"""Convert kubelet's flags to KubeletConfiguration fields, and back.

kubelet exits on a flag that it does not have. memqos parses only the flags in `FLAGS`, but knows
the names of the others, so that it can tell a mistake from a flag that is unrelated to memory.
The name of a flag never includes the leading dashes.

Source: ``kubelet --help`` and AddKubeletConfigFlags in cmd/kubelet/app/options/options.go.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple

from memqos.base.versions import REMOVED_FLAGS
from memqos.base.wording import nearest
from memqos.errors import EncryptedError, InputError, UnrenderedError
from memqos.formats.fields import is_field_name, is_template, require_literal
from memqos.kubelet.config import FIELDS
from memqos.kubelet.sources.field_names import flag_spelling, spelled_field
from memqos.kubelet.sources.flags._table import OTHER_FLAGS
from memqos.kubelet.sources.flags.values import (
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


#: The values of each flag by its name, with one value for each time that it is given.
type Flags = Mapping[str, list[str]]

DEFAULT_ROOT_DIR: Final = "/var/lib/kubelet"
#: The flags that say where kubelet's configuration and state are.
PATH_FLAGS: Final = ("config", "config-dir", "root-dir")


class FlagError(InputError):
    """kubelet has no such flag, or rejects its value."""


class FlagSpec(NamedTuple):
    """The KubeletConfiguration field that a flag sets, and the parser for its value."""

    field: str
    parse: Callable[[str], Any]


#: The flags that set a field that memqos uses.
FLAGS: Final[Mapping[str, FlagSpec]] = {
    "cgroup-driver": FlagSpec("cgroupDriver", str),
    "cgroup-root": FlagSpec("cgroupRoot", str),
    "cgroups-per-qos": FlagSpec("cgroupsPerQOS", parse_boolean),
    "cpu-manager-policy": FlagSpec("cpuManagerPolicy", str),
    "cpu-manager-policy-options": FlagSpec("cpuManagerPolicyOptions", parse_single_option),
    "enforce-node-allocatable": FlagSpec("enforceNodeAllocatable", parse_list),
    "eviction-hard": FlagSpec("evictionHard", parse_thresholds),
    "eviction-minimum-reclaim": FlagSpec("evictionMinimumReclaim", parse_options),
    "eviction-soft": FlagSpec("evictionSoft", parse_thresholds),
    "eviction-soft-grace-period": FlagSpec("evictionSoftGracePeriod", parse_options),
    "fail-cgroupv1": FlagSpec("failCgroupV1", parse_boolean),
    "fail-swap-on": FlagSpec("failSwapOn", parse_boolean),
    "feature-gates": FlagSpec("featureGates", parse_gates),
    "kube-reserved": FlagSpec("kubeReserved", parse_resources),
    "kube-reserved-cgroup": FlagSpec("kubeReservedCgroup", str),
    "memory-manager-policy": FlagSpec("memoryManagerPolicy", str),
    "qos-reserved": FlagSpec("qosReserved", parse_options),
    "reserved-cpus": FlagSpec("reservedSystemCPUs", str),
    "reserved-memory": FlagSpec("reservedMemory", parse_reserved_memory),
    "system-reserved": FlagSpec("systemReserved", parse_resources),
    "system-reserved-cgroup": FlagSpec("systemReservedCgroup", str),
    "topology-manager-policy": FlagSpec("topologyManagerPolicy", str),
    "topology-manager-policy-options": FlagSpec("topologyManagerPolicyOptions", parse_options),
    "topology-manager-scope": FlagSpec("topologyManagerScope", str),
}


_ALL_FLAGS: Final = frozenset((*FLAGS, *OTHER_FLAGS.split()))
#: The fields that memqos uses and that have no flag, by the name that such a flag would have.
#: `spelled_field` leaves out apiVersion, kind and the unreleased memoryManagerPolicyOptions.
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
        _require_plausible_name(name, flags)
        if name not in FLAGS:
            continue
        try:
            fields |= parse_flag(name, values)
        except EncryptedError:
            raise EncryptedError(f"the value of --{name} is encrypted") from None
        except UnrenderedError as error:  # The value may be valid once its template is rendered.
            raise InputError(f"--{name}: {error.message}") from None
        except InputError as error:
            raise FlagError(f"--{name}: {error.message}") from None
    return fields


def _require_plausible_name(name: str, flags: Mapping[str, object]) -> None:
    """Raise InputError if the name of one of `flags` is evidently a mistake."""
    require_literal(name)
    if name and not is_field_name(name):
        # Of "max-pods 250", print only "max-pods". The rest can be a secret.
        first_word = re.split(r"[^\w-]", name.strip(" -"))[0]
        if is_kubelet_flag(first_word):
            raise FlagError(f"--{first_word} is malformed. Write each flag as NAME=VALUE")
        raise FlagError("a flag has an invalid name. Write each flag as NAME=VALUE")
    if name in FLAGS:
        return
    if path := mistaken_field(name):
        raise FlagError(f"kubelet has no flag --{name}. {how_to_set(path)}")
    if similar := similar_flag(name):
        raise FlagError(f"kubelet has no flag --{name}. Did you mean --{similar}?")
    # A vendor's build of kubelet can have flags of its own, so an unknown name is accepted,
    # provided that at least one of the other names is a flag that kubelet is known to have.
    if not has_flag(flags):
        raise FlagError(f"kubelet has no flag --{name}")


def parse_flag(name: str, values: Iterable[str]) -> dict[str, Any]:
    """Return the field that the values of one of `FLAGS` set; see `parse_flags`.

    Raises:
        InputError: A value is invalid.
    """
    field, parse = FLAGS[name]
    fields: dict[str, Any] = {}
    for text in values:
        require_literal(text)
        if has_joined_flags(text):  # They can hold a token, which no snapshot may record.
            raise InputError("the value contains another flag. Pass each as a separate argument")
        value, previous = parse(text), fields.get(field)
        if isinstance(value, dict) and previous:
            value = {**previous, **value}
        elif isinstance(value, list) and previous:
            value = [*previous, *value]
        fields[field] = value
    return fields


def has_joined_flags(text: str) -> bool:
    """Return whether an argument holds further flags, as systemd's unsplit ``${NAME}`` can."""
    return re.search(r"\s--\w", text) is not None  # as in "Static --kube-reserved=memory=1Gi"


# Recognizing names


def is_kubelet_flag(name: str) -> bool:
    """Return whether any version of kubelet has a flag."""
    return name in _ALL_FLAGS


def has_flag(flags: Mapping[str, object]) -> bool:
    """Return whether any key is the name of a kubelet flag."""
    return not _ALL_FLAGS.isdisjoint(flags)


def mistaken_field(name: str) -> str | None:
    """Return the path of the field that a name spells, unless kubelet has such a flag.

    >>> mistaken_field("memory-throttling-factor"), mistaken_field("max-pods")
    ('memoryThrottlingFactor', None)
    """
    return None if is_kubelet_flag(name) else spelled_field(name)


def similar_flag(name: str) -> str | None:
    """Return the flag of which a name is probably a misspelling, or None."""
    return nearest(name, FLAGS, 0.85)  # no other real flag is this similar


def may_be_vendor_flag(name: str) -> bool:
    """Return whether a name is written like a flag, but is neither known nor a misspelling."""
    is_well_formed = is_field_name(name) and name.islower() and not is_template(name)
    return is_well_formed and not is_kubelet_flag(name) and not similar_flag(name)


# Writing flags, for advice


def flag_name(field: str) -> str | None:
    """Return the flag that sets a KubeletConfiguration field, or None if there is none."""
    return next((name for name, spec in FLAGS.items() if spec.field == field), None)


def _takes_one_option(field: str) -> bool:
    name = flag_name(field)
    return name is not None and FLAGS[name].parse is parse_single_option


def flag_form(name: str) -> str:
    """Return an example of how to write a flag and its value."""
    form = VALUE_FORMS.get(FLAGS[name].parse) if name in FLAGS else None
    return f"--{name}={form or 'VALUE'}"


def how_to_set(path: str) -> str:
    """Say in a sentence, without its period, how to set a field that was mistaken for a flag."""
    flag = flag_spelling(path)
    if is_kubelet_flag(flag) and flag not in REMOVED_FLAGS:
        return f"To set {path}, use the flag --{flag} instead"
    return f"Remove the flag, and set {path} in kubelet's configuration file instead"


def format_flags(field: str, value: Any) -> list[str]:
    """Return each ``NAME=VALUE`` that a field needs, or none if its flag must be removed."""
    if _takes_one_option(field):
        return [format_flag(field, {name: text}) for name, text in (value or {}).items()]
    return [format_flag(field, value)]


def format_flag(field: str, value: Any) -> str:
    """Format a KubeletConfiguration field as ``NAME=VALUE``. None becomes an empty value."""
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
        text = _format_scalar(value)
    return f"{flag_name(field)}={text}"


def _format_pairs(items: Iterable[tuple[str, object]], sign: str) -> str:
    return ",".join(f"{key}{sign}{_format_scalar(value)}" for key, value in items)


def _format_scalar(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
