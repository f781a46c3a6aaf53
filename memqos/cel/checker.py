"""The types of an expression, and all that cel-go's checker would refuse."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from attrs import field, frozen

from memqos._util import nearest
from memqos.cel.library import FUNCTIONS, Functions, has_patterns
from memqos.cel.nodes import Call, Element, Ident, Items, Literal, Macro, Node, Select
from memqos.cel.problems import SyntaxProblemError
from memqos.cel.types import (
    BOOL,
    DYN,
    ERROR,
    INT,
    Type,
    list_of,
    map_of,
    optional_of,
    read_type,
    type_of,
)
from memqos.cel.unify import Bindings, most_general
from memqos.cel.values import KINDS, TypeName


MAX_DEPTH: Final = 100
#: cel-go forgets with the first loop that numbers of different types are not to be compared.
MIXES_AFTER_LOOPS: Final = True
MAX_TYPE_PARTS: Final = 128

_LOGICAL = frozenset({"_&&_", "_||_"})
_TYPES: Final[Mapping[str, Type]] = {
    **{
        of: read_type(of)
        for of in ("bool", "bytes", "double", "int", "null_type", "string", "uint")
    },
    "google.protobuf.Duration": read_type("duration"),
    "google.protobuf.Timestamp": read_type("timestamp"),
    "list": read_type("list(A)"),
    "map": read_type("map(A, B)"),
    "optional_type": read_type("optional_type(A)"),
    "type": read_type("type(A)"),
}


@frozen(eq=False)
class Environment:
    """The names that an expression may use, beside the standard library.

    Attributes:
        variables: name to type.
        constants: name to value.
        functions: see `memqos.cel.library.declare`; each takes the place of all that the library
            has under its name.
        missing: for names that it may not use, why.
    """

    variables: Mapping[str, Type] = field(factory=dict)
    constants: Mapping[str, Any] = field(factory=dict)
    functions: Functions = field(factory=dict)
    missing: Mapping[str, str] = field(factory=dict)


class Checker:
    """Gives every node of a tree its type, and names their meaning.

    Attributes:
        errors: message, offset and hint of what is wrong.
    """

    def __init__(self, environment: Environment) -> None:
        self.environment = environment
        self.functions = {**FUNCTIONS, **environment.functions}
        self.errors: list[tuple[str, int, str]] = []
        self._bindings = Bindings()
        # The variables of loops: their types, and the offsets of the loops.
        self._scopes: list[tuple[str, Type, int]] = []
        self._depth = 0
        self._across = False

    def check(self, node: Node) -> Node:
        """Return a node with its type, and its meaning if it is a name."""
        self._depth += 1
        if self._depth > MAX_DEPTH:
            message = f"expression nests deeper than {MAX_DEPTH} levels"
            raise SyntaxProblemError(message, node.offset)
        if isinstance(node, Literal):
            node.type = Type(KINDS[type(node.value)])
        elif isinstance(node, Ident):
            node = self._ident(node)
        elif isinstance(node, Select):
            node = self._select(node)
        elif isinstance(node, Call):
            node.type = self._call(node)
        elif isinstance(node, Items):
            node.type = self._items(node)
        elif isinstance(node, Macro):
            node.type = self._macro(node)
        if node.type.of and not _is_small(node.type):
            raise SyntaxProblemError("expression has a type that is too complex", node.offset)
        self._depth -= 1
        return node

    def final(self, of: Type) -> Type:
        """Return a type without variables."""
        return self._bindings.substitute(of, final=True)

    def _error(self, message: str, offset: int, hint: str = "") -> Type:
        self.errors.append((message, offset, hint))
        return ERROR

    def _nearest(self, name: str, known: Iterable[str]) -> str:
        """Say which name may be meant."""
        if name == "not":
            return "write !"
        names = {each.lower(): each for each in known}
        found = nearest(name.lower(), names, 0.7)
        meant = f"did you mean {names[found]}?" if found else ""
        return "; ".join(filter(None, [self.environment.missing.get(name), meant]))

    def _fits(self, given: Type, wanted: Type) -> bool:
        return self._bindings.assignable([given], [wanted])

    def _expect(self, wanted: Type, given: Type, offset: int) -> Type:
        if self._fits(given, wanted):
            return wanted
        message = f"expected type '{self.final(wanted)}' but found '{self.final(given)}'"
        return self._error(message, offset)

    # --- names ------------------------------------------------------------------------------

    def _ident(self, node: Ident) -> Node:
        for name, of, loop in reversed(self._scopes):
            if name == node.name:
                node.type, node.loop = of, loop
                return node
        name = node.name.removeprefix(".")
        if name in self.environment.variables:
            node.name, node.type = name, self.environment.variables[name]
            return node
        if name in self.environment.constants:
            return self.check(Literal(node.offset, self.environment.constants[name]))
        return self._type_name(node, name) or self._undeclared(node)

    def _undeclared(self, node: Ident) -> Node:
        message = f"undeclared reference to '{node.name}' (in container '')"
        known = *self.environment.variables, *self.environment.constants, "true", "false"
        self._error(message, node.offset, self._nearest(node.name, known))
        return node

    def _type_name(self, node: Node, name: str) -> Node | None:
        if name not in _TYPES:
            return None
        (of,) = self._bindings.instantiate([_TYPES[name]])
        return Literal(node.offset, TypeName(name), type=type_of(of))

    def _select(self, node: Select) -> Node:
        named = self._type_name(node, _dotted(node))
        if named:
            return named
        node.operand = self.check(node.operand)
        operand = self._bindings.substitute(node.operand.type)
        chained = operand.kind == "optional_type"
        target = operand.of[0] if chained else operand
        result = DYN
        if target.kind == "map":
            result = target.of[1]
        elif target.kind not in ("dyn", "error") and not self._becomes_dyn(target):
            self._error(f"type '{target}' does not support field selection", node.offset)
        if chained or node.optional:
            result = optional_of(result)
        node.type = BOOL if node.test else self._bindings.substitute(result)
        return node

    def _becomes_dyn(self, of: Type) -> bool:
        return of.kind == "parameter" and self._fits(DYN, of)

    # --- calls ------------------------------------------------------------------------------

    def _call(self, node: Call) -> Type:
        if node.method:
            qualified = f"{_dotted(node.args[0])}.{node.function}"
            if qualified in self.functions:
                node.function, node.method = qualified, False
                del node.args[0]
        # cel-go looks at what a method is called on last.
        rest = [self.check(arg) for arg in node.args[node.method :]]
        node.args = [*map(self.check, node.args[: node.method]), *rest]
        name = node.function.removeprefix(".")
        if name not in self.functions:
            message = f"undeclared reference to '{node.function}' (in container '')"
            return self._error(message, node.offset, self._nearest(name, self.functions))
        node.function = name
        if name == "matches" and not has_patterns():
            message = "matches() needs google-re2, which is not installed"
            return self._error(message, node.offset, "install memqos[re2]")
        if name in _LOGICAL:
            results = [self._expect(BOOL, arg.type, arg.offset) for arg in node.args]
            return ERROR if ERROR in results else BOOL
        return self._resolve(name, [arg.type for arg in node.args], node.offset, node.method)

    def _resolve(self, name: str, args: list[Type], offset: int, method: bool = False) -> Type:
        result: Type | None = None
        for overload in self.functions[name]:
            if overload.method != method or len(overload.args) != len(args):
                continue
            if overload.hidden and not (self._across and overload.result == BOOL):
                continue
            *wanted, given = self._bindings.instantiate([*overload.args, overload.result])
            if not self._bindings.assignable(args, wanted):
                continue
            found = self._bindings.substitute(given)
            if result is None:
                result = found
            elif found != result:
                result = DYN
        if result is not None:
            return result
        shown = [str(self.final(arg)) for arg in args]
        target = f"{shown.pop(0)}." if method else ""
        message = (
            f"found no matching overload for '{name}' applied to '{target}({', '.join(shown)})'"
        )
        from memqos.cel import hints  # only mistakes need it

        return self._error(message, offset, hints.for_types(name, list(map(self.final, args))))

    # --- lists and maps ---------------------------------------------------------------------

    def _items(self, node: Items) -> Type:
        key: Type | None = None
        value: Type | None = None
        for element in node.elements:
            if element.key:
                element.key = self.check(element.key)
                key = self._join(key, element.key.type)
            value = self._join(value, self._element(element))
        value = value or self._bindings.fresh()
        return (
            list_of(value) if node.kind == "list" else map_of(key or self._bindings.fresh(), value)
        )

    def _join(self, previous: Type | None, current: Type) -> Type:
        if previous is None:
            return current
        return most_general(previous, current) if self._fits(previous, current) else DYN

    def _element(self, element: Element) -> Type:
        """Return the type of an element; one that may be left out is given as an optional."""
        element.value = self.check(element.value)
        given = element.value.type
        if not element.optional:
            return given
        given = self._bindings.substitute(given)
        if given.kind == "optional_type":
            return given.of[0]
        if given.kind != "dyn":
            self._expect(optional_of(given), given, element.value.offset)
        return given

    # --- macros -----------------------------------------------------------------------------

    def _macro(self, node: Macro) -> Type:
        node.source = self.check(node.source)
        source = self._bindings.substitute(node.source.type)
        if node.kind in ("optMap", "optFlatMap"):
            return self._optional_macro(node, source)
        element = DYN
        if source.kind in ("list", "map"):
            element = source.of[0]
        elif source.kind not in ("dyn", "error") and not self._becomes_dyn(source):
            element = self._error(
                f"expression of type '{source}' cannot be range of a comprehension"
                " (must be list, map, or dynamic)",
                node.source.offset,
            )
        if node.condition:
            node.condition = self._within(node, element, node.condition)
        if node.kind in ("all", "exists") and node.condition:
            self._expect(BOOL, node.condition.type, node.condition.offset)
            return BOOL
        if node.kind == "exists_one" and node.condition:
            self._resolve("_?_:_", [node.condition.type, INT, INT], node.offset)
            return BOOL
        if node.transform:
            node.transform = self._within(node, element, node.transform)
            element = node.transform.type
        # As cel-go does: condition ? result + [element] : result
        result = list_of(self._bindings.fresh())
        step = self._resolve("_+_", [result, list_of(element)], node.offset)
        if node.condition:
            step = self._resolve("_?_:_", [node.condition.type, step, result], node.offset)
        self._expect(result, step, node.offset)
        return self._bindings.substitute(result)

    def _within(self, loop: Macro, of: Type, body: Node) -> Node:
        self._across = MIXES_AFTER_LOOPS
        self._scopes.append((loop.variable, of, loop.offset))
        checked = self.check(body)
        self._scopes.pop()
        return checked

    def _optional_macro(self, node: Macro, source: Type) -> Type:
        present = self._resolve("hasValue", [source], node.offset, method=True)
        value = self._resolve("value", [source], node.offset, method=True)
        if not node.transform:  # the parser gives every such macro one
            return ERROR
        node.transform = self._within(node, value, node.transform)
        result = node.transform.type
        if node.kind == "optMap":
            result = self._resolve("optional.of", [result], node.offset)
        none = self._resolve("optional.none", [], node.offset)
        return self._resolve("_?_:_", [present, result, none], node.offset)


def _is_small(of: Type) -> bool:
    rest = [of]
    for _ in range(MAX_TYPE_PARTS):
        if not rest:
            return True
        rest += rest.pop().of
    return False


def _dotted(node: Node) -> str:
    """Return the name that a chain of names spells, nothing for anything else."""
    if isinstance(node, Ident):
        return node.name.removeprefix(".")
    if not isinstance(node, Select) or node.test or node.optional:
        return ""
    front = _dotted(node.operand)
    return front and f"{front}.{node.name}"
