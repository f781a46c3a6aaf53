"""Writes memqos/kubelet/_gate_table.py: the feature gates that each released kubelet knows."""

from __future__ import annotations

import sys
import textwrap
from pathlib import Path


sys.path.insert(0, str(Path(__file__).parents[1]))

from memqos._util import parse_int
from memqos.kubelet._gate_table import KNOWN_GATES
from memqos.versions import VERIFIED_KUBELETS
from tests.conformance.compare import Judge


_TARGET = Path(__file__).parents[1] / "memqos" / "kubelet" / "_gate_table.py"
_HEAD = '''\
"""The feature gates of kubelet; `make conformance` writes this file.

Each minor release has those that are new or have changed. A word is a gate: its stage (a: alpha,
b: beta, g: GA, d: deprecated, p: before alpha, -: removed), + where it is on by default, ! where
it cannot be changed, and < with the gates that it depends on.
"""

from __future__ import annotations


KNOWN_GATES = {
'''
_STAGES = {"ALPHA": "a", "BETA": "b", "": "g", "DEPRECATED": "d", "PRE-ALPHA": "p"}


def word(name: str, gate: dict[str, object]) -> str:
    """Write a gate."""
    others = gate["depends_on"]
    text = f"{name}:{_STAGES[str(gate['stage'])]}{'+' if gate['default'] else ''}"
    text += "!" if gate["locked"] else ""
    return text + (f"<{','.join(sorted(others))}" if isinstance(others, list) else "")


def changes(before: set[str], gates: dict[str, dict[str, object]]) -> str:
    """Write the gates of a release that the one before has not, or has otherwise."""
    words = {word(name, gate) for name, gate in gates.items()} - before
    words |= {f"{name}:-" for name in {old.partition(":")[0] for old in before} - gates.keys()}
    lines = textwrap.wrap(
        " ".join(sorted(words)), 99, break_long_words=False, break_on_hyphens=False
    )
    return "\n".join(lines)


def main() -> None:
    """Regenerate the minor versions given as arguments, or all of them."""
    tables = dict(KNOWN_GATES)
    for minor in [parse_int(argument) for argument in sys.argv[1:]] or VERIFIED_KUBELETS:
        earlier = " ".join(table for version, table in tables.items() if version < minor)
        latest = {entry.partition(":")[0]: entry for entry in earlier.split()}
        before = {entry for entry in latest.values() if not entry.endswith(":-")}
        gates = Judge(minor).ask({"kind": "gates"})["configuration"]
        tables[minor] = f"\n{changes(before, gates)}\n"
    text = _HEAD + "".join(f'    {minor}: """{table}""",\n' for minor, table in tables.items())
    _TARGET.write_text(text + "}\n", encoding="utf-8")


if __name__ == "__main__":
    main()
