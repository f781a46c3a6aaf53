"""Render advice, notes and skipped checks."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from attrs import evolve

from memqos._util import counted
from memqos.adapters.errors import describe_error
from memqos.advice import (
    KERNEL_COMMAND_LINE,
    NODE,
    Advice,
    AdviceType,
    Command,
    Edit,
    MissingInput,
    SkippedCheck,
    Step,
)
from memqos.errors import MemqosError
from memqos.findings import Note
from memqos.kubelet.flags import format_flag
from memqos_cli.output.terminal import WIDTH, color, escape, fill


#: How to supply each input. A command with different options passes ``HINTS | {...}``.
HINTS: Final = {
    MissingInput.CAPTURE_TIME: "Needs snapshots that record when they were taken. Take new ones.",
    MissingInput.CEL_ENGINE: "Needs cel-python. Use the memqos wheel, binary or container image.",
    MissingInput.CGROUP_DRIVER: "Needs cgroupDriver in the kubelet configuration.",
    MissingInput.CGROUP_LAYOUT: "Choose one with --layout.",
    MissingInput.CGROUP_ROOT: "Pass the root cgroup directory with --cgroup-root.",
    MissingInput.CGROUP_VERSION: "Needs the node's /proc/mounts.",
    MissingInput.CHECKPOINT: "Pass the node's memory_manager_state file.",
    MissingInput.COMPLETE_KUBELET_CONFIG: "Pass kubelet's complete configuration with "
    "--kubelet-config. Or add the missing flags, such as --memory-manager-policy.",
    MissingInput.DROP_INS: "Run memqos on the node, or pass the node's configz with "
    "--kubelet-config.",
    MissingInput.EXISTING_CHECKPOINT: "Pass a checkpoint or a snapshot, not the name of a node. "
    "If kubelet has not written one yet, use --first-start.",
    MissingInput.MATCHING_MACHINE: "Use --root or --machine-info to specify the node that "
    "wrote the checkpoint.",
    MissingInput.CPU_CHECKPOINT: "Needs the node's cpu_manager_state file.",
    MissingInput.CPU_TOPOLOGY: "Needs the node's /sys/devices/system/cpu/online.",
    MissingInput.CGROUP_FILES: "Some cgroup files are missing. Take a new snapshot.",
    MissingInput.RUNTIME_CONTAINERS: "kubelet starts only if 'crictl ps -a' lists every "
    "container ID in cpu_manager_state.",
    MissingInput.CPUSETS: "Needs cpuset.mems of the containers. Take a new snapshot.",
    MissingInput.CONTAINER_USAGE: "Needs a current list of the running pods, and memory.current "
    "and memory.stat of their containers.",
    MissingInput.CURRENT_PODS: "The pod list lacks some running pods or container IDs. Pass a "
    "current one with -f.",
    MissingInput.DAEMON_CGROUPS: "Needs memory.stat of cgroups outside kubepods.",
    MissingInput.MEMORY_STATISTICS: "Needs memory.stat and memory.events.",
    MissingInput.NUMA_ASSIGNMENTS: "Needs the node's memory_manager_state file.",
    MissingInput.ROOT_ACCESS: "Run as root.",
    MissingInput.HIGHER_SAMPLE_LIMIT: "Increase --max-samples.",
    MissingInput.HIGHER_SIZE_LIMIT: "Increase --max-size.",
    MissingInput.IOMEM: "Run as root, or pass the node's /proc/iomem with --iomem.",
    MissingInput.KERNEL_LOG: "Pass the node's kernel log (dmesg or journalctl -k, as root).",
    MissingInput.KERNEL_REPORT: "Pass the unfiltered kernel log. The kernel skips OOM reports "
    "when kills are frequent. The kernel also omits the task table if vm.oom_dump_tasks is 0.",
    MissingInput.KUBELET_CONFIG: "Pass --kubelet-config.",
    MissingInput.KUBELET_VERSION: "Pass --kubelet-version.",
    MissingInput.MANIFESTS_WITH_PODS: "Render them with 'helm template' or 'kustomize build' and "
    "pipe the result into '-f -', or pass --allow-empty.",
    MissingInput.NODE_CAPACITY: "Pass --capacity or --node-file.",
    MissingInput.NODE_NAME: "Select a node with --node.",
    MissingInput.GENERATED_PODS: "If these objects create pods, pass the pods with -f.",
    MissingInput.RENDERED_MANIFESTS: "Render and check each environment's manifests separately.",
    MissingInput.NUMA_TOPOLOGY: "Run on the node, or use a snapshot (--root) that includes "
    "/sys/devices/system/node.",
    MissingInput.NODE_MEMORY: "Needs the node's /sys/devices/system/node, on the node or in a "
    "snapshot. Its memory_manager_state or --machine-info also works.",
    MissingInput.NUMA_NODES: "List them with --numa-node. Or pass the node's snapshot, its "
    "memory_manager_state or --machine-info.",
    MissingInput.NODE_ROOT: "Run memqos on the node, or point --root at its root directory.",
    MissingInput.OOM_CONFIG: "To use the node's trigger, pass --config or --talos-version.",
    MissingInput.PAGE_SIZE: "Override it with --page-size.",
    MissingInput.POD_SIZE: "To see whether the pod fits, run memqos reserve-memory --pod-size "
    "SIZE on that node.",
    MissingInput.PODS: "Pass the pods with -f.",
    MissingInput.PRESSURE: "Needs memory.pressure; boot the kernel with psi=1.",
    MissingInput.REMOTE_IOMEM: "Pass a copy of /proc/iomem with --iomem.",
    MissingInput.QUERIES: "Latency was not measured. Pass --prometheus and --query.",
    MissingInput.POD_PLACEMENT: "Pass --replicas to place all pods on one node.",
    MissingInput.POD_CGROUPS: "Needs the node's kubepods cgroup, which is not in this tree.",
    MissingInput.FINISHED_RESIZE: "Run again after the resize has finished.",
    MissingInput.KERNEL_VERSION: "Pass --kernel or --node-file.",
    MissingInput.SOURCE_DIRECTORY: "Pass the chart or kustomization directory with --source-dir.",
    MissingInput.SWAP_CAPACITY: "Add swap=QUANTITY to --capacity.",
    MissingInput.SWAP_DEVICES: "Needs the node's /proc/swaps.",
    MissingInput.SYSTEM_CGROUP: "Pass --system-cgroup.",
    MissingInput.RUNNING_PODS: "Pass the output of 'kubectl get pods -A -o json' as a file, "
    "not in a directory.",
    MissingInput.RUNTIME_CGROUP: "Pass --runtime-cgroup.",
    MissingInput.SIMULATED_KILLS: "Pass --follow-kills to see the next victim.",
    MissingInput.TRIGGER_VALUES: "Show the values with --metrics -o json.",
    MissingInput.RESERVATIONS: "State the amount in the configuration if its tool allows that, "
    "or pass the node's configz with --kubelet-config. Get it with 'kubectl get --raw "
    "/api/v1/nodes/NODE/proxy/configz'.",
    MissingInput.RESERVED_CPUS: "Needs reservedSystemCPUs in the kubelet configuration.",
    MissingInput.USAGE: "Needs both the node (--root) and its running pods (-f).",
    MissingInput.VALID_KUBELET_CONFIG: "Correct the kubelet configuration, and run again.",
    MissingInput.VALID_WORKLOADS: "No pod could be planned from the manifests.",
}
# The inputs that an option supplies and that unlock the most, best first.
_MOST_USEFUL: Final = (
    MissingInput.KUBELET_CONFIG,
    MissingInput.KERNEL_LOG,
    MissingInput.PODS,
    MissingInput.NODE_CAPACITY,
    MissingInput.KUBELET_VERSION,
)
_LABELS: Final = {
    AdviceType.FIX: "Fix:",
    AdviceType.WORKAROUND: "Workaround:",
    AdviceType.NO_ACTION: "No action needed.",
}


def command_line(command: Command) -> str:
    """Quote a command for a POSIX shell, with sudo if the current user needs it."""
    if not command.needs_root or os.geteuid() == 0:
        return str(command)
    return (
        shlex.join(["sudo", "sh", "-c", str(command)])
        if command.needs_shell
        else f"sudo {command}"
    )


def edit_lines(edit: Edit) -> list[str]:
    """Format an edit's fields as kernel parameters, kubelet flags or YAML lines."""
    if edit.target == NODE:
        return []
    if edit.target == KERNEL_COMMAND_LINE:
        return [f"{name}={value}" for name, value in edit.fields.items()]
    if edit.as_flags:
        return [edit.flag_prefix + format_flag(name, value) for name, value in edit.fields.items()]
    return [f"{name}: {json.dumps(value)}" for name, value in edit.fields.items()]


