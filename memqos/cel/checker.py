"""Type-check CEL expressions as Talos does, because celpy has no type checker.

Talos uses cel-go. The checker raises CompileError for what cel-go rejects, and UnsupportedError
for what celpy might evaluate differently or at great cost. docs/expressions.md lists the latter.

A node's ``data`` is its rule in celpy's grammar. Calls have cel-go's names, such as ``_+_``, and
the name of a method starts with a dot. A *loop* is a macro such as ``RANGE.all(VARIABLE, BODY)``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from memqos.cel import hints
from memqos.cel.errors import CompileError, UnsupportedError
from memqos.cel.patterns import check_pattern
from memqos.cel.signatures import MACROS, ORDERINGS, RESERVED_WORD, UNSUPPORTED_NAMES, Declarations
from memqos.cel.syntax import (
    Call,
    Node,
    ParsedExpression,
    check_sign,
    elements,
    identifier,
    identifiers,
    literal_type,
    string_value,
    unwrap,
)
from memqos.cel.types import (
    BOOL,
    DYN,
    INT,
    NUMBERS,
    STRING,
    UNKNOWN,
    Environment,
    Type,
    common_type,
    map_of,
)


#: celpy needs about 10 stack frames per level, of Python's default of 1,000.
MAX_DEPTH: Final = 50
#: The number of syntax nodes that one evaluation may visit.
MAX_COST: Final = 1000
_MATCH_COST = 20
# A map variable has one key for each of Talos' OOM classes.
_MAP_VARIABLE_SIZE = 5

# The string literals that memqos converts to numbers: `"12"`, `"1.5"`, `"NaN"` or `"-Inf"`.
_NUMERIC_STRING = re.compile(r"""["'](?:[0-9]{1,18}(?:\.[0-9]+)?|NaN|-?Inf(?:inity)?)["']""")
# The start of `[?optional.of(1)]`. The syntax tree lacks the `?`, which celpy cannot parse.
_OPTIONAL_ELEMENT = re.compile(r"\[\s*\?")
# The namespace of optional.of(), and the variable in which cel-go collects the result of a loop.
_IMPLICIT_NAMES = ("optional", "__result__")


class Checker:
    """A type checker that raises CompileError at the first problem."""

    def __init__(self, parsed: ParsedExpression, environment: Environment) -> None:
        self._parsed = parsed
        self._declarations = Declarations(environment)
        self._budget = _Budget()
        self._legacy_cel = environment.legacy_cel
        self._lax_loops = environment.lax_loops
        self._scope = {name: type_ for name, (type_, _) in environment.constants.items()}
        self._scope.update(environment.variables)
        self._ranges: dict[str, Node] = {}  # of the enclosing loops, by loop variable
        self._has_seen_loop = False
        self._unordered_list_offsets: list[int] = []  # of each map() or filter() over a map

    def check(self, node: Node) -> Type:
        """Return the type of a node."""
        with self._budget.visiting(node):
            result = self._infer(node.children[0] if node.data == "primary" else node)
        if result == UNKNOWN:  # as in [][0]
            raise UnsupportedError("reading from an empty literal", node.meta.start_pos)
        return result

    def _infer(self, node: Node) -> Type:
        offset = node.meta.start_pos
        if node.data == "paren_expr":
            return self.check(node.children[0])
        if node.data == "literal":
            return literal_type(node.children[0], offset)
        if name := identifier(node):
            if name not in self._scope:
                raise self._declarations.undeclared_error(
                    name, offset, [*self._scope, "true", "false"]
                )
            return self._scope[name]
        if node.data == "list_lit":
            if _OPTIONAL_ELEMENT.match(self._parsed.code, offset):
                raise UnsupportedError("this syntax", offset)
            return Type("list", (self._element_type(elements(node)),))
        if node.data == "map_lit":
            return self._map_type(node)
        if node.data == "member_dot":
            return self._field_type(node)
        call = self._parsed.as_call(node)
        if call is None:
            raise UnsupportedError("this syntax", offset)
        return self._infer_call(call, is_whole_expression=node is unwrap(self._parsed.tree))

    def _infer_call(self, call: Call, *, is_whole_expression: bool) -> Type:
        if call.name == "has" and len(call.args) == 1:
            return self._has_macro_type(call.args[0])
        if call.name in MACROS and len(call.args) == 3:
            return self._loop_type(call)
        if call.name == "dyn" and len(call.args) == 1 and is_whole_expression:
            # dyn() is unsupported, except around the whole expression. Talos requires a bool or a
            # double there, so returning dyn lets the caller report that Talos rejects it.
            self.check(call.args[0])
            return DYN
        if call.name in UNSUPPORTED_NAMES:
            raise UnsupportedError(f"this call of {call.name.lstrip('.')}()", call.offset)
        return self._function_type(call)

    def _element_type(self, nodes: list[Node]) -> Type:
        """Return the common type of a literal's elements, which is dyn for mixed numbers."""
        result = UNKNOWN
        for node in nodes:
            element = self.check(node)
            if result not in (UNKNOWN, element) and not {result, element} <= NUMBERS:
                raise UnsupportedError(f"mixing {result} and {element}", node.meta.start_pos)
            result = common_type(result, element) or DYN
        return result

    def _map_type(self, node: Node) -> Type:
        keys, values = elements(node)[::2], elements(node)[1::2]
        key = self._element_type(keys)
        if key not in (INT, STRING, UNKNOWN):
            raise UnsupportedError(f"a map with {key} keys", node.meta.start_pos)
        return map_of(key, self._element_type(values))

    def _field_type(self, node: Node) -> Type:
        """Check ``operand.name``, which looks up a key of a map."""
        operand, name = node.children
        target = self.check(operand)
        _, offset = self._parsed.operator_after(operand)
        if name in ("in", "null"):  # Only celpy's grammar accepts these keywords as names.
            raise self._parsed.syntax_error(offset + 1)
        if target.kind == "map":
            _, value_type = target.of
            return value_type
        inner = target.of[0] if target.kind == "optional_type" else target
        if inner.kind == "map" or inner in (DYN, UNKNOWN):
            raise UnsupportedError(f"a field of {target}", offset)
        raise CompileError(f"type '{inner}' does not support field selection", offset)

    def _has_macro_type(self, arg: Node) -> Type:
        if unwrap(arg).data != "member_dot":
            message = "invalid argument to has() macro"
            raise CompileError(message, arg.meta.start_pos, hints.HAS_VALUE)
        self.check(arg)
        return BOOL

    def _loop_type(self, call: Call) -> Type:
        loop_range, variable, body = call.args
        container = self.check(loop_range)
        name = self._loop_variable_name(variable)
        # A range that is no container fails at the end, where no overload matches it.
        element = container.of[0] if container.of else container
        # Chained loops over nested values grow exponentially: [1].map(w, [w, w]).map(w, [w, w])
        if container == DYN or element.contains("list") or element.contains("map"):
            raise UnsupportedError(f"a loop over {container}", call.offset)

        self._has_seen_loop = True
        if container.kind == "map" and call.name in (".map", ".filter"):
            self._unordered_list_offsets.append(call.offset)

        self._scope[name] = element
        self._ranges[name] = unwrap(loop_range)
        with self._budget.looping_over(self._parsed.text_of(loop_range)):
            body_type = self.check(body)
        del self._scope[name], self._ranges[name]
        return self._declarations.result_type(call, [container, element, body_type])

    def _loop_variable_name(self, variable: Node) -> str:
        name = identifier(variable)
        if name is None or RESERVED_WORD.fullmatch(name):
            raise CompileError("argument must be a simple name", variable.meta.start_pos)
        if name in self._scope or name in _IMPLICIT_NAMES:
            raise UnsupportedError(f"reusing the name '{name}'", variable.meta.start_pos)
        return name

    def _function_type(self, call: Call) -> Type:
        """Check a call of an ordinary operator, function or method."""
        if call.name in ("-_", "!_"):
            check_sign(self._parsed.code, call.offset)
        # null is supported only after an optional, as in memory_max == null.
        if call.name in ("_==_", "_!=_") and self._parsed.text_of(call.args[1]) == "null":
            if self.check(call.args[0]).kind != "optional_type":
                raise UnsupportedError("this comparison with null", call.offset)
            return BOOL

        args = self._argument_types(call)
        # cel-go rejects 1 < 2.0, but older ones accept it everywhere after their first loop.
        mixes_numbers = self._lax_loops and self._has_seen_loop
        if call.name in ORDERINGS and mixes_numbers and set(args) <= NUMBERS:
            return BOOL
        if call.name in ("_&&_", "_||_"):
            self._require_bools(call.args, args)
        if call.name in ("_[_]", "_[?_]", "_==_", "_!=_") and args[0].contains("list"):
            self._require_stable_order(call)
        self._check_arguments(call, args)
        return self._declarations.result_type(call, args)

    def _argument_types(self, call: Call) -> list[Type]:
        """Check the arguments in cel-go's order, in which the receiver of a method is last."""
        if not call.name.startswith("."):
            return [self.check(arg) for arg in call.args]
        receiver, *others = call.args
        other_types = [self.check(arg) for arg in others]
        return [self.check(receiver), *other_types]

    def _require_bools(self, operands: list[Node], types: list[Type]) -> None:
        for operand, actual in zip(operands, types, strict=True):
            if actual not in (BOOL, DYN):
                call = self._parsed.as_call(operand)
                offset = call.offset if call else unwrap(operand).meta.start_pos
                hint = "write NAME.hasValue()" if actual.kind == "optional_type" else ""
                raise CompileError(f"expected type 'bool' but found '{actual}'", offset, hint)

    def _require_stable_order(self, call: Call) -> None:
        """Reject a call such as ``{1: 2}.map(k, k)[0]``, because Go orders map keys at random."""
        # The call's operands were just checked, so they have the loops from this offset on.
        call_start = call.args[0].meta.start_pos
        if any(offset >= call_start for offset in self._unordered_list_offsets):
            raise UnsupportedError("relying on the order of a map", call.offset)

    def _check_arguments(self, call: Call, args: list[Type]) -> None:
        """Reject arguments for which evaluation could differ from Talos or exhaust memory."""
        if call.name in ("int", "uint", "double") and args == [STRING]:
            if not _NUMERIC_STRING.fullmatch(self._parsed.text_of(call.args[0])):
                raise UnsupportedError(f"{call.name}() of this string", call.offset)
        elif call.name == "duration" and args in ([INT], [DYN]) and self._legacy_cel:
            # The cel-go of Talos before 1.14 may accept duration(5), so memqos must not call it
            # invalid. For later releases, it fails as a call without an overload.
            hint = hints.for_types(call.name, args)
            raise UnsupportedError("duration() of a number", call.offset, hint)
        elif call.name in ("matches", ".matches") and args == [STRING, STRING]:
            self._check_patterns(call.args[1])
        elif call.name == "_+_" and args == [STRING, STRING]:
            # Chained loops could double the length of a string at each step.
            loop_operands = [arg for arg in call.args if identifiers(arg) & self._ranges.keys()]
            if len(loop_operands) > 1:
                raise UnsupportedError("concatenating two loop variables", call.offset)

    def _check_patterns(self, node: Node) -> None:
        """Verify that every pattern passed to ``matches()`` is known at compile time."""
        self._budget.charge_match(node)
        choices = [node]
        # In ["a", "b"].exists(p, path.matches(p)), the patterns are the elements of the range.
        loop_range = self._ranges.get(identifier(node) or "")
        if loop_range is not None and loop_range.data == "list_lit":
            choices = elements(loop_range)
        for choice in choices:
            pattern = string_value(choice)
            if pattern is None:
                raise UnsupportedError("a computed pattern", choice.meta.start_pos)
            check_pattern(pattern, choice.meta.start_pos)


class _Budget:
    """The depth and cost of one expression. Exceeding a limit raises UnsupportedError.

    celpy has no limits of its own, so both are estimated before anything is evaluated.
    Any error ends the check, so the counters are not restored after one.
    """

    def __init__(self) -> None:
        self._depth = 0
        self._cost = 0
        self._repeats = 1  # how often the enclosing loops evaluate the current node

    @contextmanager
    def visiting(self, node: Node) -> Iterator[None]:
        """Count a node, and one level of nesting while its children are checked."""
        self._depth += 1
        self._charge(1, node)
        yield
        self._depth -= 1

    @contextmanager
    def looping_over(self, range_text: str) -> Iterator[None]:
        """Count a loop's body once for each element of its range, such as ``[1, 2] + [3]``."""
        # An upper bound: each comma adds an element, and each "+" may append a whole map's keys.
        size = range_text.count(",") + _MAP_VARIABLE_SIZE * (1 + range_text.count("+"))
        self._repeats *= size
        yield
        self._repeats //= size

    def charge_match(self, pattern: Node) -> None:
        """Count the regular expression in a call of ``matches()``."""
        self._charge(_MATCH_COST, pattern)

    def _charge(self, cost: int, node: Node) -> None:
        self._cost += cost * self._repeats
        if self._depth > MAX_DEPTH or self._cost > MAX_COST:
            raise UnsupportedError("an expression this complex", node.meta.start_pos)
