"""Find out how the running memqos is installed."""

from __future__ import annotations

import os
import shlex
import sys
from importlib.util import find_spec

import memqos
from memqos.adapters.program import is_unpacked_archive


def is_archive() -> bool:
    """Return whether memqos runs from the archive that has its own Python."""
    return is_unpacked_archive(sys.prefix)


def absolute_program() -> tuple[str, ...]:
    """Return a command that starts this installation without a search of PATH."""
    if os.path.basename(sys.argv[0]) == "memqos":
        return (os.path.abspath(sys.argv[0]),)
    return (sys.executable, "-m", "memqos_cli")


def code_paths() -> tuple[str, ...]:
    """Return the executables and packages that `absolute_program` runs."""
    if is_archive():
        return (absolute_program()[0], sys.prefix)
    packages = (os.path.dirname(file) for file in (memqos.__file__, __file__))
    return (absolute_program()[0], sys.executable, *packages)


def plot_installation() -> str:
    """Say how to add matplotlib to this installation."""
    if is_archive():
        return "in a clone of memqos, run: pipx install '.[plot]'"
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        command = ["pipx", "inject", os.path.basename(sys.prefix)]
    elif find_spec("pip"):
        command = [sys.executable, "-m", "pip", "install"]
    else:  # uv creates environments without pip.
        command = ["uv", "pip", "install", "--python", sys.executable]
    return f"run: {shlex.join([*command, 'matplotlib'])}"
