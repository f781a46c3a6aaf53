"""Adapt celpy's evaluator to match the behavior of cel-go."""

from __future__ import annotations

from functools import reduce
from itertools import batched
from typing import Any

from celpy.celtypes import BoolType, ListType, MapType
from celpy.evaluation import CELEvalError, Evaluator

from memqos.cel.functions import FUNCTIONS
from memqos.cel.signatures import MACROS
from memqos.cel.syntax import Node, unwrap


_FUNCTION_BY_RELATION = {
    "relation_lt": "_<_",
    "relation_le": "_<=_",
    "relation_gt": "_>_",
    "relation_ge": "_>=_",
    "relation_eq": "_==_",
    "relation_ne": "_!=_",
    "relation_in": "_in_",
}


class TalosEvaluator(Evaluator):
    """celpy's evaluator with cel-go's error handling. Methods are named after grammar rules.

    `ident_value`, `conditionalor` and `relation` only save time. celpy builds generic types for
    each variable and operator that it evaluates, which would take most of the time of a trigger.
    """

    def sub_evaluator(self, ast: Node) -> TalosEvaluator:
        """Return the evaluator for the expression inside a CEL macro such as ``exists()``."""
        return TalosEvaluator(ast, self.activation)

    def ident_value(self, name: str, root_scope: bool = False) -> Any:  # noqa: ARG002 - celpy's signature
        """Return the value of a variable. The checker has ruled out any other name."""
        return self.activation.identifiers[name].value

    def constant(self, tree: Node) -> Any:
        """Return a value that was computed at compile time."""
        value: Any = tree.children[0]
        # Raising one exception object repeatedly would grow its traceback forever.
        return CELEvalError(value.args[0]) if isinstance(value, CELEvalError) else value

    def conditionaland(self, tree: Node) -> Any:
        """Evaluate ``a && b``, skipping ``b`` if ``a`` is false."""
        left = self.visit(tree.children[0])
        return FUNCTIONS["_&&_"](left, self.visit(tree.children[1])) if left else left

    def conditionalor(self, tree: Node) -> Any:
        """Evaluate ``a || b``."""
        return FUNCTIONS["_||_"](*self.visit_children(tree))

    def relation(self, tree: Node) -> Any:
        """Evaluate ``a < b`` or another comparison. The checker has ruled out a TypeError."""
        operator, right = tree.children
        (left,) = operator.children
        compare = self.activation.resolve_function(_FUNCTION_BY_RELATION[operator.data])
        return compare(self.visit(left), self.visit(right))

    def mapinits(self, tree: Node) -> Any:
        """Evaluate the entries of a map literal, and return the map.

        If an entry fails to evaluate, return its error. If a key repeats, its last value is used.
        """
        items: Any = self.exprlist(tree)
        if isinstance(items, CELEvalError):
            return items
        return MapType(dict(batched(items, 2, strict=True)))

    def optional_index(self, tree: Node) -> Any:
        """Evaluate ``container[?key]``."""
        return FUNCTIONS["_[?_]"](*self.visit_children(tree))

    def member_dot(self, tree: Node) -> Any:
        """Evaluate ``map.key`` like ``map["key"]``."""
        target, field = tree.children
        return FUNCTIONS["_[_]"](self.visit(target), str(field))

    def macro_has_eval(self, exprlist: Node) -> Any:
        """Evaluate ``has(map.key)``, propagating any error from ``map``."""
        target, field = unwrap(exprlist.children[0]).children
        value: Any = self.visit(target)
        return value if isinstance(value, CELEvalError) else BoolType(str(field) in value)

    def method_eval(self, target: Any, name: Any, args: Any = None) -> Any:
        """Call a method on `target`.

        ``or`` and ``orValue`` ignore their argument if `target` is an optional that holds a value.
        """
        is_unused = name in ("or", "orValue") and target
        return super().method_eval(target, name, [None] if is_unused else args)

    def member_dot_arg(self, tree: Node) -> Any:
        """Evaluate a method call or macro.

        Errors are returned as values, so that ``||`` and ``&&`` can ignore them.
        """
        target, name, *_ = tree.children
        try:
            if f".{name}" not in MACROS:  # celpy builds several generic types for each call.
                return self.method_eval(*self.visit_children(tree))
            if name not in ("all", "exists", "optMap", "optFlatMap"):
                return super().member_dot_arg(tree)
            items: Any = self.sub_evaluator(target).evaluate()
            if name == "optMap":
                return ListType(map(self.build_macro_eval(tree), items))
            if name == "optFlatMap":
                return next(map(self.build_macro_eval(tree), items), items)
        except CELEvalError as error:
            return error
        # celpy's all() and exists() bypass the operators given in ``functions=``.
        combine = FUNCTIONS["_&&_" if name == "all" else "_||_"]
        return reduce(combine, map(self.build_ss_macro_eval(tree), items), BoolType(name == "all"))
