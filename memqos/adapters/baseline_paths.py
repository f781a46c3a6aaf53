"""Compare the paths in a baseline with the file system and with Git."""

from __future__ import annotations

import os
from collections.abc import Iterable

from memqos.adapters.repository.boundary import repository_root, work_tree
from memqos.adapters.repository.git import not_checked_out
from memqos.adapters.repository.kustomize_loader import KustomizationLoader
from memqos.adapters.repository.settings import SETTINGS_FILE
from memqos.reporting.findings import Pipe
from memqos.repository.files.paths import is_below, parents_of
from memqos.repository.review.checked_part import Absence


def name_pipe(source_dir: str | None, start: str) -> Pipe:
    """Describe the job that has piped its manifests, with paths that begin at `start`."""
    if not source_dir:
        return Pipe()
    if not os.path.isdir(source_dir):  # It still names the job, from any folder.
        return Pipe(os.path.normpath(source_dir))
    root = os.path.realpath(start)
    kustomization = KustomizationLoader(repository_root(source_dir, start)).load(source_dir)
    return Pipe(
        os.path.relpath(os.path.realpath(source_dir), root),
        frozenset(os.path.relpath(path, root) for path in kustomization.inputs.paths),
    )


def missing_files(files: Iterable[str], start: str) -> dict[str, Absence]:
    """Return those of the files of a baseline that do not exist, each with the reason."""
    root = os.path.realpath(start)
    tree = work_tree(root)
    above = []
    if not os.path.lexists(os.path.join(root, SETTINGS_FILE)):
        # A job that runs in a directory above then starts its paths there.
        above = [path for path in parents_of(root) if not (tree and is_below(tree, {path}))]
    missing = {}
    by_tree: dict[str | None, dict[str, str]] = {}
    for file in files:
        path = os.path.normpath(os.path.join(root, file))
        if not file.isprintable() or os.path.lexists(path):
            continue
        if not is_below(path, {tree or root}):
            missing[file] = Absence.OUTSIDE
        elif any(os.path.lexists(os.path.join(directory, file)) for directory in above):
            missing[file] = Absence.ELSEWHERE
        else:  # A submodule has its own rules.
            by_tree.setdefault(work_tree(path), {})[file] = os.path.realpath(path)

    for nearest, paths in by_tree.items():
        elsewhere = not_checked_out(paths.values(), nearest) if nearest else set()
        for file, path in paths.items():
            if elsewhere is None:
                missing[file] = Absence.UNKNOWN
            else:
                missing[file] = Absence.ELSEWHERE if path in elsewhere else Absence.GONE
    return missing
