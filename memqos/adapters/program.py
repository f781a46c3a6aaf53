"""Find the command that starts memqos, for use in advice."""

from __future__ import annotations

import os
import sys


#: The directories that are in sudo's PATH on every distribution.
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
#: Where pip installs the program in a virtual environment.
SCRIPT = os.path.join(os.path.dirname(sys.executable or ""), "memqos")


def find_program(*, needs_root: bool) -> str:
    """Return ``memqos`` if a shell finds it, and otherwise the path of this installation's script.

    Args:
        needs_root: Whether the command needs root. sudo searches only system directories.
    """
    uses_sudo = needs_root and os.geteuid() != 0
    path = _SYSTEM_PATH if uses_sudo else os.environ.get("PATH", _SYSTEM_PATH)
    if any(os.path.isfile(f"{directory}/memqos") for directory in path.split(":")):
        return "memqos"
    script = sys.argv[0] if os.path.basename(sys.argv[0]) == "memqos" else SCRIPT
    return os.path.abspath(script) if os.path.isfile(script) else "memqos"
