"""The --listen option of the commands that serve metrics."""

from __future__ import annotations

import re
from functools import partial

import click

from memqos.base._util import parse_int
from memqos_cli.options.common import parsed_with


# "[::1]:9810", "127.0.0.1:9810" or ":9810". The groups are an IPv6 host, another host, the port.
_ADDRESS = re.compile(r"(?:\[([^][]+)\]|([^][:]*)):([0-9]{1,5})")


def _address(value: str) -> tuple[str, int]:
    match = _ADDRESS.fullmatch(value)
    if match is None or not value.isascii() or parse_int(match[3]) > 65535:
        raise click.BadParameter(f"{value!r} is not of the form ADDR:PORT, [IPV6]:PORT or :PORT")
    return match[1] or match[2] or "127.0.0.1", parse_int(match[3])


listen_option = partial(
    click.option,
    "--listen",
    metavar="[ADDR]:PORT",
    callback=parsed_with(_address),
    help="Serve Prometheus metrics on this address. ADDR defaults to 127.0.0.1. Put an IPv6 "
    "address in brackets.",
)
