"""Entry point of ``memqos``."""

from __future__ import annotations

import gc
import sys

from memqos_cli.exit_codes import INTERRUPTED
from memqos_cli.lazy_imports import defer_imports


def main() -> None:
    """Run memqos and exit."""
    defer_imports(sys.argv[1:])
    try:
        # Imported here, so that Ctrl-C during the import prints no traceback.
        from memqos_cli.run import run  # noqa: PLC0415 - handle Ctrl-C

        code = run(sys.argv[1:])
    except KeyboardInterrupt:
        code = INTERRUPTED
    gc.freeze()  # skip the slow garbage collection at exit
    sys.exit(code)


if __name__ == "__main__":
    main()
