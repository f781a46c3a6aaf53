"""Ask Git what has changed since the last release."""

import subprocess
from pathlib import Path


def last_release(root: Path) -> str | None:
    """Return the newest release before HEAD, or None if Git cannot show it.

    HEAD does not count, because a release commit must be checked for all that it releases.
    """
    return _git_if_possible(root, "log", "-1", "--format=%H", "--grep=^release: [0-9]", "HEAD~")


def changed_paths(root: Path, commit: str) -> frozenset[Path]:
    """Return the files that differ from a commit, and the directories that contain them.

    Uncommitted and untracked files count. The paths start with `root`.
    """
    names = _git(root, "diff", "-z", "--name-only", "--no-renames", "--relative", commit, "--")
    names += _git(root, "ls-files", "-z", "--others", "--exclude-standard")
    files = [Path(name) for name in names.split("\0") if name]
    return frozenset(root / path for file in files for path in (file, *file.parents))


def clean_commit(root: Path) -> str | None:
    """Return HEAD, or None if the files differ from it or Git cannot show it."""
    commit = _git_if_possible(root, "rev-parse", "HEAD")
    return commit if commit and not changed_paths(root, commit) else None


def _git(root: Path, *arguments: str) -> str:
    command = ["git", "-C", str(root), *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def _git_if_possible(root: Path, *arguments: str) -> str | None:
    try:
        return _git(root, *arguments).strip() or None
    except FileNotFoundError, subprocess.CalledProcessError:
        return None
