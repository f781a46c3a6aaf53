"""Start a command faster by loading each module only when it is first used (PEP 810).

The switch needs Python 3.15, and affects the whole process. Only the entry points turn it on, so a
program that imports the library keeps its own way of importing.
"""

from __future__ import annotations

import sys


# When these commands first need a module, memory can be short, or an upgrade can have replaced it.
_DAEMONS = frozenset({"serve-metrics", "watch-oom"})
# Other packages can depend on the order of their imports, as matplotlib does. The filter also
# overrules the `lazy` statements of the standard library, so that must be listed.
_LAZY_PACKAGES = sys.stdlib_module_names | {"attr", "attrs", "click", "memqos", "memqos_cli"}
_EAGER_MODULES = frozenset(
    {
        # These report a lack of memory or of file descriptors. If an import failed there, Python
        # would exit with code 1, which means FAIL.
        "memqos_cli.run",
        "memqos_cli.output.terminal",
        # This runs in a signal handler, which fails if it needs the import that it interrupted.
        "memqos_cli.output.progress",
    }
)


def defer_imports(arguments: list[str]) -> None:
    """Make the imports that follow lazy, unless the arguments can start a daemon."""
    if sys.version_info >= (3, 15) and _DAEMONS.isdisjoint(arguments):
        sys.set_lazy_imports_filter(_may_defer)
        sys.set_lazy_imports("all")


def _may_defer(importer: str, *_imported: object) -> bool:
    return importer.partition(".")[0] in _LAZY_PACKAGES and importer not in _EAGER_MODULES
