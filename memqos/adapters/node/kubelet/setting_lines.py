"""Find the file and line of kubelet's configuration that a finding refers to."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from attrs import evolve, frozen

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.config import (
    locate_setting,
    read_setting_sources,
)
from memqos.errors import MemqosError
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Finding


#: The setting to point to if a field that it requires is absent.
_REQUIRED_BY = {
    "reservedMemory": "memoryManagerPolicy",
    "topologyManagerPolicyOptions": "topologyManagerPolicy",
}


@frozen(slots=False)
class SettingLines:
    """The texts of a kubelet's configuration. They are read once, on first use.

    Attributes:
        host: The node to discover the configuration on if `names` is empty.
        names: The files that the user supplied, as for `KubeletReader`.
    """

    host: Host
    names: Sequence[str] = ()

    def locate(self, finding: Finding) -> Finding:
        """Return a finding with the line of its setting. Its fix must not be placed yet."""
        if finding.location:
            return finding
        path = finding.setting.split(".") if finding.setting else []
        keys = []
        # The edited fields come last, because a fix can also correct unrelated errors.
        for names in (path[::-1], list(edited_fields(finding.advice))):
            keys += [*names, *(_REQUIRED_BY[name] for name in names if name in _REQUIRED_BY)]
        return evolve(finding, location=locate_setting(keys, *self._texts_and_flags))

    @cached_property
    def _texts_and_flags(self) -> tuple[Mapping[str, str], Collection[str]]:
        try:
            return read_setting_sources(self.names, self.host)
        except MemqosError:  # a file changed after it was validated
            return {}, ()