def advice_text(advice: Advice, indent: int = 0, *, is_brief: bool = False) -> str:
    """Format advice as lines of text. Commands and fields are never wrapped.

    Brief advice is one fix, so its parts are not numbered.
    """
    label = _LABELS[advice.type]
    heading = _paragraph(f"{label} {advice.explanation}", indent)
    lines = [heading.replace(label, color(label, bold=True), 1)]
    lines += steps_text(advice, indent + 2, is_brief=is_brief).splitlines()
    if advice.side_effects:
        first, *others = advice.side_effects
        lines.append(_paragraph(f"Caution: {first}", indent))
        lines += [_paragraph(effect, indent + 2, hanging=0) for effect in others]
    if advice.alternative:
        lines += _step_lines(advice.alternative, "", indent)
    if advice.annotation:
        lines.append(_paragraph("To accept this instead, add the annotation:", indent))
        lines.append(" " * (indent + 2) + advice.annotation)
    return "".join(f"{line}\n" for line in lines)


def steps_text(advice: Advice, indent: int, *, is_brief: bool = False) -> str:
    """Format only the steps of advice. The caller must show its cautions."""
    is_numbered = _is_numbered(advice) and not is_brief
    return "".join(
        f"{line}\n"
        for number, step in enumerate(advice.steps, start=1)
        for line in _step_lines(step, f"{number}. " if is_numbered else "", indent)
    )


