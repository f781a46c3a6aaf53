"""Format the names, scores and notes that the OOM commands share."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping, Sequence

from memqos.base.quantity import format_bytes
from memqos.base.versions import assumed_talos_version
from memqos.base.wording import sentence
from memqos.cgroup.paths import MOUNT, pod_uid
from memqos.core import OOMClass
from memqos.manifests.pods.owners import workload_name
from memqos.reporting.findings import Note
from memqos_cli.output.advice import note_text
from memqos_cli.output.screen import paragraph


_SHORT_UID_LENGTH = 13
_SMALLEST_UNIT = 1 << 10
_LARGE_SCORE = 1 << 19
_MAX_SIZE = 1 << 60
#: Explains the SCORE column of a table.
SCORE_LEGEND = "SCORE is the result of cgroupRankingExpression."


def notes_text(notes: Iterable[Note]) -> str:
    """Format each note as a paragraph."""
    return "".join(paragraph(f"Note: {sentence(note_text(note))}", hanging=2) for note in notes)


def detail_text(text: str, indent: int = 2) -> str:
    """Format a paragraph that belongs to the heading above it."""
    return paragraph(text, indent, hanging=2)


def class_label(oom_class: OOMClass) -> str:
    """Return the display name of an OOM class. BestEffort is spelled as in Kubernetes."""
    return "BestEffort" if oom_class is OOMClass.BESTEFFORT else oom_class.label


def cgroup_label(path: str, pod_names: Mapping[str, str], *, full_uid: bool = False) -> str:
    """Return a display name for a cgroup.

    A pod's cgroup is shown as the pod's name, or as its UID if the name is unknown. Any other
    cgroup is shown as a shortened path.
    """
    uid = pod_uid(path)
    if uid is not None:
        return pod_names.get(uid) or f"pod {uid if full_uid else uid[:_SHORT_UID_LENGTH]}"
    if "kubepods" in path:
        name = posixpath.basename(path)
        # A tree from talosctl has namespace_name in place of the UID.
        return name.replace("_", "/") if name.count("_") == 1 else name
    return path.removeprefix(f"{MOUNT}/")


def workload_label(path: str, pod_names: Mapping[str, str]) -> str:
    """Like `cgroup_label`, but name a pod's workload, for a headline that its name overflows."""
    name = pod_names.get(pod_uid(path) or "")
    return f"a pod of {workload_name(name)}" if name else cgroup_label(path, pod_names)


def score_label(score: float | None) -> str:
    """Format one OOM ranking score; see `score_labels`."""
    return score_labels([score])[0]


def score_labels(scores: Sequence[float | None], *, exact: bool = False) -> list[str]:
    """Format a column of OOM ranking scores.

    A large score is usually a memory size multiplied by a weight. Unless `exact` is set, a column
    with such a score shows Kubernetes quantities, such as ``512Mi`` and ``108Ki``.
    """
    has_sizes = any(score and _LARGE_SCORE <= abs(score) < _MAX_SIZE for score in scores)

    def label(score: float | None) -> str:
        if score is None:
            return "-"
        if exact:
            return f"{score:.16g}"
        is_size = has_sizes and _SMALLEST_UNIT <= abs(score) < _MAX_SIZE
        return format_bytes(round(score)) if is_size else f"{score:g}"

    return list(map(label, scores))


def assumed_talos(version: str | None) -> str:
    """Return the value of `Screen.assumed` for a result that the Talos version decides."""
    assumed = assumed_talos_version(version)
    return f"Talos {assumed}" if assumed else ""
