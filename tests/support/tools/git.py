"""Make the history of a Git repository."""

import subprocess
from pathlib import Path


def commit(directory: Path, subject: str) -> str:
    """Commit all files of a directory, which need not be a repository yet. Return the commit."""

    def git(*arguments: str) -> str:
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        return subprocess.check_output(["git", *identity, *arguments], cwd=directory, text=True)

    git("init", "--quiet")
    git("add", "--all")
    git("commit", "--quiet", "--allow-empty", "--no-gpg-sign", "--message", subject)
    return git("rev-parse", "HEAD").strip()
