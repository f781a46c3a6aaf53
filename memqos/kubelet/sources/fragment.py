"""Merge the kubelet config file, drop-ins, flags and a distribution's defaults."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from attrs import Factory, evolve, fields_dict, frozen

from memqos.base.distributions import first_recognized, recognize_config
from memqos.base.versions import TalosFeature, TalosVersion, first_talos, talos_has, talos_warning
from memqos.base.wording import clause
from memqos.errors import InputError, UnreadSettingError
from memqos.formats.api_fields import FieldValidation
from memqos.formats.fields import lookup, require_literal
from memqos.kubelet.config import (
    FIELDS,
    QOS_GATE,
    KubeletConfig,
    SourceFacts,
    parse_kubelet_config,
    with_source,
)
from memqos.kubelet.faults import OLDEST_DECODER, DecodeFault
from memqos.kubelet.sources.unread import NamedSetting


API_VERSION: Final = "kubelet.config.k8s.io/v1beta1"
KIND: Final = "KubeletConfiguration"
CONFIGZ_COMMAND: Final = "'kubectl get --raw /api/v1/nodes/NODE/proxy/configz'"
CONFIGZ_HINT: Final = f"Pass a valid KubeletConfiguration, such as the output of {CONFIGZ_COMMAND}"
SETTINGS_HINT: Final = (
    "Pass kubelet's settings as a KubeletConfiguration or as flags, together with the "
    "reservations that your provisioning tool adds. If kubelet is running, you can instead "
    f"pass the output of {CONFIGZ_COMMAND}"
)
NO_THRESHOLD_NOTE: Final = "k3s and RKE2 have no eviction threshold for memory by default"
TALOS_CONFLICT: Final = (
    "Talos rejects a KubeletConfig document together with machine.kubelet. Keep only one of them"
)
#: The `ConfigFragment.defaults` of a kubelet without ``--config``.
NO_FILE_DEFAULTS: Final[Mapping[str, Any]] = {"evictionHard": {}}


@frozen(kw_only=True)
class ConfigFragment(SourceFacts):
    """The kubelet settings from one source, or from several merged sources.

    Attributes:
        fields: The KubeletConfiguration fields; None if the source has only flags.
        fields_setting: The path of `fields` in a tool's file, such as ``.spec.kubeletConfig``.
        flags: The fields that flags set. A flag replaces an entire map or list.
        flags_setting: The distribution's setting that holds the flags, such as ``kubelet-arg``.
        defaults: The distribution's defaults for fields that are not set otherwise.
        unread: The settings that the source names, but that were not read. `parse` refuses them.
        referenced_files: Other files that kubelet reads according to this source.
        node_files: The paths of the merged files, in merge order. Each path is relative to the
            node's root directory.
        fields_by_file: The names of the fields that each merged file sets, in merge order.
        node_reservations: The fields in which the node has memory that another source may keep.
        root_dir: The value of ``--root-dir``, or None if it is not set.
        locate: Returns the line of a JSON path such as ``$.evictionHard``.
        is_merged: Whether drop-ins have been applied.
        extends_file: Whether these flags go with a configuration file that they do not name.
        has_own_types: Whether a tool converts the values, so that kubelet's types do not apply.
        talos_sections: Which of Talos' two places for kubelet's settings the source has.
        has_workload_resources: Whether the source has a WorkloadResourceConfig of Talos.
        talos_reservation: ``reserved.memory`` of that document, as a quantity. It applies unless
            ``systemReserved`` states its own memory.
    """

    fields: Mapping[str, Any] | None = None
    fields_setting: str = ""
    flags: Mapping[str, Any] = Factory(dict)
    flags_setting: str | None = None
    defaults: Mapping[str, Any] = Factory(dict)
    unread: tuple[NamedSetting, ...] = ()
    referenced_files: tuple[str, ...] = ()
    node_files: tuple[str, ...] = ()
    fields_by_file: Mapping[str, frozenset[str]] = Factory(dict)
    node_reservations: tuple[str, ...] = ()
    root_dir: str | None = None
    locate: Callable[[str], int | None] | None = None
    is_merged: bool = False
    extends_file: bool = False
    has_own_types: bool = False
    talos_sections: frozenset[str] = frozenset()
    has_workload_resources: bool = False
    talos_reservation: str | None = None

    @property
    def stated_settings(self) -> set[str]:
        """The settings that the source was found to set; see `NamedSetting.setting`."""
        rejected = {fault.setting for fault in self.flag_faults}
        names = {*(self.fields or ()), *self.flags, *rejected}.intersection(FIELDS)
        gates = self.document().get("featureGates")
        has_gate = "featureGates" in rejected or (isinstance(gates, dict) and QOS_GATE in gates)
        return names | {QOS_GATE} if has_gate else names

    @property
    def is_flags_only(self) -> bool:
        """Whether the source configures kubelet with flags instead of a file."""
        return self.fields is None or bool(self.flags_setting and not self.fields)

    @property
    def merged_fields(self) -> frozenset[str]:
        """The fields that come from both a file and a flag. kubelet merges only feature gates."""
        return frozenset({"featureGates"}).intersection(self.flags, self.fields or ())

    @property
    def fatal_faults(self) -> list[DecodeFault]:
        """The faults that stop every verified version of kubelet."""
        return [fault for fault in self.faults if fault.first_minor <= OLDEST_DECODER]

    @property
    def _talos_release(self) -> TalosVersion | None:
        """The release of the installer image, unless a document needs a later one."""
        if not self.has_workload_resources:
            return self.talos_version
        first = first_talos(TalosFeature.WORKLOAD_RESOURCES)
        return max(first, self.talos_version or first)

    @property
    def _talos_adds_memory(self) -> bool:
        """Whether Talos adds memory to a ``systemReserved`` that has only other resources."""
        release = self._talos_release
        return release is not None and talos_has(release, TalosFeature.WORKLOAD_RESOURCES)

    def _require_all_read(self, source: str) -> None:
        """Raise UnreadSettingError if a setting is `unread`. `source` is the default file name."""
        if self.unread:
            name, line, file = self.unread[0]
            message = f"{name} is set in a place that memqos does not read. {SETTINGS_HINT}"
            raise UnreadSettingError(message, source=file or source, line=line)

    def document(self) -> dict[str, Any]:
        """Return the effective KubeletConfiguration as plain data."""
        set_fields = {
            name: value
            for name, value in (self.fields or {}).items()
            if value is not None or name not in self.defaults
        }
        if self.is_talos and set_fields.get("systemReserved") == {}:
            del set_fields["systemReserved"]  # Talos' default applies if it is empty after patches
        document = {**self.defaults, **set_fields}
        reserved = document.get("systemReserved")
        memory = self.talos_reservation or lookup(self.defaults, "systemReserved", "memory")
        if self.has_kubepods_limit and isinstance(reserved, dict):
            document["systemReserved"] = {
                key: reserved[key] for key in reserved if key != "memory"
            }
        elif memory and self._talos_adds_memory and isinstance(reserved, dict):
            stated = set_fields.get("systemReserved", {})
            document["systemReserved"] = {**reserved, "memory": memory, **stated}
        document.update(self.flags)
        if self.is_merged or "evictionHard" in self.flags:
            # kubelet merges the default thresholds before it applies drop-ins and flags.
            document["mergeDefaultEvictionSettings"] = False
        gates = set_fields.get("featureGates")
        if "featureGates" in self.flags and isinstance(gates, dict):
            document["featureGates"] = {**gates, **self.flags["featureGates"]}
        return document | {"apiVersion": API_VERSION, "kind": KIND}

    def parse(
        self, source: str, validate: FieldValidation = FieldValidation.WARN
    ) -> KubeletConfig:
        """Parse the effective configuration.

        If kubelet cannot decode a file and a setting is unknown, the result has only the faults
        and kubelet's defaults; see `require_settings`.

        Args:
            source: The name of the file, for error messages.
            validate: How to handle unknown fields.

        Raises:
            InputError: A field has the wrong type, or contains a variable or template.
            UnreadSettingError: The source names a setting that was not read.
        """
        try:
            if not any(fault.hides_settings for fault in self.fatal_faults):
                return self._parse_settings(source, validate)
        except InputError:
            if not self.fatal_faults:
                raise
        # kubelet exits whatever the other settings are.
        facts = self._facts()
        facts["faults"] = tuple(evolve(fault, hides_settings=True) for fault in self.faults)
        return with_source(KubeletConfig(root_dir=self.root_dir), **facts)

    def _parse_settings(self, source: str, validate: FieldValidation) -> KubeletConfig:
        self._require_all_read(source)
        if len(self.talos_sections) > 1:
            raise InputError(f"{TALOS_CONFLICT}, or pass the patched configuration", source=source)
        document = self.document()
        missing = (
            f"kubelet also reads {file}, which was not provided. Pass that file too"
            for file in self.referenced_files
        )
        notes = dict.fromkeys([*self._talos_notes(), *self.notes, *missing])
        if lookup(document, "evictionHard", "memory.available"):
            notes.pop(NO_THRESHOLD_NOTE, None)
        if self.talos_settings is not None and validate is FieldValidation.WARN:
            validate = FieldValidation.IGNORE  # `talos_errors` reports unknown fields.
        try:
            for name in FIELDS:
                if name in document:
                    require_literal(document[name], f"$.{name}", hint=clause(SETTINGS_HINT))
            config = parse_kubelet_config(document, notes=notes, validate=validate)
            facts = self._facts()
            facts.update(notes=config.notes, added_reservations=self._tool_reservations(document))
            return with_source(
                evolve(config, root_dir=self.root_dir),
                **facts,
                missing_files=self.referenced_files if self.is_partial or self.is_pool else (),
                lacks_main_file=not self.fields
                and (bool(self.referenced_files) or self.extends_file),
                flag_fields=frozenset(self.flags),
                merged_fields=self.merged_fields,
                is_flags_only=self.is_flags_only,
            )
        except InputError as error:
            line = self.locate(error.path) if self.locate and error.path else None
            raise error.locate(source=source, line=line) from None

    def _talos_notes(self) -> Iterator[str]:
        """Warn about a newer release, and say where Talos gets the reserved memory."""
        if (release := self._talos_release) and (warning := talos_warning(release)):
            yield warning
        default = lookup(self.defaults, "systemReserved", "memory")
        stated = lookup(self.fields, "systemReserved")
        if lookup(stated, "memory") or "systemReserved" in self.flags:
            return
        if self.has_kubepods_limit:
            yield (
                "the WorkloadResourceConfig sets memory, so only the running kubelet knows the "
                "reservation. Do not add systemReserved.memory, because Talos can then reject it"
            )
        elif self.is_talos and default and not self.talos_reservation:
            assumption = f"memqos assumes the Talos default of {default}"
            if not stated:
                yield f"if systemReserved is not set, {assumption}"
            elif self._talos_adds_memory:
                yield f"since 1.15, Talos adds memory to systemReserved, so {assumption}"

    def _facts(self) -> dict[str, Any]:
        facts = {name: getattr(self, name) for name in fields_dict(SourceFacts)}
        shown = recognize_config(self.fields or {})
        distribution = first_recognized(self.distribution, shown)
        return facts | {"distribution": distribution, "talos_version": self._talos_release}

    def _tool_reservations(self, document: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the fields to which a provisioning tool can add memory."""
        # Without evictionHard, the tools have the same threshold as kubelet.
        names = [
            name for name in self.added_reservations if name != "evictionHard" or name in document
        ]
        if self._talos_adds_memory and not lookup(document, "systemReserved", "memory"):
            names.append("systemReserved")  # A patch does not show the type of the machine.
        return tuple(dict.fromkeys([*names, *self.node_reservations]))


def find_unread(
    named: Iterable[NamedSetting], *fragments: ConfigFragment
) -> tuple[NamedSetting, ...]:
    """Return those of the named settings that none of the fragments has."""
    stated = {setting for fragment in fragments for setting in fragment.stated_settings}
    return tuple(place for place in named if place.setting not in stated)
