"""What is known about the files, flags and nodes from which kubelet's settings were read."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import Factory, field, frozen

from memqos.base.distributions import TALOS, UPSTREAM, Distribution
from memqos.base.versions import TalosVersion
from memqos.kubelet.faults import DecodeFault, FlagFault, NextStart
from memqos.kubelet.talos_hugepages import PoolSetting
from memqos.kubelet.talos_resources import TalosResources
from memqos.reporting.findings import Location
from memqos.reporting.missing_inputs import MissingInput


@frozen(kw_only=True)
class SourceFacts:
    """What is known about a source of kubelet's settings, both before and after it is parsed.

    Attributes:
        minor_version: The kubelet version that the source states, such as 34, or None.
        notes: Assumptions made and input skipped during parsing.
        is_partial: Whether kubelet may have settings that the input does not show.
        is_pool: Whether the source is a complete node pool configuration. Its provisioning tool
            sets neither the Memory Manager's policy nor ``reservedMemory`` by itself.
        appends_kubelet_arg: Whether the source has only ``kubelet-arg+``, with which k3s and RKE2
            extend the list of an earlier file.
        distribution: The distribution that the source, or the node that it is for, belongs to.
        is_k0s: Whether the settings are a worker profile of k0s, or are for a node that runs k0s.
        shows_defaults: Whether the source lists kubelet's defaults as if they were set, as
            ``/configz`` does.
        extends_configz: Whether other files were merged into ``/configz``, which then supplies
            every setting that they omit.
        shows_flags: Whether kubelet's flags were seen: in its process, in its unit or in the
            input itself.
        missing_config_dir: The path in ``--config-dir``, if that directory does not exist.
        possible_config_dir: A node's directory of drop-ins, which only unseen flags could name.
        added_reservations: The fields among ``systemReserved``, ``kubeReserved`` and
            ``evictionHard`` that come from a provisioning tool, unless stated.
        talos_settings: The fields that a Talos machine configuration or patch gives to kubelet.
            None for any other source, including the files that Talos generates.
        talos_flags: The names of the flags in ``extraArgs`` of such a source.
        talos_version: The release in the installer image of such a source, if it has one. After
            parsing, it is at least the first release that has all of the source's documents.
        talos_pools: The settings of hugepages in such a source.
        has_oom_config: Whether such a source also has an OOMConfig, which kubelet does not read.
        found_at: The unusual location in which the file was found, relative to the node's root.
        faults: The reasons why kubelet cannot decode the files.
        flag_faults: The reasons why kubelet rejects its flags.
        flag_locations: Where each flag is set, by its field, if that file was read.
        is_json_by_file: Whether each file with fields is JSON, which takes no lines of YAML.
        repeated_flags: The files of each flag that is in several of a node's files, by its field.
        running_gates: The feature gates on the command line of the running kubelet. None if the
            flags are not those of a node on which it runs.
        next_start: How the files of that kubelet compare with its process.
        turned_off_swap: The swap that kubelet's unit turns off first; see `find_turned_off_swap`.
    """

    minor_version: int | None = None
    notes: tuple[str, ...] = ()
    found_at: str | None = None
    is_partial: bool = False
    is_pool: bool = False
    appends_kubelet_arg: bool = False
    distribution: Distribution = UPSTREAM
    is_k0s: bool = False
    shows_defaults: bool = False
    extends_configz: bool = False
    shows_flags: bool = False
    missing_config_dir: str | None = None
    possible_config_dir: str | None = None
    added_reservations: tuple[str, ...] = ()
    talos_settings: Mapping[str, Any] | None = None
    talos_flags: frozenset[str] = frozenset()
    talos_version: TalosVersion | None = None
    talos_pools: tuple[PoolSetting, ...] = ()
    has_oom_config: bool = False
    faults: tuple[DecodeFault, ...] = ()
    flag_faults: tuple[FlagFault, ...] = ()
    flag_locations: Mapping[str, Location] = field(factory=dict, eq=False)
    is_json_by_file: Mapping[str, bool] = field(factory=dict, eq=False)
    repeated_flags: Mapping[str, list[str]] = field(factory=dict, eq=False)
    running_gates: Mapping[str, bool] | None = None
    next_start: NextStart | None = None
    turned_off_swap: frozenset[str] = frozenset()

    @property
    def is_talos(self) -> bool:
        """Whether the settings are for Talos, which has its own defaults and cgroups."""
        return self.distribution == TALOS

    def flag_files(self, name: str) -> list[str]:
        """Return every file that is known to have the flag for the field `name`."""
        if name in self.repeated_flags:
            return self.repeated_flags[name]
        location = self.flag_locations.get(name)
        return [location.file] if location else []


@frozen
class OtherNode:
    """A node of a kind cluster that differs from the first control-plane node.

    Attributes:
        path: Its place in the cluster file, such as ``.nodes[1]``.
        flags: The flags in which it differs. Empty if only its version does.
        config: Its `KubeletConfig`, which would be a circular import here.
    """

    path: str
    flags: tuple[str, ...]
    config: Any


@frozen(kw_only=True)
class ConfigSource(SourceFacts):
    """What is known about the input of a `KubeletConfig`. This is not public API.

    Attributes:
        flag_fields: The fields that are set by command-line flags. Changing these fields in the
            configuration file has no effect.
        merged_fields: The exceptions, for which kubelet merges the flag with a value in a file.
        main_file_fields: The fields that are edited in a node's main file. Empty without a node.
        node_file_by_field: The last of a node's files that sets each field. Empty if the user
            passed files.
        overridden_fields: The fields that a later file, or a `WhatIf`, sets again.
        gate_stages: The feature gates that kubelet applies in turn, ending with the merged ones.
            Empty if there is only that stage; see `ConfigFragment.gate_stages`.
        is_flags_only: Whether the source has only flags, and no configuration file.
        misspelled_fields: The unknown fields that resemble a setting in `FIELDS`. Maps each name
            to the one that it resembles.
        may_hide_reserved_cpu: Whether a node may reserve CPU in a place that was not seen. Its
            flags are not visible, or its CPU Manager has already run with the static policy.
        stated: The fields that the input sets, and the entries of its maps as ``FIELD.KEY``.
        unread_files: The files that kubelet reads according to the input, but memqos did not.
        missing_files: The `unread_files` that can excuse an error, for example by supplying the
            rest of a reservation. Empty unless the input is a node pool or a partial
            configuration. A file is left out if the input has one that may be its copy.
        needs_unread_files: Whether they leave a result open even without a node. They do, unless
            the input is only a part of a configuration, such as one file of flags.
        lacks_main_file: Whether the input has only flags for a file that was not supplied.
        lacks_flag_file: Whether one of the unread files can add flags.
        existing_fields: The Memory QoS fields that the node has already, with the same value.
        other_nodes: The nodes of the same file for which a result does not hold.
        shown_talos_version: `talos_version` as the installer image or the node shows it.
        talos_resources: The WorkloadResourceConfig and the CPUPartitionConfig of Talos.
        talos_fragment: The unflattened form of a Talos machine configuration or patch, from
            `parse_kubelet`. Merging a later patch needs it to tell the user's values from Talos'
            defaults. Its class is `ConfigFragment`, which would be a circular import here.
    """

    flag_fields: frozenset[str] = frozenset()
    merged_fields: frozenset[str] = frozenset()
    main_file_fields: frozenset[str] = frozenset()
    node_file_by_field: Mapping[str, str] = field(factory=dict, eq=False)
    overridden_fields: frozenset[str] = frozenset()
    gate_stages: tuple[Mapping[str, bool], ...] = field(default=(), eq=False)
    is_flags_only: bool = False
    misspelled_fields: Mapping[str, str] = Factory(dict)
    may_hide_reserved_cpu: bool = False
    stated: frozenset[str] = frozenset()
    unread_files: tuple[str, ...] = ()
    missing_files: tuple[str, ...] = ()
    needs_unread_files: bool = False
    lacks_main_file: bool = False
    lacks_flag_file: bool = False
    existing_fields: frozenset[str] = frozenset()
    other_nodes: tuple[OtherNode, ...] = ()
    shown_talos_version: TalosVersion | None = None
    talos_resources: TalosResources = Factory(TalosResources)
    talos_fragment: SourceFacts | None = None

    @property
    def is_overlay(self) -> bool:
        """Whether the input is meant to be merged with others, as flags and patches are."""
        return self.is_partial and not self.is_pool

    @property
    def is_talos_patch(self) -> bool:
        """Whether the input has only patches, without the machine configuration they are for."""
        return self.talos_settings is not None and self.is_overlay

    @property
    def completing_input(self) -> MissingInput:
        """What to ask for if a check depends on settings that this input does not show."""
        if self.appends_kubelet_arg:  # The file with the rest of the list cannot be passed too.
            return MissingInput.JOINED_KUBELET_ARG
        if self.is_talos_patch:
            return MissingInput.TALOS_MACHINE_CONFIG
        return MissingInput.COMPLETE_KUBELET_CONFIG

    def is_unset(self, path: str) -> bool:
        """Return whether another file would decide a ``FIELD`` or ``FIELD.KEY``."""
        name = path.partition(".")[0]
        is_replaced = name in self.flag_fields and name != "featureGates"  # only gates are merged
        return path not in self.stated and not is_replaced
