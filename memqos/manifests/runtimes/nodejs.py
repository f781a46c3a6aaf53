"""Describe how Node.js reads its options. Source: ``FlagList::SetFlagsFromCommandLine`` in V8."""

from __future__ import annotations

import re

from memqos.base._util import parse_int
from memqos.base.quantity import MIB
from memqos.manifests.runtimes.options import Runtime


# Matches "=512". V8 also goes on after "=" or "=-1", with its default size.
_SIZE = re.compile(r"=\s*(?:\+?(?P<mebibytes>[0-9]{1,20})|-[0-9]+|)")


def _parse_size(text: str) -> int | None:
    match = _SIZE.fullmatch(text)
    return parse_int(match["mebibytes"] or "0") * MIB if match else None


NODE = Runtime(
    name="Node.js",
    programs=("node", "nodejs"),
    early_variables=("NODE_OPTIONS",),
    late_variables=(),
    options_with_value=(
        *("-r", "--require", "--import", "--loader", "-e", "--eval", "--env-file"),
        "--max-old-space-size-percentage",
    ),
    # The size includes its "=", because Node.js rejects "--max-old-space-size 512".
    size_option=re.compile(
        r"--max[-_](?:(?P<heap>old)|semi)[-_]space[-_]size(?![-_])(?P<size>.*)"
    ),
    parse_size=_parse_size,
    format_size="={}".format,
    syntax="a whole number of MiB without a unit, after an equals sign",
    too_small={},
    # Matches "--max-old-space-size-percentage=50".
    heap_override=re.compile(r"--max[-_]old[-_]space[-_]size[-_]percentage(?:=.*)?"),
)
