"""Find the text that systemd skips in a service's files, although it was meant to take effect.

systemd stops reading a file at a fatal line. It then refuses the service if it needs that file,
and otherwise only writes to its log, so that kubelet starts without the flags in the rest.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.kubelet.faults import TextFault, TextProblem
from memqos.kubelet.sources.flags.arguments import split_flags
from memqos.kubelet.sources.flags.environment_files import other_readings, undecodable_line
from memqos.kubelet.sources.flags.systemd import parse_node_unit
from memqos.kubelet.sources.flags.systemd_commands import find_fatal_line
from memqos.kubelet.sources.flags.systemd_syntax import physical_lines
from memqos.kubelet.sources.node.command_line import READ_FLAGS


class EnvironmentFile(NamedTuple):
    """A file that a unit names in ``EnvironmentFile``."""

    path: str  # relative to the node's root
    text: str  # empty if the file is absent
    is_required: bool


def loaded_text(unit_files: Mapping[str, str]) -> tuple[str, list[TextFault]]:
    """Join what systemd loads of a unit and its drop-ins, and return each file's fatal line.

    A unit that systemd refuses stays whole, because a repair of the checkpoint needs its flags.
    """
    text = ""
    faults = []
    for file, content in unit_files.items():
        lines = physical_lines(content)
        if fault := find_fatal_line(content):
            is_drop_in = file.endswith(".conf")
            faults.append(evolve(fault, file=file, stops_service=not is_drop_in))
            if is_drop_in and fault.line:
                lines = lines[: fault.line - 1]
        # The header keeps a section from continuing into the next file.
        text += "\n".join(["[Unit]", *lines, "", ""])
    return text, faults


def environment_faults(unit_text: str, files: Sequence[EnvironmentFile]) -> Iterator[TextFault]:
    """Yield what systemd cannot decode, and what it may skip of the flags that memqos reads."""
    texts = [file.text for file in files]
    required = {file.path for file in files if file.is_required}  # A unit can name a file twice.
    for index, file in enumerate(files):
        if line := undecodable_line(file.text):
            yield TextFault(
                TextProblem.ENCODING, file.path, line, stops_service=file.path in required
            )
            continue
        for fault, other_text in other_readings(file.text):
            other_texts = [*texts[:index], other_text, *texts[index + 1 :]]
            if _read_flags(unit_text, other_texts) != _read_flags(unit_text, texts):
                yield evolve(fault, file=file.path)


def _read_flags(unit_text: str, environment: Sequence[str]) -> list[list[str] | None]:
    unit = parse_node_unit(unit_text, environment)
    flags = split_flags(unit.text) if unit else {}
    return [flags.get(name) for name in (*READ_FLAGS, "kubelet-arg")]
