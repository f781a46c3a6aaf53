"""Decide which URLs Helm may contact.

A pull request must not reach the services beside a CI runner, such as a cloud's metadata server.
Helm parses each URL again, so only a simple syntax is accepted, in which both find the same host.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address
from typing import NamedTuple

from memqos.repository.downloads.results import DownloadError, DownloadProblem


# https://user:password@charts.example.com:8443/stable?token=1, or oci://[2001:db8::1]/charts
_URL = re.compile(
    r"(?P<scheme>https?|oci)://(?:[\w.~%!$&'()*+,;=:-]*@)?"
    r"(?P<authority>(?P<host>[\w.-]{1,253}|\[[0-9a-f]{0,4}:[0-9a-f:.]{1,40}\])(?::[0-9]{1,5})?)"
    r"(?:[/?][!-~]{0,4096})?",
    re.ASCII | re.IGNORECASE,
)
_SCHEME = r"[A-Za-z][A-Za-z0-9+.-]*:"
# Resolvers disagree on whether these are addresses, and which: 127.1, 0x7f000001, 010.0.0.1
_ENDS_IN_NUMBER = r"(?:.*\.)?(?:[0-9]+|0x[0-9a-f]*)"
# A NAT64 gateway forwards these to the IPv4 address in their last 32 bits.
_NAT64 = IPv6Network("64:ff9b::/96")


class Server(NamedTuple):
    """Where a URL leads, in lowercase.

    Attributes:
        scheme: ``https``, ``http`` or ``oci``.
        host: A name, or an address without brackets.
        authority: The host as it is written, with its port if it has one.
    """

    scheme: str
    host: str
    authority: str

    def is_among(self, patterns: Collection[str]) -> bool:
        """Return whether a pattern such as ``*.corp`` or ``charts.corp:8080`` names it."""
        return any(
            pattern == self.authority or fnmatchcase(self.host, pattern)
            for pattern in map(str.lower, patterns)
        )


def server_of(url: str) -> Server:
    """Return the server of a URL.

    Raises:
        DownloadError: It is not a simple URL of a chart repository or a registry.
    """
    match = _URL.fullmatch(url)
    if match is None or _may_have_longer_login(url, match):
        message = "it needs a valid https:// or oci:// URL, with percent-encoded symbols"
        raise DownloadError(DownloadProblem.INVALID_SOURCE, message)
    scheme, host, authority = map(str.lower, match.group("scheme", "host", "authority"))
    return Server(scheme, host.strip("[]"), authority)


def _may_have_longer_login(url: str, match: re.Match[str]) -> bool:
    """Return whether the host may be a part of a login, as in ``https://ci:12/34@a.example``.

    That part would be printed, and sent to a name server. A path can have an "@" too, as in
    ``https://cdn.example/charts@main``, and so can a digest.
    """
    rest = url[match.end("authority") :].partition("@sha256:")[0]
    is_plain_name = (
        url.startswith(f"{match['scheme']}://{match['host']}/") and "." in match["host"]
    )
    return "@" in rest and not is_plain_name


def server_of_link(link: str, repository: Server) -> Server:
    """Return the server for an item of ``urls`` in an index, which can be relative."""
    if re.match(_SCHEME, link):
        return server_of(link)
    if link.startswith("//"):
        return server_of(f"{repository.scheme}:{link}")
    return repository


def require_public_name(server: Server) -> None:
    """Refuse a server that is unsafe whatever its name resolves to.

    Raises:
        DownloadError: It uses plain HTTP, or its host is local or a private address.
    """
    name = server.host.rstrip(".")
    if server.scheme == "http":
        raise DownloadError(
            DownloadProblem.REFUSED_HOST, f"{server.authority} would get plain HTTP"
        )
    if name.rpartition(".")[2] == "localhost":
        raise _not_public(server)
    if ":" in name or re.fullmatch(_ENDS_IN_NUMBER, name):
        require_public_addresses(server, [server.host])


def require_public_addresses(server: Server, addresses: Iterable[str]) -> None:
    """Refuse a server unless all of its addresses are public, since Helm can use any of them."""
    if not all(map(is_public, addresses)):
        raise _not_public(server)


def is_public(text: str) -> bool:
    """Return whether text is an address of one machine on the internet.

    >>> is_public("8.8.8.8"), is_public("169.254.169.254"), is_public("::ffff:10.0.0.1")
    (True, False, False)
    """
    try:
        address = ip_address(text)
    except ValueError:
        return False
    if isinstance(address, IPv6Address):
        if address.is_site_local:
            return False
        translated = IPv4Address(address.packed[-4:]) if address in _NAT64 else None
        address = translated or address.ipv4_mapped or address.sixtofour or address
    return address.is_global and not (address.is_multicast or address.is_reserved)


def _not_public(server: Server) -> DownloadError:
    return DownloadError(DownloadProblem.REFUSED_HOST, f"{server.host} is not at a public address")
