"""Entry point of ``kubectl memqos``."""

from __future__ import annotations

import sys

from memqos_cli.exit_codes import INTERRUPTED
from memqos_cli.lazy_imports import defer_imports


def main() -> None:
    """Run the plugin and exit."""
    defer_imports(sys.argv[1:])
    try:
        # Imported here, so that Ctrl-C during the import prints no traceback.
        from memqos_cli.plugin.main import run_plugin  # noqa: PLC0415 - handle Ctrl-C

        sys.exit(run_plugin(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
