"""Lets mypy refuse ``int(text)`` in what users run: `memqos._util.parse_int` bounds it."""

from collections.abc import Callable

from mypy.plugin import FunctionContext, Plugin
from mypy.types import Instance, Type, UnionType, get_proper_type


_TEXTS = {"builtins.str", "builtins.bytes"}


def _is_text(kind: Type) -> bool:
    """Whether a value of this type may be a text."""
    proper = get_proper_type(kind)
    if isinstance(proper, UnionType):
        return any(map(_is_text, proper.items))
    return isinstance(proper, Instance) and proper.type.fullname in _TEXTS


def _refuse_text(context: FunctionContext) -> Type:
    is_ours = context.api.path.startswith(("memqos/", "cli/"))
    if is_ours and not context.api.path.endswith("/_util.py"):
        for kind in context.arg_types[0] if context.arg_types else ():
            if _is_text(kind):
                context.api.fail("int() of a text; use memqos._util.parse_int", context.context)
    return context.default_return_type


class BoundedInt(Plugin):
    """Looks at each call of int()."""

    def get_function_hook(self, fullname: str) -> Callable[[FunctionContext], Type] | None:
        """Choose what looks at a call."""
        return _refuse_text if fullname == "builtins.int" else None


def plugin(_version: str) -> type[Plugin]:
    """Tell mypy the class."""
    return BoundedInt