def brief_advice(advice: Advice) -> Advice:
    """Reduce advice to one fix, with its edit or command and all of its cautions.

    The steps of a procedure are left out together, because an edit can be harmful without the
    drain. Edits with at most one other step are not a procedure.
    """
    brief = evolve(advice, alternative=None, annotation=None)
    if _is_numbered(advice) and sum(step.edit is None for step in advice.steps) > 1:
        return evolve(brief, explanation=f"{advice.explanation} Follow the steps in -v.", steps=())
    # A manual step with a caution stands in for a command on a node without a shell.
    is_change = advice.edits or advice.commands or advice.side_effects
    return brief if is_change else evolve(brief, steps=())


def _is_numbered(advice: Advice) -> bool:
    return len(advice.steps) > 1 and all(step.description for step in advice.steps)


def skipped_text(
    skipped: Iterable[SkippedCheck], hints: Mapping[MissingInput, str] = HINTS
) -> str:
    """Format skipped checks, one paragraph for each missing input."""
    checks: dict[MissingInput, list[str]] = {}
    for item in skipped:
        checks.setdefault(item.needs, []).append(item.check)
    return "".join(
        _paragraph(f"Skipped: {', '.join(names)}. {hints[needs]}", 0) + "\n"
        for needs, names in checks.items()
    )


def brief_skipped_text(
    skipped: Sequence[SkippedCheck], hints: Mapping[MissingInput, str] = HINTS
) -> str:
    """Format skipped checks in one line. If not all fit, name the most useful missing input."""
    text = skipped_text(skipped, hints)
    if text.count("\n") <= 1:
        return text
    useful = (item for needs in _MOST_USEFUL for item in skipped if item.needs is needs)
    first = next(useful, skipped[0])
    checks = {item.check for item in skipped if item.needs is first.needs}
    names = f"{first.check} and {len(checks) - 1} more" if len(checks) > 1 else first.check
    hint = hints[first.needs].partition(". ")[0].removesuffix(".")
    if others := {item.check for item in skipped} - checks:  # The hint does not apply to these.
        hint += f". {len(others)} more skipped"
    lines = (f"Skipped: {names}. {hint}.", f"Skipped {counted(len(checks), 'check')}. {hint}.")
    return _paragraph(next((line for line in lines if len(line) <= WIDTH), lines[0]), 0) + "\n"


def note_text(note: Note, hints: Mapping[MissingInput, str] = HINTS) -> str:
    """Format a note. If an input is missing, name the option that supplies it."""
    return note.message if note.needs is None else f"{note.message}. {hints[note.needs]}"


def note_texts(
    notes: Iterable[Note], hints: Mapping[MissingInput, str], printed: str = ""
) -> Iterator[str]:
    """Format notes, without the hints that `printed` or an earlier note already gives."""
    said = " ".join(printed.split())
    for note in notes:
        text = note.message if note.needs and hints[note.needs] in said else note_text(note, hints)
        said += text
        yield text


def error_text(error: MemqosError) -> str:
    """Format an error. If an input is missing, name the option that supplies it."""
    return note_text(describe_error(error))


def _paragraph(text: str, indent: int, hanging: int = 2) -> str:
    return fill(text, indent, indent + hanging)


def _step_lines(step: Step, marker: str, indent: int) -> list[str]:
    description = step.description
    literals = []
    if step.edit and (literals := edit_lines(step.edit)) and step.edit.target:
        description = description or f"Set in {step.edit.target}:"
    if step.command:
        literals.append(command_line(step.command))
    lines = []
    if description:
        lines.append(_paragraph(marker + description, indent, len(marker)))
        indent += len(marker) + 2
    return lines + [" " * indent + escape(literal) for literal in literals]
