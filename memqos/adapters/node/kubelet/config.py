"""Read the configuration and version of a kubelet. Every node command does this here."""

from __future__ import annotations

import copy
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, Union

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.cpus import read_hardware
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.given_config import (
    NODE_CONFIG,
    apply_node_overrides,
    given_files,
    read_given_config,
)
from memqos.adapters.node.kubelet.installation import find_malformed_file
from memqos.adapters.node.kubelet.node_config import (
    SourceFinder,
    find_node_config,
    read_node_files,
)
from memqos.adapters.node.kubelet.root_dir import read_recorded_root_dir
from memqos.adapters.node.kubelet.snapshot_sources import may_hide_config_dir
from memqos.adapters.node.kubelet.sources import next_sources, running_sources
from memqos.adapters.node.kubelet.version import read_kubelet_version
from memqos.adapters.node.memory import KUBELET_CONFIG
from memqos.adapters.node.records import DISTRIBUTION_RECORD, FLAGS_SOURCE_RECORD, K0S_KEY
from memqos.base.versions import unsupported_config
from memqos.errors import InputError, MemqosError, UnreadSettingError
from memqos.formats.api_fields import FieldValidation
from memqos.kubelet.config import KubeletConfig, require_settings, with_source
from memqos.kubelet.sources.command_line import for_version
from memqos.kubelet.sources.distribution_formats import parse_rancher_arguments
from memqos.kubelet.sources.fragment import ConfigFragment, find_unread
from memqos.kubelet.sources.merging import apply_overlay
from memqos.kubelet.sources.overrides import (
    keep_reserved_cpu,
)
from memqos.kubelet.sources.talos_patch import TalosPatchError
from memqos.kubelet.validation import assume_version
from memqos.kubelet.validation.review import review_config
from memqos.placement.platforms import shows_k0s
from memqos.placement.precedence import main_file_fields
from memqos.placement.site import ConfigFiles, with_distribution
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Note


StrPath = Union[str, "os.PathLike[str]"]

_NO_CONFIG = "no kubelet configuration was found, so defaults are assumed for unset fields"


