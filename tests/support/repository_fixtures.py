"""Fixtures for the tests that plan a repository."""

import os
from pathlib import Path

import pytest

from tests.support.tools import HELM, KUSTOMIZE, conda_program


@pytest.fixture
def work_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to an empty Git work tree inside `tmp_path`."""
    (tmp_path / "repository/.git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "repository")
    return tmp_path / "repository"


@pytest.fixture
def renderers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put helm and kustomize on PATH."""
    for name, package in (("helm", HELM), ("kustomize", KUSTOMIZE)):
        monkeypatch.setenv("PATH", str(conda_program(name, package).parent), prepend=os.pathsep)
