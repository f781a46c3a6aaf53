"""Compile an expression, and evaluate it on plain Python values."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

import celpy
from celpy import celtypes
from celpy.evaluation import Activation, CELEvalError

from memqos.cel import hints
from memqos.cel.checker import Checker
from memqos.cel.errors import CompileError, EvaluationError
from memqos.cel.evaluator import TalosEvaluator
from memqos.cel.functions import FUNCTIONS, LEGACY_FUNCTIONS, propagate_errors
from memqos.cel.syntax import Node, ParsedExpression, identifiers
from memqos.cel.types import Environment, Signature, Type


_CONVERTERS: dict[str, Callable[[Any], Any]] = {
    "bool": celtypes.BoolType,
    "double": celtypes.DoubleType,
    "duration": lambda ns: celtypes.IntType(max(-(2**63), min(ns, 2**63 - 1))),  # as Go saturates
    "int": lru_cache(celtypes.IntType),  # slow to construct, and the same few keys recur
    "string": celtypes.StringType,
    "uint": lambda value: celtypes.UintType(min(value, 2**64 - 1)),
}


def parse_and_check(
    text: str, environment: Environment, expected: Type | None
) -> ParsedExpression:
    """Parse and type-check an expression. An expected type of None accepts any result.

    Raises:
        CompileError: Talos rejects the expression, or memqos does not support it.
    """
    parsed = ParsedExpression(text)
    actual = Checker(parsed, environment).check(parsed.tree)
    if expected is not None and actual != expected:
        message = f"expression output type is {actual}, expected {expected}"
        raise CompileError(message, parsed.tree.meta.start_pos, hints.for_result(actual, expected))
    return parsed


class Program:
    """A checked expression or subexpression, ready to run.

    Attributes:
        variables: The types of the variables it reads, by name.
    """

    def __init__(self, tree: Node, environment: Environment) -> None:
        self._arguments = (tree, environment)
        names = identifiers(tree)
        self.variables = {
            name: type_ for name, type_ in environment.variables.items() if name in names
        }
        self._functions = dict(FUNCTIONS)
        if environment.legacy_cel:
            self._functions.update(LEGACY_FUNCTIONS)
        for text, function in environment.functions.items():
            signature = Signature.parse(text)
            self._functions[signature.name] = _adapt(function, signature.result)
        self._constants = {
            name: _to_cel(type_, value)
            for name, (type_, value) in environment.constants.items()
            if name in names
        }
        self._constants["optional"] = None  # celpy reads optional.of(x) as a method call
        self._tree = self._fold_constants(tree)

    def __reduce__(self) -> tuple[type[Program], tuple[Node, Environment]]:
        """Pickle the arguments, because the adapted functions are closures."""
        return Program, self._arguments

    def _fold_constants(self, node: Any) -> Any:
        """Return a copy of a syntax tree with its constant subexpressions precomputed."""
        if not isinstance(node, celpy.Expression):
            return node
        if node.data == "primary" and identifiers(node) <= self._constants.keys():
            value = self._evaluator(node, self._constants).visit(node)
            return Node("constant", [value], node.meta)
        return Node(node.data, list(map(self._fold_constants, node.children)), node.meta)

    def _evaluator(self, tree: Node, context: Mapping[str, Any]) -> TalosEvaluator:
        return TalosEvaluator(tree, Activation(vars=context, functions=self._functions))

    def evaluate(self, values: Mapping[str, Any]) -> Any:
        """Return the result for these variable values, or raise EvaluationError."""
        context = {}
        for name, type_ in self.variables.items():
            try:
                context[name] = _to_cel(type_, values[name])
            except KeyError:  # only an error if the result depends on it
                context[name] = CELEvalError(f"no such attribute(s): {name}")
        try:
            return _to_python(self._evaluator(self._tree, context).evaluate())
        except CELEvalError as error:
            raise EvaluationError(error.args[0]) from None

    def constant(self) -> Any:
        """Return the expression's value, or None if the value depends on a variable."""
        try:
            return self.evaluate({})
        except EvaluationError:
            return None


def _adapt(function: Callable[..., Any], result: Type) -> Callable[..., Any]:
    return propagate_errors(lambda *args: _to_cel(result, function(*map(_to_python, args))))


def _to_cel(type_: Type, value: Any) -> Any:
    if type_.kind == "optional_type":
        return celtypes.ListType([] if value is None else [_to_cel(type_.of[0], value)])
    if type_.kind == "map":
        key, item = type_.of
        return celtypes.MapType({_to_cel(key, k): _to_cel(item, v) for k, v in value.items()})
    return _CONVERTERS[type_.kind](value)


def _to_python(value: Any) -> Any:
    if isinstance(value, dict):
        return {_to_python(key): _to_python(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_to_python(item) for item in value]
    if isinstance(value, int):
        return bool(value) if isinstance(value, celtypes.BoolType) else int(value)
    return float(value) if isinstance(value, float) else str(value)