class KubeletReader:
    """The configuration and version of a kubelet. Each is read once, on first use.

    The configuration is that of kubelet's next start, unless the reader comes from `for_audit`.

    Source: ``mergeKubeletConfigurations`` in ``cmd/kubelet/app/server.go``.

    Args:
        host: The node, or None to read only `files`, which replace only its configuration file.
            Its flags, drop-ins and distribution defaults still apply, unless the files are
            configz, are a platform's node pool configuration, or have their own.
        files: Files or drop-in directories, in the order that kubelet merges them. ``-`` is
            standard input. See `parse_fragment` for the formats.
        flags: The fields that additional flags set; see `parse_flags` and `keep_reserved_cpu`.
        version: The minor version, such as 37 for 1.37. None detects it.
        validate: How to treat unknown fields.
        allow_unread: Whether a configuration with an unread setting counts as not found, instead
            of as an error. Repairs, metrics and unrelated checks must not depend on it.
    """

    def __init__(
        self,
        host: Host | None,
        files: Iterable[StrPath] = (),
        *,
        flags: Mapping[str, Any] | None = None,
        version: int | None = None,
        validate: FieldValidation = FieldValidation.WARN,
        allow_unread: bool = False,
    ) -> None:
        self.host = host
        self.files = tuple(os.fspath(name) for name in files)
        self.flags = flags or {}
        self.requested_version = version
        self.validate = validate
        self.allow_unread = allow_unread
        self.is_audit = False
        self._merged: dict[SourceFinder, tuple[str, ConfigFragment | None]] = {}

    @property
    def config(self) -> KubeletConfig | None:
        """The effective configuration, or None if there are no files and no flags.

        Raises:
            HostIOError: A file cannot be read, or a directory has no drop-ins.
            InputError: A file is malformed or in an unsupported format, or a copy of a node lacks
                kubelet's ``--config-dir``.
        """
        return self._for_version(self._audit_config if self.is_audit else self._next_config)

    def _for_version(self, config: KubeletConfig | None) -> KubeletConfig | None:
        if config is None or not config.source.flag_faults:
            return config
        faults = for_version(config.source.flag_faults, self.version, self._detected[0])
        return with_source(config, flag_faults=tuple(faults))

    @cached_property
    def _next_config(self) -> KubeletConfig | None:
        return self._read(next_sources)

    @cached_property
    def _audit_config(self) -> KubeletConfig | None:
        """Combine the running flags with the files on disk, unless kubelet rejects that."""
        if self.host is None or (self._given and self._given[1].shows_defaults):
            return self._next_config
        with suppress(MemqosError):  # The file that the process names may be gone.
            config = self._read(running_sources)
            if not self._is_rejected(self._for_version(config), self.host):
                return config
        with suppress(MemqosError):
            require_settings(self._next_config, self.version)
            return self._next_config
        return self._read(running_sources)

    def _is_rejected(self, config: KubeletConfig | None, host: Host) -> bool:
        if config is None or config.source.running_gates is None:
            return False
        version = self.version or assume_version(config)
        review = review_config(
            config, version, read_hardware(host), kep_6232=True, is_running=True
        )
        return bool(review.report.findings)

    def _read(self, find: SourceFinder) -> KubeletConfig | None:
        if self.host is None:
            return self.given_config
        source, config = self._merge(self.host, find)
        is_copy = may_hide_config_dir(self.host)
        if config and config.missing_config_dir and is_copy and not config.fatal_faults:
            raise MissingInputError(
                MissingInput.DROP_INS,
                f"kubelet's --config-dir {config.missing_config_dir} was not found. "
                "If it does not exist on the node either, kubelet will not start",
            )
        parsed = self._parse(source, config)
        is_node = self._given is None or read_node_files(self.host)
        in_main_file = main_file_fields(config, source) if config and is_node else frozenset()
        return parsed and with_source(
            with_distribution(parsed, read_distribution(self.host)),
            may_hide_reserved_cpu=not parsed.source.shows_flags,
            main_file_fields=in_main_file,
            is_k0s=parsed.source.is_k0s or runs_k0s(self.host, source),
        )

    def _merge(self, host: Host, find: SourceFinder) -> tuple[str, ConfigFragment | None]:
        """Return the name of the source, and the settings with the node's flags and drop-ins."""
        if find not in self._merged and self._given:
            self._merged[find] = self._given[0], apply_node_overrides(host, self._given[1], find)
        elif find not in self._merged:
            self._merged[find] = find_node_config(host, find) or ("", None)
        return self._merged[find]

    @property
    def config_files(self) -> ConfigFiles | None:
        """The files in which to edit the configuration, or None if they cannot be read."""
        if self.host is None:
            return None
        for find in (next_sources, running_sources):  # A misspelled edit does not stop an audit.
            with suppress(MemqosError):
                return self._config_files(self.host, *self._merge(self.host, find))
        return None

    def _config_files(self, host: Host, source: str, config: ConfigFragment | None) -> ConfigFiles:
        root = None if host.is_local else host.display("")
        if config and self._given:
            source, config = given_files(self.files, self._given[1], config)
        elif host.is_snapshot() and (recorded := host.find_text(FLAGS_SOURCE_RECORD).strip()):
            source, config = recorded, parse_rancher_arguments([])
        elif config is None:
            source = f"/{KUBELET_CONFIG}" if host.is_archive else host.display(KUBELET_CONFIG)
        elif host.is_archive and not config.flags_setting:  # A snapshot merges files and flags.
            may_be_merged = all(path.endswith(KUBELET_CONFIG) for path in config.node_files)
            files = None if may_be_merged else ConfigFiles(source, config, copy_root=root)
            merged = evolve(config, fields_by_file={})
            return ConfigFiles(NODE_CONFIG, merged, copy_root=root, in_archive=files)
        return ConfigFiles(source, config, is_given=bool(self.files), copy_root=root)

    def config_or_gap(self) -> tuple[KubeletConfig | None, Note | None]:
        """Return `config`, for checks that also work without one.

        Unseen drop-ins can change any field, so the node then counts as having no configuration,
        and the note says why. That is still an error if it would leave `files` unused.
        """
        try:
            return self.skip_unsupported(self.config)
        except UnreadSettingError as error:
            return self.skip_unread(error)
        except MissingInputError as error:
            if self.files or error.needs is not MissingInput.DROP_INS:
                raise
            return self.given_config, Note.from_error(error)
        except InputError as error:
            # k3s still runs with the flags that the file had, and does not show them.
            host = self.host if self.is_audit and not self.files else None
            if host is None or error.source != find_malformed_file(host):
                raise
            return None, Note.from_error(error)

    def skip_unsupported(
        self, config: KubeletConfig | None
    ) -> tuple[KubeletConfig | None, Note | None]:
        """Return `config`, or a note in its place if kubelet is too old for memqos to read it."""
        problem = config and unsupported_config(self.version)
        return (None, Note(problem)) if problem else (config, None)

    def skip_unread(self, error: UnreadSettingError) -> tuple[KubeletConfig | None, Note]:
        """Like `config_or_gap`, after reading raised `error`. Raise it unless `allow_unread`."""
        if not self.allow_unread:
            raise error
        return self._parse("", None), Note(str(error), MissingInput.KUBELET_CONFIG)

    def with_version(self, version: int | None) -> KubeletReader:
        """Return a reader that requests `version`, and does not read the configuration again."""
        reader = copy.copy(self)
        reader.requested_version = version
        return reader

    def for_audit(self) -> KubeletReader:
        """Return a reader that prefers the running flags, because those made the cgroups."""
        reader = copy.copy(self)
        reader.is_audit = True
        return reader

    def with_proposed(self, file: str, version: int | None) -> KubeletReader:
        """Return a reader in which `file` replaces `files`, or follows them as a Talos patch.

        Raises:
            InputError: The file is malformed, or is a Talos patch that memqos cannot merge.
        """
        reader = KubeletReader(self.host, [file], version=version, validate=self.validate)
        _, base = self._given or ("", ConfigFragment(is_partial=self.host is None))
        reader._given = read_given_config([file], self.host, follows_talos=base.is_talos)
        _, patch = reader._given or ("", ConfigFragment())
        # If both are partial, they are two revisions of one patch.
        if patch.talos_settings is None or patch.is_pool or base.is_partial:
            return reader
        if base.talos_settings is None:  # Generated files do not show which values are defaults.
            raise TalosPatchError("comes without its machine configuration")
        merged = apply_overlay(base, patch)
        merged = evolve(merged, unread=find_unread(merged.unread, base, patch))
        reader.files = (*self.files, file)
        reader._given = " and ".join(reader.files), merged
        return reader

    @property
    def given_config(self) -> KubeletConfig | None:
        """The configuration in `files` and `flags` alone, for a kubelet on another machine."""
        return self._parse(*self._given or ("", None))

    @property
    def own_config(self) -> KubeletConfig | None:
        """The node's configuration without `files` and `flags`, or None unless all of it shows."""
        try:
            config = (KubeletReader(self.host) if self.files or self.flags else self).config
            require_settings(config, None)
        except MemqosError:  # This can be the reason that the user passed files.
            return None
        if config is None or config.source.is_partial:
            return None
        has_flags = self.flags or (self._given and self._given[1].flags)
        return None if has_flags and not config.source.shows_flags else config

    @property
    def given_root_dir(self) -> str | None:
        """The ``--root-dir`` that `files` specify, if any."""
        return None if self._given is None else self._given[1].root_dir

    @property
    def version(self) -> int | None:
        """The minor version, or None if it is unknown."""
        return self._detected[0] if self.requested_version is None else self.requested_version

    @property
    def version_source(self) -> str:
        """How `version` was determined."""
        return self._detected[1] if self.requested_version is None else "specified"

    @cached_property
    def _given(self) -> tuple[str, ConfigFragment] | None:
        return read_given_config(self.files, self.host)

    @cached_property
    def _detected(self) -> tuple[int | None, str]:
        detected = None if self.host is None else read_kubelet_version(self.host)
        return detected or (None, "assumed")

    def _parse(self, source: str, config: ConfigFragment | None) -> KubeletConfig | None:
        if not self.flags:
            return None if config is None else config.parse(source, self.validate)
        # Flags that include the policy are taken as the Memory Manager's complete configuration.
        is_pool = "memoryManagerPolicy" in self.flags
        base = config or ConfigFragment(notes=(_NO_CONFIG,), is_partial=True, is_pool=is_pool)
        flags = keep_reserved_cpu(self.flags, base)
        return apply_overlay(base, ConfigFragment(flags=flags)).parse(source, self.validate)


def runs_k0s(host: Host, main_file: str) -> bool:
    """Return whether k0s generated kubelet's file, whose path a snapshot does not keep."""
    is_recorded = not host.is_local and host.find_text(DISTRIBUTION_RECORD).strip() == K0S_KEY
    return is_recorded or shows_k0s(main_file, read_recorded_root_dir(host))
