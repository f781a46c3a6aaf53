"""Name a chart that has to be downloaded."""

from __future__ import annotations

import posixpath
from typing import NamedTuple

from attrs import frozen

from memqos.errors import redact_url
from memqos.repository.files.facts import Question


class RemoteChart(NamedTuple):
    """A chart in an HTTP repository or an OCI registry.

    Attributes:
        url: The repository. For a registry, it starts with ``oci://``, and lacks the chart's name.
        name: The chart's name.
        version: A version, a range of them, or a digest such as ``sha256:12ab``.
    """

    url: str
    name: str
    version: str

    @classmethod
    def from_oci_url(cls, url: str, version: str) -> RemoteChart:
        """Return the chart for a URL that ends in its name."""
        repository, name = posixpath.split(url.rstrip("/"))
        if "@" in name:  # The slash was in a password, and the URL has no name.
            return cls(url, "", version)
        return cls(repository, name, version)

    def __str__(self) -> str:
        """Describe it without the login that its URL may have."""
        return f"the chart {self.name} {self.version} from {redact_url(self.url)}"


@frozen
class Downloaded(Question["str | None"]):
    """Asks for the directory of a chart. The answer is None if it was not downloaded."""

    chart: RemoteChart
