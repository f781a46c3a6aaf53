"""Save the peaks of a real Prometheus as a user would, by following memqos' screens."""

import re
from pathlib import Path

from tests.support.docs.snippets import run_shell


def at_address(script: str, url: str) -> str:
    """Replace the usual address of Prometheus, which is the only edit that a user must make."""
    (address,) = re.findall(r"https?://[^/\s]+", script)
    return script.replace(address, url)


def save_peaks(screen: str, url: str, directory: Path) -> Path:
    """Run the command that a screen without peaks names, and then the one that it prints."""
    (explain,) = set(re.findall(r"'(memqos explain [a-z-]+)'", " ".join(screen.split())))
    (command,) = re.findall(r"^curl .*", run_shell(explain, directory), re.MULTILINE)
    run_shell(at_address(command, url), directory)
    return directory / "peaks.json"
