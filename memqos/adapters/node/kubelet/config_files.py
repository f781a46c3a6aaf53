"""Find the files and lines of kubelet's configuration that findings and their fixes refer to."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from attrs import evolve, frozen

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import (
    find_edit_target,
    locate_setting,
    read_setting_sources,
)
from memqos.adapters.node.kubelet.sources import find_node_config, running_sources
from memqos.adapters.node.memory import KUBELET_CONFIG
from memqos.adapters.node.records import FLAGS_SOURCE_RECORD
from memqos.base.distributions import UPSTREAM, Distribution
from memqos.errors import MemqosError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.edits import (
    edited_fields,
    fields_to_set_as_flags,
    introduce_edit,
    locate_edits,
    place_advice,
    place_fix,
)
from memqos.kubelet.sources.distribution_formats import parse_rancher_arguments
from memqos.kubelet.sources.fragment import ConfigFragment
from memqos.reporting.advice import Advice, Step
from memqos.reporting.findings import Finding, Location, Report


_NODE_CONFIG = "the node's kubelet configuration"
#: The setting to point to if a field that it requires is absent.
_REQUIRED_BY = {
    "reservedMemory": "memoryManagerPolicy",
    "topologyManagerPolicyOptions": "topologyManagerPolicy",
}


@frozen(slots=False)
class ConfigFiles:
    """The sources of a kubelet's configuration. They are read once, on first use.

    Attributes:
        host: The node to discover the configuration on if `names` is empty.
        names: The files that the user supplied, as for `KubeletReader`.
        config: The effective configuration, or None if it is unknown.
        distribution: The node's distribution.
    """

    host: Host
    names: Sequence[str] = ()
    config: KubeletConfig | None = None
    distribution: Distribution = UPSTREAM

    def add_locations(self, report: Report) -> Report:
        """Return the report with the line of each setting, and the file or flag of each edit."""
        findings = [
            evolve(
                finding,
                location=finding.location or self._locate(finding),
                advice=self.place_fix(finding),
            )
            for finding in report.findings
        ]
        return evolve(report, findings=findings)

    def place_advice(self, advice: Advice) -> Advice:
        """Run `memqos.kubelet.edits.place_advice` with the names of the files."""
        return place_advice(advice, self.config, self.distribution, self._file_steps)

    def place_fix(self, finding: Finding) -> Advice:
        """Run `memqos.kubelet.edits.place_fix` with the names of the files."""
        return place_fix(finding, self.config, self.distribution, self._file_steps)

    def _file_steps(self, fields: Mapping[str, object]) -> list[Step]:
        if self.distribution.generates_config:  # Only its input, such as a NodeConfig, is edited.
            given = self._target[1] if self.names else None
            if given is None or not (given.is_pool or given.talos_sections):
                return []
        source, config = self._target
        edits = locate_edits(fields, config, source)
        return [Step(self._describe(edit.target, file), edit=edit) for edit, file in edits]

    def _describe(self, target: str, file: str | None) -> str:
        """Name the node's own file as well, because kubelet does not read a copy."""
        root = self.host.display("")
        if not self.host.is_local and file and file.startswith(root):
            target += f" (on the node, /{file.removeprefix(root)})"
        return introduce_edit(target, file=file)

    def _locate(self, finding: Finding) -> Location | None:
        path = finding.setting.split(".") if finding.setting else []
        keys = []
        # The edited fields come last, because a fix can also correct unrelated errors.
        for names in (path[::-1], list(edited_fields(finding.advice))):
            keys += [*names, *(_REQUIRED_BY[name] for name in names if name in _REQUIRED_BY)]
        return locate_setting(keys, *self._texts_and_flags)

    @cached_property
    def _texts_and_flags(self) -> tuple[Mapping[str, str], Collection[str]]:
        try:
            return read_setting_sources(self.names, self.host)
        except MemqosError:  # a file changed after it was validated
            return {}, ()

    @cached_property
    def _target(self) -> tuple[str, ConfigFragment | None]:
        """The name of the configuration file, and its content if readable."""
        host = self.host
        if not self.names:
            if host.is_snapshot() and (source := host.find_text(FLAGS_SOURCE_RECORD).strip()):
                return source, parse_rancher_arguments([])
            on_node = f"/{KUBELET_CONFIG}" if host.is_archive else host.display(KUBELET_CONFIG)
            try:
                found = find_node_config(host)
            except MemqosError:  # A misspelled edit does not stop an audit.
                found = find_node_config(host, running_sources)
            source, config = found or (on_node, None)
            # A snapshot merges the files and flags, so it has no setting such as kubelet-arg.
            if host.is_archive and config is not None and not config.flags_setting:
                return _NODE_CONFIG, evolve(config, fields_by_file={})
            return source, config
        try:
            source, config = find_edit_target(self.names, host)
        except MemqosError:  # standard input or a pipe was already read
            source, config = "kubelet's configuration file", ConfigFragment(fields={})
        if config.shows_defaults:  # kubelet does not read configz
            source, config = _NODE_CONFIG, evolve(config, fields_by_file={})
        return source, evolve(config, flags=dict.fromkeys(fields_to_set_as_flags(self.config)))
