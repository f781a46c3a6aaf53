"""Tell a pinned version from a range, and name a chart in an OCI registry."""

from __future__ import annotations

import re
from collections.abc import Collection

from memqos.repository.downloads.ranges import is_in_range
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.downloads.results import DownloadError, DownloadProblem


# v1.2.3-rc.1+build.5. A registry's tag has "_" in place of "+".
_VERSION = r"v?[0-9]{1,20}\.[0-9]{1,20}\.[0-9]{1,20}(?:[-+_][0-9A-Za-z.+_-]{1,100})?"
_DIGEST = r"sha256:[0-9a-f]{64}"
# >= 1.2, < 2 || 3.x
_RANGE = r"[0-9A-Za-z.+_*^~<>=!|, -]{1,200}"
# team/web-app. A tag or a digest in the name would select another version.
_OCI_NAME = r"[A-Za-z0-9][A-Za-z0-9._/-]{0,254}"


def is_version(text: str) -> bool:
    """Return whether text is one complete version. For Helm, ``1.2`` is the range ``1.2.x``."""
    return re.fullmatch(_VERSION, text) is not None


def is_pinned(chart: RemoteChart) -> bool:
    """Return whether every download of a chart gives the same version."""
    return is_version(chart.version) or re.fullmatch(_DIGEST, chart.version) is not None


def require_pinned_version(chart: RemoteChart, stated: str | None) -> None:
    """Raise DownloadError if a downloaded chart states another version than the pinned one."""
    if is_version(chart.version) and not is_in_range(stated or "", chart.version):
        version = f"version {stated}" if stated else "no valid version"
        message = f"the server sent a chart that has {version}; pin another version"
        raise DownloadError(DownloadProblem.WRONG_VERSION, message)


def find_version(version: str, available: Collection[str]) -> str | None:
    """Return how a repository spells a version, or None if it lacks that version.

    As for Flux and Argo CD, ``1.2.3`` is ``v1.2.3``, and need not state its build.

    >>> find_version("1.2.3", ["1.2.4", "v1.2.3+a"]), find_version("1.2.3+b", ["1.2.3+a"])
    ('v1.2.3+a', None)
    """
    if version in available:
        return version
    wanted = version.removeprefix("v")
    for candidate in available:
        if wanted in (candidate.removeprefix("v"), candidate.removeprefix("v").partition("+")[0]):
            return candidate
    return None


def version_option(version: str) -> str:
    """Return Helm's option for a version or a range.

    Raises:
        DownloadError: It can be neither.
    """
    if not re.fullmatch(_RANGE, version):
        raise DownloadError(
            DownloadProblem.INVALID_SOURCE, "that is not a version or a range of versions"
        )
    return f"--version={version.replace('_', '+')}"


def oci_arguments(chart: RemoteChart) -> list[str]:
    """Return the arguments of ``helm pull`` for a chart in a registry.

    Raises:
        DownloadError: Its name or version is invalid.
    """
    if not re.fullmatch(_OCI_NAME, chart.name):
        raise DownloadError(
            DownloadProblem.INVALID_SOURCE, "that is not a valid name in a registry"
        )
    reference = f"{chart.url.rstrip('/')}/{chart.name}"
    if re.fullmatch(_DIGEST, chart.version):
        return [f"{reference}@{chart.version}"]
    return [version_option(chart.version), reference]


def oci_link_arguments(link: str) -> list[str]:
    """Do the same for a link in an index. Helm 3.16 accepts a tag only as an option.

    >>> oci_link_arguments("oci://registry.example.com:5000/charts/web:1.2.3")
    ['--version=1.2.3', 'oci://registry.example.com:5000/charts/web']
    """
    reference, _, tag = link.rpartition(":")
    return [version_option(tag), reference] if is_version(tag) else [link]
