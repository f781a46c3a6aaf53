"""Find out how the running memqos is installed."""

from __future__ import annotations

import os
import shlex
import sys
from importlib.util import find_spec

import memqos


def standalone_program() -> tuple[str, ...]:
    """Return the command that starts the binary or the zipapp. It is empty for a wheel."""
    if getattr(sys, "frozen", False):
        return (sys.executable,)
    if archive := getattr(__spec__.loader, "archive", None):
        return (sys.executable, os.path.realpath(archive))
    return ()


def absolute_program() -> tuple[str, ...]:
    """Return a command that starts this installation without a search of PATH."""
    if program := standalone_program():
        return program
    if os.path.basename(sys.argv[0]) == "memqos":
        return (os.path.abspath(sys.argv[0]),)
    return (sys.executable, "-m", "memqos_cli")


def code_paths() -> tuple[str, ...]:
    """Return the executables and packages that `absolute_program` runs."""
    if program := standalone_program():
        return program
    packages = (os.path.dirname(file) for file in (memqos.__file__, __file__))
    return (absolute_program()[0], sys.executable, *packages)


def installation_command() -> str:
    """Return a shell command that installs memqos for root."""
    from memqos.adapters.node.checkpoint.boot_unit import DEFAULT_EXECUTABLE  # noqa: PLC0415  # startup time

    program = standalone_program()
    source = program[-1] if program and program[-1] != DEFAULT_EXECUTABLE else "memqos.pyz"
    return shlex.join(("sudo", "install", source, DEFAULT_EXECUTABLE))


def plot_installation() -> str:
    """Say how to add matplotlib to this installation."""
    if standalone_program():
        return "in a clone of memqos, run: pipx install '.[plot]'"
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        command = ["pipx", "inject", os.path.basename(sys.prefix)]
    elif find_spec("pip"):
        command = [sys.executable, "-m", "pip", "install"]
    else:  # uv creates environments without pip.
        command = ["uv", "pip", "install", "--python", sys.executable]
    return f"run: {shlex.join([*command, 'matplotlib'])}"
