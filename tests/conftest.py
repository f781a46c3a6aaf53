"""Shared pytest configuration and fixtures."""

import os
import signal
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings


# Makes the helpers in tests/support importable from every test directory.
sys.path.append(str(Path(__file__).parents[1]))

pytest_plugins = ["tests.support.ci_plugin"]

# A shell starts jobs in the background with SIGINT ignored, and programs under test inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Keep property tests deterministic and independent of machine speed.
settings.register_profile(
    "memqos",
    derandomize=True,
    database=None,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("memqos")


@pytest.fixture(autouse=True)
def handlers() -> Iterator[Mapping[signal.Signals, Any]]:
    """Yield the current signal handlers, and restore them after the test."""
    numbers = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
    before = {number: signal.getsignal(number) for number in numbers}
    yield before
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.fixture
def as_root(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretend to be root, so that suggested commands have no sudo prefix."""
    monkeypatch.setattr(os, "geteuid", lambda: 0)


@pytest.fixture
def work_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to an empty Git work tree inside `tmp_path`."""
    (tmp_path / "repository/.git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "repository")
    return tmp_path / "repository"


@pytest.fixture
def renderers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put helm and kustomize on PATH."""
    for name, package in (("helm", "kubernetes-helm=4.2.0"), ("kustomize", "kustomize=5.8.1")):
        monkeypatch.setenv("PATH", str(conda_program(name, package).parent), prepend=os.pathsep)
