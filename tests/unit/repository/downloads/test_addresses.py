"""Which URLs Helm may contact. These functions are pure, so nothing is contacted."""

import pytest

from memqos.repository.downloads.addresses import (
    require_public_addresses,
    require_public_name,
    server_of,
    server_of_link,
)
from memqos.repository.downloads.results import DownloadError, DownloadProblem


def problem_of(url: str) -> DownloadProblem | None:
    try:
        require_public_name(server_of(url))
    except DownloadError as error:
        return error.problem
    return None


@pytest.mark.parametrize(
    "url",
    [
        "https://charts.example.com",
        "HTTPS://Charts.Example.com:8443/stable/?token=1",
        "https://user:password@charts.example.com/a",
        "https://charts.example.com/a@127.0.0.1",
        "https://localhost.example.com",
        "https://8.8.8.8",
        "oci://[2600::1]:5000/charts",
    ],
)
def test_public_url_is_accepted(url: str) -> None:
    assert problem_of(url) is None


@pytest.mark.parametrize(
    "host",
    [
        *("localhost", "LOCALHOST.", "a.localhost", "charts.example.com@127.0.0.1"),
        *("127.0.0.1", "127.0.0.1.", "127.1", "2130706433", "0x7f000001", "010.0.0.1", "0.0.0.0"),  # noqa: S104 - only parsed
        *("10.0.0.1", "172.16.0.1", "192.168.0.1", "100.64.0.1", "169.254.0.1", "224.0.0.1"),
        *("[::1]", "[::]", "[fe80::1]", "[fd00::1]", "[fec0::1]", "[::ffff:10.0.0.1]"),
        *("[64:ff9b::a00:1]", "[2002:a00:1::]"),
    ],
)
@pytest.mark.parametrize("scheme", ["https", "oci"])
def test_local_or_private_host_is_refused(scheme: str, host: str) -> None:
    assert problem_of(f"{scheme}://{host}:443/charts") is DownloadProblem.REFUSED_HOST


def test_plain_http_is_refused() -> None:
    assert problem_of("http://charts.example.com") is DownloadProblem.REFUSED_HOST


@pytest.mark.parametrize(
    "url",
    [
        *("", "--help", "charts.example.com", "file:///etc", "s3://bucket", "https://"),
        "https://charts.example.com\\@127.0.0.1",
        "https://charts.example.com#@127.0.0.1",
        "https://a@b@charts.example.com",
        "https://%31%32%37.0.0.1",
        "https://[fe80::1%25eth0]",
        "https://[8.8.8.8]",
        "https://\uff4cocalhost",
        "https://charts.example.com/\n",
    ],
)
def test_url_that_parsers_could_disagree_on_is_invalid(url: str) -> None:
    assert problem_of(url) is DownloadProblem.INVALID_SOURCE


def test_one_private_address_of_a_name_is_enough_to_refuse_it() -> None:
    server = server_of("https://charts.example.com")
    require_public_addresses(server, ["8.8.8.8", "2600::1"])

    with pytest.raises(DownloadError):
        require_public_addresses(server, ["8.8.8.8", "10.0.0.1"])


@pytest.mark.parametrize(
    ("link", "expected"),
    [
        ("../web.tgz", ("https", "charts.example.com")),
        ("//10.0.0.1/web.tgz", ("https", "10.0.0.1")),
        ("HTTP://other.example.com/web.tgz", ("http", "other.example.com")),
    ],
)
def test_link_in_an_index_can_lead_to_another_server(link: str, expected: tuple[str, str]) -> None:
    server = server_of_link(link, server_of("https://charts.example.com"))

    assert (server.scheme, server.host) == expected


@pytest.mark.parametrize(
    ("pattern", "is_allowed"),
    [
        ("Charts.corp", True),
        ("*.corp", True),
        ("charts.corp:8080", True),
        ("charts.corp:80", False),
        ("corp", False),
        ("trusted.corp", False),
    ],
)
def test_pattern_names_a_host_or_one_of_its_ports(pattern: str, is_allowed: bool) -> None:
    server = server_of("http://trusted.corp@charts.corp:8080/trusted.corp")

    assert server.is_among([pattern]) is is_allowed
