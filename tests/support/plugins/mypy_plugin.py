"""A mypy plugin that rejects ``int(text)`` in favor of the length-limited `parse_int`."""

from collections.abc import Callable

from mypy.plugin import FunctionContext, Plugin
from mypy.types import Instance, Type, UnionType, get_proper_type


_TEXT_TYPES = {"builtins.str", "builtins.bytes"}


def _is_text(kind: Type) -> bool:
    """Return whether a value of this type can be str or bytes."""
    proper = get_proper_type(kind)
    if isinstance(proper, UnionType):
        return any(map(_is_text, proper.items))
    return isinstance(proper, Instance) and proper.type.fullname in _TEXT_TYPES


def _reject_text(context: FunctionContext) -> Type:
    is_ours = context.api.path.startswith(("memqos/", "cli/"))
    if is_ours and not context.api.path.endswith("/_util.py"):
        for kind in context.arg_types[0] if context.arg_types else ():
            if _is_text(kind):
                context.api.fail(
                    "int() of a string; use memqos.base._util.parse_int", context.context
                )
    return context.default_return_type


class BoundedInt(Plugin):
    """A mypy plugin that checks the argument type of every int() call."""

    def get_function_hook(self, fullname: str) -> Callable[[FunctionContext], Type] | None:
        """Return the hook for calls to int()."""
        return _reject_text if fullname == "builtins.int" else None


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin class. This is mypy's entry point."""
    return BoundedInt
