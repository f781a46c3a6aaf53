"""Watch what a plan takes from the cache, and what it leaves there."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.repository import helm, kustomize, tools
from tests.support.commands.program import CommandResult
from tests.support.repository.repositories import plan


class Cache:
    """The default cache of a developer whose home is temporary.

    Attributes:
        directory: Its directory.
        runs: The name of each tool that has really run for the last `plan`.
    """

    def __init__(self, home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory = home / "xdg/memqos"
        self.runs: list[str] = []
        monkeypatch.delenv("CI")
        monkeypatch.setenv("HOME", str(home))
        monkeypatch.setenv("XDG_CACHE_HOME", str(home / "xdg"))
        for module in (helm, kustomize):
            monkeypatch.setattr(module, "run_tool", self._run_tool)
        subprocess.run(["git", "init", "-q"], check=True)

    def plan(self, *options: str) -> CommandResult:
        """Plan the working directory."""
        self.runs.clear()
        return plan(*options)

    @property
    def entries(self) -> list[Path]:
        """The files in the directory."""
        return sorted(path for path in self.directory.rglob("*") if path.is_file())

    def mentions(self, text: str) -> bool:
        """Return whether an entry has some text."""
        return any(text.encode() in entry.read_bytes() for entry in self.entries)

    def _run_tool(self, argv: Sequence[str], *arguments: Any, **options: Any) -> bytes:
        self.runs.append(Path(argv[0]).name)
        return tools.run_tool(argv, *arguments, **options)
