"""Find the command that starts memqos."""

from __future__ import annotations

import os
import sys


#: The directories that are in sudo's PATH on every distribution.
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
#: Where pip installs the program in a virtual environment.
SCRIPT = os.path.join(os.path.dirname(sys.executable or ""), "memqos")


def is_unpacked_archive(directory: str | os.PathLike[str]) -> bool:
    """Return whether a directory holds the archive that has memqos and its own Python."""
    return os.path.exists(os.path.join(directory, "memqos.cdx.json"))


def find_program(*, needs_root: bool) -> str:
    """Return ``memqos`` if a shell finds this installation, and otherwise its script's path.

    Args:
        needs_root: Whether the command needs root. sudo searches only system directories.
    """
    uses_sudo = needs_root and os.geteuid() != 0
    path = _SYSTEM_PATH if uses_sudo else os.environ.get("PATH", _SYSTEM_PATH)
    script = sys.argv[0] if os.path.basename(sys.argv[0]) == "memqos" else SCRIPT
    found = next(filter(os.path.isfile, (f"{folder}/memqos" for folder in path.split(":"))), None)
    if not os.path.isfile(script) or (found and os.path.samefile(found, script)):
        return "memqos"
    return os.path.abspath(script)
