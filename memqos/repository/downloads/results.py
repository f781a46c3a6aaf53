"""What became of each chart, and how to explain a failure without quoting a server."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from attrs import frozen

from memqos.base.wording import format_names
from memqos.errors import MemqosError, redact_url, redact_urls
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.reporting.serialize import document
from memqos.repository.downloads.remote_chart import RemoteChart


class DownloadProblem(StrEnum):
    """Why a chart was not downloaded."""

    INVALID_SOURCE = "invalid-source"
    REFUSED_HOST = "refused-host"
    UNREACHABLE = "unreachable"
    DENIED = "denied"
    NOT_FOUND = "not-found"
    TIMEOUT = "timeout"
    TOO_LARGE = "too-large"
    WRONG_VERSION = "wrong-version"
    DISK_FULL = "disk-full"
    OTHER = "other"


class DownloadError(MemqosError):
    """One chart cannot be downloaded. Only `tool_message` can quote a server's response."""

    def __init__(self, problem: DownloadProblem, message: str, tool_message: str = "") -> None:
        super().__init__(message)
        self.problem = problem
        self.tool_message = tool_message


_NEEDS = {
    DownloadProblem.REFUSED_HOST: MissingInput.ALLOWED_HOST,
    DownloadProblem.DENIED: MissingInput.CHART_LOGINS,
}
# Go and Python word these alike, except for the first letter.
_FULL_DISK = "(?i)no space left on device|disk quota exceeded"
_FREE_SPACE = "the disk is full; free some space for the chart directory and for $TMPDIR"
# The first pattern that matches Helm's error decides.
_HELM_ERRORS = (
    (_FULL_DISK, DownloadProblem.DISK_FULL, _FREE_SPACE),
    # failed to fetch https://a.example/index.yaml : 401 Unauthorized
    # GET "https://a.example/token": response status code 403: denied
    (
        r"(?: :|status code) 40[13]\b|credential not found",
        DownloadProblem.DENIED,
        "the server asks for a login, or hides that it has no such chart",
    ),
    # failed to perform "FetchReference" on source: a.example/web:9.9.9: not found
    (
        r"(?: :|status code) 404\b|: not found|locate (?:a version|any tags)",
        DownloadProblem.NOT_FOUND,
        "the server does not have it; check the URL, the name and the version",
    ),
    (
        "improper constraint",
        DownloadProblem.INVALID_SOURCE,
        "Helm needs a semantic version, a range of them or a digest",
    ),
    # Helm 3.16 cannot pull a digest.
    (
        "invalid_reference: invalid tag",
        DownloadProblem.OTHER,
        "Helm rejects that version; upgrade Helm",
    ),
    (
        "larger than the maximum|out of memory",
        DownloadProblem.TOO_LARGE,
        "it is too large for Helm",
    ),
    (
        "Timeout exceeded|deadline exceeded|timeout",
        DownloadProblem.TIMEOUT,
        "the server did not respond",
    ),
    (
        "x509: ",
        DownloadProblem.UNREACHABLE,
        "its certificate is not trusted; for a private authority, set SSL_CERT_FILE",
    ),
    (
        "proxyconnect",
        DownloadProblem.UNREACHABLE,
        "the proxy cannot be reached, or the server redirects to plain HTTP",
    ),
    (
        r"dial tcp|connection reset|HTTP response to HTTPS|(?: :|status code) (?:429|5\d\d)\b",
        DownloadProblem.UNREACHABLE,
        "the server is not available; check the URL, or try again",
    ),
)


def explain_helm_error(tool_message: str) -> DownloadError:
    """Describe a failure of Helm in fixed words, because Helm can quote any response."""
    for pattern, problem, message in _HELM_ERRORS:
        if re.search(pattern, tool_message):
            return DownloadError(problem, message, tool_message)
    message = "Helm failed, probably because the URL does not lead to a valid chart"
    return DownloadError(DownloadProblem.OTHER, message, tool_message)


def explain_storage_error(reason: str) -> DownloadError:
    """Describe the operating system's reason for not saving a download."""
    if re.search(_FULL_DISK, reason):
        return DownloadError(DownloadProblem.DISK_FULL, _FREE_SPACE)
    return DownloadError(DownloadProblem.OTHER, f"memqos cannot save it ({reason})")


class Download(NamedTuple):
    """The result for one chart.

    Attributes:
        chart: What the repository asks for.
        version: The version that the downloaded chart states, if that is a valid one.
        was_cached: Whether an earlier run had downloaded it.
        error: Why it is missing, if it is.
    """

    chart: RemoteChart
    version: str | None = None
    was_cached: bool = False
    error: DownloadError | None = None


@frozen(kw_only=True)
class ChartDownloads:
    """The result for a repository.

    Attributes:
        downloads: One item for each chart that it needs.
        unrendered: What may declare more releases, but could not be read or rendered.
        verbose: Whether to quote Helm.
    """

    downloads: Sequence[Download]
    unrendered: Collection[str] = ()
    verbose: bool = False

    @property
    def report(self) -> Report:
        """A report that is UNKNOWN if a chart is missing, or if more may be needed."""
        unchecked = [
            self._describe(item.chart, item.error) for item in self.downloads if item.error
        ]
        if self.unrendered:
            message = (
                f"memqos could not look for releases in {format_names(self.unrendered)}; "
                "plan-cgroups says why"
            )
            unchecked.append(Note(message))
        return Report(unchecked=unchecked)

    def _describe(self, chart: RemoteChart, error: DownloadError) -> Note:
        message = f"{chart} is missing: {error}"
        if self.verbose and error.tool_message:
            message += f". Helm reports: {error.tool_message}"
        return Note(redact_urls(message), _NEEDS.get(error.problem))

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``ChartDownloads`` document. See `Report.failures` for `fail_on`."""
        charts = [
            {
                "url": redact_url(item.chart.url),
                "name": item.chart.name,
                "requested": item.chart.version,
                "version": item.version,
                "cached": item.was_cached,
                "problem": str(item.error.problem) if item.error else None,
            }
            for item in self.downloads
        ]
        return document("ChartDownloads", self.report.to_dict(fail_on), {"charts": charts})
