"""What parts of kubelet's configuration say, and what they come to when one lies over another.

Parts are files, drop-ins, flags, and what a distribution sets.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from typing import Any, Final, NamedTuple

from memqos.errors import InputError
from memqos.formats.api_fields import Validation
from memqos.formats.fields import mapping, require_literal
from memqos.kubelet.config import FIELDS, KubeletConfig, parse_kubelet_config


API_VERSION: Final = "kubelet.config.k8s.io/v1beta1"
KIND: Final = "KubeletConfiguration"
CONFIGZ_HINT: Final = (
    "expected a KubeletConfiguration, as printed by "
    "'kubectl get --raw /api/v1/nodes/NODE/proxy/configz'"
)
#: configurations in one file, of which kubelet would merge a handful
MOST_PARTS: Final = 100
#: fields that decide whether the Memory Manager starts
_DECIDING: Final = ("memoryManagerPolicy", "reservedMemory", "systemReserved", "kubeReserved")
#: what kubelet lays drop-ins over where its file has no evictionHard
DEFAULT_EVICTION_HARD: Final = {
    "memory.available": "100Mi",
    "nodefs.available": "10%",
    "nodefs.inodesFree": "5%",
    "imagefs.available": "15%",
    "imagefs.inodesFree": "5%",
}


class Configuration(NamedTuple):
    """What a file, or a document of it, says of kubelet.

    Attributes:
        fields: of a KubeletConfiguration, None if it has none.
        flags: the fields that flags set, which take the place of whole maps and lists.
        defaults: what the distribution sets where the others do not.
        notes: what was assumed.
        also_reads: files that kubelet reads beside what is given.
        root_dir: the value of ``--root-dir``, or None if it is not set.
        locate: maps a path such as ``$.evictionHard`` to its line in the file.
        is_merged: with drop-ins.
        is_partial: kubelet may have settings that do not stand there.
    """

    fields: Mapping[str, Any] | None = None
    flags: Mapping[str, Any] = {}
    defaults: Mapping[str, Any] = {}
    notes: tuple[str, ...] = ()
    also_reads: tuple[str, ...] = ()
    root_dir: str | None = None
    locate: Callable[[str], int | None] | None = None
    is_merged: bool = False
    is_partial: bool = False

    def document(self) -> dict[str, Any]:
        """Return the effective KubeletConfiguration as plain data."""
        set_fields = {
            name: value
            for name, value in (self.fields or {}).items()
            if value is not None or name not in self.defaults
        }
        document = {**self.defaults, **set_fields, **self.flags}
        if self.is_merged or "evictionHard" in self.flags:
            document["mergeDefaultEvictionSettings"] = False  # done before, or too late
        gates = set_fields.get("featureGates")
        if "featureGates" in self.flags and isinstance(gates, dict):
            document["featureGates"] = {**gates, **self.flags["featureGates"]}
        return document | {"apiVersion": API_VERSION, "kind": KIND}

    def parse(self, source: str, validate: Validation = Validation.WARN) -> KubeletConfig:
        """Read the effective fields; `validate` says what comes of unknown ones.

        Raises:
            InputError: one of them cannot be understood; `source`, `line` and `path` say where.
        """
        document = self.document()
        unstated = [name for name in _DECIDING if self.is_partial and name not in document]
        missing = (
            f"kubelet also reads {file}, which is not given: add --kubelet-config {file}"
            for file in self.also_reads
        )
        notes = dict.fromkeys([*self.notes, *missing])
        try:
            for name in FIELDS:
                require_literal(document.get(name), f"$.{name}", hint=CONFIGZ_HINT)
            config = parse_kubelet_config(document, notes=notes, validate=validate)
            return config._replace(
                unstated=tuple(unstated), root_dir=self.root_dir, is_partial=self.is_partial
            )
        except InputError as error:
            line = self.locate(error.path) if self.locate and error.path else None
            raise error.locate(source=source, line=line) from None


def lay_over(below: Configuration, above: Configuration) -> Configuration:
    """Lay a drop-in of kubelet's ``--config-dir``, or flags, over what was read before.

    Source: mergeKubeletConfigurations in cmd/kubelet/app/server.go, a JSON merge patch.
    """
    if above.fields is None or below.fields is None:  # flags lie over a file, whichever is first
        return (below if above.fields is None else above)._replace(
            flags={**below.flags, **above.flags},
            defaults={**below.defaults, **above.defaults},
            notes=(*below.notes, *above.notes),
            also_reads=(*below.also_reads, *above.also_reads),
            root_dir=above.root_dir or below.root_dir,
        )
    return below._replace(
        fields=_patched(below.fields if below.is_merged else _written(below.fields), above.fields),
        flags={**below.flags, **above.flags},
        notes=(*below.notes, *above.notes),
        also_reads=(*below.also_reads, *above.also_reads),
        root_dir=above.root_dir or below.root_dir,
        locate=None,
        is_merged=True,
        is_partial=below.is_partial and above.is_partial,
    )


def join_parts(parts: Sequence[Configuration]) -> Configuration:
    """Lay each part of one file over those before it.

    Raises:
        InputError: there are so many that it would take hours.
    """
    if len(parts) > MOST_PARTS:
        raise InputError(f"more than {MOST_PARTS} configurations of kubelet in it; give one")
    return reduce(lay_over, parts)


def _written(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration as kubelet writes it before it lays drop-ins over it.

    Thresholds have their defaults by then, whatever a drop-in says of them, and an empty list is
    left out, so that it is a default again.
    """
    hard = fields.get("evictionHard")
    if hard is None or fields.get("mergeDefaultEvictionSettings") is True:
        hard = {**DEFAULT_EVICTION_HARD, **mapping(hard, "$.evictionHard")}
    kept = {name: value for name, value in fields.items() if value != []}
    return {**kept, "evictionHard": hard}


def _patched(below: Mapping[str, Any], patch: Mapping[str, Any]) -> dict[str, Any]:
    result = dict(below)
    for name, value in patch.items():
        under = result.pop(name, None)
        if isinstance(value, dict):
            result[name] = _patched(under if isinstance(under, dict) else {}, value)
        elif value is not None:
            result[name] = value
    return result
