"""Run memqos, and record each pure function through which a file is read or a tool is run.

Usage: python read_tracer.py RESULT_FILE ARGUMENT...

An audit hook cannot be removed, so this needs a process of its own.
"""

import json
import sys
import traceback
from collections.abc import Iterator
from inspect import currentframe
from pathlib import Path

from memqos_cli.run import run


_READ_EVENTS = frozenset({"open", "os.listdir", "os.scandir", "subprocess.Popen"})
# Python reads modules, and celpy reads its grammar, on first use.
_LOADERS = ("importlib._bootstrap", "_frozen_importlib", "celpy.celparser")


def _pure_callers() -> Iterator[str]:
    """Yield each function on the stack in which pure code calls other code."""
    is_callee_pure = False
    for frame, _ in traceback.walk_stack(currentframe()):
        module = frame.f_globals.get("__name__", "")
        if module.startswith(_LOADERS):
            return
        is_pure = module.startswith("memqos.") and not module.startswith("memqos.adapters")
        if is_pure and not is_callee_pure:
            yield f"{module}.{frame.f_code.co_qualname}"
        is_callee_pure = is_pure


def main() -> int:
    """Run the command, and write the names of the functions as a JSON list."""
    result_file, *arguments = sys.argv[1:]
    functions: set[str] = set()

    def record(event: str, _arguments: object) -> None:
        if event in _READ_EVENTS:
            functions.update(_pure_callers())

    sys.addaudithook(record)
    code = run(arguments)
    Path(result_file).write_text(json.dumps(sorted(functions)), encoding="utf-8")
    return code


if __name__ == "__main__":
    sys.exit(main())
