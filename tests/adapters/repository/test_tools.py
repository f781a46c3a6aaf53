"""Tests for the limits on Helm and Kustomize, with a shell in their place."""

from pathlib import Path
from threading import Event

import pytest

from memqos.adapters.repository import tools
from memqos.errors import InputError, MissingDependencyError


def test_tool_does_not_inherit_the_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GITHUB_TOKEN", "secret")
    script = 'echo "$GITHUB_TOKEN,$(command -v git),$HTTPS_PROXY,$HOME"'

    output = tools.run_tool(["/bin/sh", "-c", script], str(tmp_path), Event())

    assert output.decode() == f",,http://127.0.0.1:0,{tmp_path}\n"


@pytest.mark.parametrize(
    ("limit", "script"),
    [
        ("MAX_SECONDS", "while :; do :; done"),
        ("MAX_OUTPUT_BYTES", "while :; do echo a; done"),
        ("MAX_OUTPUT_BYTES", "while :; do echo a >&2; done"),
    ],
)
def test_endless_tool_is_stopped(
    limit: str, script: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tools, limit, 0)

    with pytest.raises(InputError, match=r" 0 (seconds|bytes)"):
        tools.run_tool(["/bin/sh", "-c", script], str(tmp_path), Event())


def test_program_in_the_repository_is_not_found(
    work_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (work_tree / "helm").touch(mode=0o755)
    monkeypatch.setenv("PATH", ".:")

    with pytest.raises(MissingDependencyError):
        tools.find_tool("helm")


def install_helm(directory, script):
    directory.mkdir()
    (directory / "helm").write_text(script)
    (directory / "helm").chmod(0o755)
    return str(directory)


def test_shim_gives_way_to_the_next_program(tmp_path, monkeypatch):
    shims = install_helm(tmp_path / "shims", "#!/usr/bin/env bash\n")
    programs = install_helm(tmp_path / "bin", "#!/bin/sh\n")

    monkeypatch.setenv("PATH", f"{shims}:{programs}")
    assert tools.find_tool("helm") == f"{programs}/helm"
    monkeypatch.setenv("PATH", shims)
    with pytest.raises(MissingDependencyError, match="wrapper"):
        tools.find_tool("helm")


def test_wrapper_that_needs_the_path_is_named_as_the_cause(tmp_path):
    shims = install_helm(tmp_path / "shims", "#!/bin/sh\nexec asdf exec helm\n")

    with pytest.raises(MissingDependencyError, match="wrapper"):
        tools.run_tool([f"{shims}/helm"], str(tmp_path), Event())
