"""Type-check CEL expressions as Talos does, because celpy has no type checker.

The checker also rejects constructs that celpy would evaluate differently from Talos.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from typing import Any, Final

from memqos.base.wording import nearest
from memqos.cel import hints
from memqos.cel.errors import CompileError, UnsupportedError
from memqos.cel.patterns import check_pattern
from memqos.cel.signatures import (
    MACROS,
    ORDERINGS,
    SIGNATURES,
    TYPE_NAMES,
    UNSUPPORTED_NAMES,
    UNSUPPORTED_OVERLOADS,
)
from memqos.cel.syntax import (
    Call,
    Node,
    ParsedExpression,
    elements,
    identifier,
    identifiers,
    string_value,
    unwrap,
)
from memqos.cel.types import (
    BOOL,
    DOUBLE,
    DYN,
    INT,
    NUMBERS,
    STRING,
    UINT,
    UNKNOWN,
    Environment,
    Signature,
    Type,
    common_type,
    map_of,
)


#: celpy needs about 10 stack frames per level, of Python's default of 1,000.
MAX_DEPTH: Final = 50
#: Estimated node visits in one evaluation.
MAX_COST: Final = 1000
_MATCH_COST = 20
_MAP_VARIABLE_SIZE = 5

_NUMERIC_STRING = re.compile(r"""["'](?:[0-9]{1,18}(?:\.[0-9]+)?|NaN|-?Inf(?:inity)?)["']""")
_ACCEPTS_DYN = {*ORDERINGS, "_==_", "_!=_", "_+_", "_-_", "_*_", "_/_", "double", "_?_:_"}
_RESERVED = re.compile(
    "as|break|const|continue|else|for|function|if|import|in|let|loop|namespace|package|return"
    "|var|void|while"
)


class Checker:
    """A type checker that raises CompileError at the first problem."""

    def __init__(self, parsed: ParsedExpression, environment: Environment) -> None:
        self._parsed = parsed
        self._missing = environment.missing
        self._signatures = [*SIGNATURES, *map(Signature.parse, environment.functions)]
        self._scope = {name: type_ for name, (type_, _) in environment.constants.items()}
        self._scope.update(environment.variables)
        self._legacy_cel = environment.legacy_cel
        self._ranges: dict[str, Node] = {}  # of the enclosing loops, by loop variable
        self._depth = self._cost = 0
        self._repeats = 1
        self._has_looped = False
        self._last_map_loop = -1  # offset of the rightmost map() or filter() over a map

    def check(self, node: Node) -> Type:
        """Return the type of a node."""
        self._depth += 1
        self._charge(1, node)
        result = self._infer(node.children[0] if node.data == "primary" else node)
        if result == UNKNOWN:
            raise UnsupportedError("reading from an empty literal", node.meta.start_pos)
        self._depth -= 1
        return result

    def _charge(self, cost: int, node: Node) -> None:
        self._cost += cost * self._repeats
        if self._depth > MAX_DEPTH or self._cost > MAX_COST:
            raise UnsupportedError("an expression this complex", node.meta.start_pos)

    def _infer(self, node: Node) -> Type:
        offset = node.meta.start_pos
        if node.data == "paren_expr":
            return self.check(node.children[0])
        if node.data == "literal":
            return self._literal(node.children[0], offset)
        if name := identifier(node):
            if name not in self._scope:
                raise self._undeclared(name, offset, [*self._scope, "true", "false"])
            return self._scope[name]
        if node.data == "list_lit" and not re.match(r"\[\s*\?", self._parsed.code[offset:]):
            return Type("list", (self._element_type(elements(node)),))
        if node.data == "map_lit":
            return self._map(node)
        if node.data == "member_dot":
            return self._field(node)
        call = self._parsed.as_call(node)
        if call is None:
            raise UnsupportedError("this syntax", offset)
        if call.name == "has" and len(call.args) == 1:
            return self._has(call.args[0])
        if call.name in MACROS and len(call.args) == 3:
            return self._macro(call)
        if call.name == "dyn" and len(call.args) == 1 and node is unwrap(self._parsed.tree):
            self.check(call.args[0])
            return DYN  # never the result type that Talos requires
        if call.name in UNSUPPORTED_NAMES:
            raise UnsupportedError(f"this call of {call.name.lstrip('.')}()", call.offset)
        return self._call(call)

    def _undeclared(self, name: str, offset: int, known: Iterable[str]) -> CompileError:
        if name in TYPE_NAMES:
            return UnsupportedError("a type as a value", offset)
        if _RESERVED.fullmatch(name):
            return CompileError(f"reserved identifier: {name}", offset)
        names = {known_name.lower(): known_name for known_name in known}
        suggestion = nearest(name.lower(), names, 0.7)
        advice = filter(
            None, [self._missing.get(name), suggestion and f"did you mean {names[suggestion]}?"]
        )
        message = f"undeclared reference to '{name}' (in container '')"
        hint = "write !" if name == "not" else "; ".join(advice)
        return CompileError(message, offset, hint, undeclared=name)

    def _literal(self, token: Any, offset: int) -> Type:
        kind, text = token.type, token.value
        if kind == "FLOAT_LIT":
            if re.search(r"\.(?![0-9])", text) or math.isinf(float(text)):
                raise CompileError("invalid double literal", offset)
            return DOUBLE
        if kind in ("INT_LIT", "UINT_LIT"):
            type_, low = (INT, -(2**63)) if kind == "INT_LIT" else (UINT, 0)
            value = int(text.rstrip("uU"), 16 if "x" in text else 10)
            if not low <= value < low + 2**64 or (type_ == UINT and text[0] == "-"):
                raise CompileError(f"invalid {type_} literal", offset)
            return type_
        if kind not in ("BOOL_LIT", "STRING_LIT"):
            raise UnsupportedError(f"the literal {text}", offset)
        return BOOL if kind == "BOOL_LIT" else STRING

    def _element_type(self, nodes: list[Node]) -> Type:
        result = UNKNOWN
        for node in nodes:
            element = self.check(node)
            if result not in (UNKNOWN, element) and not {result, element} <= NUMBERS:
                raise UnsupportedError(f"mixing {result} and {element}", node.meta.start_pos)
            result = common_type(result, element) or DYN
        return result

    def _map(self, node: Node) -> Type:
        key = self._element_type(elements(node)[::2])
        if key not in (INT, STRING, UNKNOWN):
            raise UnsupportedError(f"a map with {key} keys", node.meta.start_pos)
        return map_of(key, self._element_type(elements(node)[1::2]))

    def _field(self, node: Node) -> Type:
        target = self.check(node.children[0])
        _, offset = self._parsed.operator_after(node.children[0])
        if node.children[1] in ("in", "null"):
            raise self._parsed.syntax_error(offset + 1)
        if target.kind == "map":
            return target.of[1]
        inner = target.of[0] if target.kind == "optional_type" else target
        if inner.kind == "map" or inner in (DYN, UNKNOWN):
            raise UnsupportedError(f"a field of {target}", offset)
        raise CompileError(f"type '{inner}' does not support field selection", offset)

    def _has(self, arg: Node) -> Type:
        if unwrap(arg).data != "member_dot":
            message = "invalid argument to has() macro"
            raise CompileError(message, arg.meta.start_pos, hints.HAS_VALUE)
        self.check(arg)
        return BOOL

    def _macro(self, call: Call) -> Type:
        target, variable, body = call.args
        container, name = self.check(target), identifier(variable)
        if name is None or _RESERVED.fullmatch(name):
            raise CompileError("argument must be a simple name", variable.meta.start_pos)
        if name in (*self._scope, "optional", "__result__"):
            raise UnsupportedError(f"reusing the name '{name}'", variable.meta.start_pos)
        element = container.of[0] if container.of else container
        if container == DYN or re.search("list|map", str(element)):
            raise UnsupportedError(f"a loop over {container}", call.offset)
        # An upper bound: each comma adds an element, and each "+" may append a whole map's keys.
        text = self._parsed.text_of(target)
        size = text.count(",") + _MAP_VARIABLE_SIZE * (1 + text.count("+"))
        self._scope[name] = element
        self._ranges[name] = unwrap(target)
        self._has_looped = True
        if container.kind == "map" and call.name in (".map", ".filter"):
            self._last_map_loop = max(self._last_map_loop, call.offset)
        self._repeats *= size
        result = self.check(body)
        self._repeats //= size
        del self._scope[name], self._ranges[name]
        return self._resolve(call, [container, element, result])

    def _call(self, call: Call) -> Type:
        if call.name in ("-_", "!_"):
            self._check_sign(call.offset)
        if call.name in ("_==_", "_!=_") and self._parsed.text_of(call.args[1]) == "null":
            if self.check(call.args[0]).kind != "optional_type":
                raise UnsupportedError("this comparison with null", call.offset)
            return BOOL
        if call.name.startswith("."):  # cel-go checks the receiver last
            args = [self.check(arg) for arg in call.args[1:]]
            args.insert(0, self.check(call.args[0]))
        else:
            args = [self.check(arg) for arg in call.args]
        if call.name in ORDERINGS and self._has_looped and set(args) <= NUMBERS:
            return BOOL  # from its first loop on, cel-go lets any two numbers be compared
        if call.name in ("_&&_", "_||_"):
            self._require_bools(call.args, args)
        if call.name in ("_[_]", "_[?_]", "_==_", "_!=_") and "list" in str(args[0]):
            self._require_stable_order(call)
        self._check_arguments(call, args)
        return self._resolve(call, args)

    def _require_bools(self, operands: list[Node], types: list[Type]) -> None:
        for operand, actual in zip(operands, types):
            if actual not in (BOOL, DYN):
                call = self._parsed.as_call(operand)
                offset = call.offset if call else unwrap(operand).meta.start_pos
                hint = "write NAME.hasValue()" if actual.kind == "optional_type" else ""
                raise CompileError(f"expected type 'bool' but found '{actual}'", offset, hint)

    def _require_stable_order(self, call: Call) -> None:
        """Reject expressions that depend on the order of map keys, which is random in Go."""
        if self._last_map_loop >= call.args[0].meta.start_pos:
            raise UnsupportedError("relying on the order of a map", call.offset)

    def _check_sign(self, offset: int) -> None:
        """Reject unary operators that cel-go and celpy parse differently, such as ``!!x``."""
        code = self._parsed.code[offset:]
        signs = re.match(r"(?:[-!]\s*){2}", code)
        if signs and not re.match(r"--[0-9]*\.", code):
            raise UnsupportedError(f"'{signs[0].strip()}'", offset)
        if re.match(r"-\s+(?:[0-9]{19}|0x)", code):
            raise UnsupportedError("a space after this sign", offset)

    def _check_arguments(self, call: Call, args: list[Type]) -> None:
        """Reject arguments for which evaluation could differ from Talos or exhaust memory."""
        if call.name in ("int", "uint", "double") and args == [STRING]:
            if not _NUMERIC_STRING.fullmatch(self._parsed.text_of(call.args[0])):
                raise UnsupportedError(f"{call.name}() of this string", call.offset)
        elif call.name == "duration" and args in ([INT], [DYN]) and self._legacy_cel:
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
        self._charge(_MATCH_COST, node)
        choices = [node]
        loop_range = self._ranges.get(identifier(node) or "")
        if loop_range is not None and loop_range.data == "list_lit":
            choices = elements(loop_range)
        for choice in choices:
            pattern = string_value(choice)
            if pattern is None:
                raise UnsupportedError("a computed pattern", choice.meta.start_pos)
            check_pattern(pattern, choice.meta.start_pos)

    def _resolve(self, call: Call, args: list[Type]) -> Type:
        name = call.name.lstrip(".")
        shown = [str(arg) for arg in args]
        if args and (name, args[0].kind) in UNSUPPORTED_OVERLOADS:
            raise UnsupportedError(f"'{name}' applied to ({', '.join(shown)})", call.offset)
        results = {
            signature.apply(args) for signature in self._signatures if signature.name == call.name
        }
        matching = [result for result in results if result]
        if matching and _is_supported(call.name, args):
            return matching[0] if len(matching) == 1 else DYN
        if matching:
            hint = "do not mix integers and decimals; write 8.0 instead of 8"
            raise UnsupportedError(f"mixed number types in '{name}'", call.offset, hint)
        known = {signature.name.lstrip(".") for signature in self._signatures}
        if name not in known:
            raise self._undeclared(name, call.offset, known)
        receiver = f"{shown.pop(0)}." if name != call.name else ""
        applied = f"{receiver}({', '.join(shown)})"
        message = f"found no matching overload for '{name}' applied to '{applied}'"
        raise CompileError(message, call.offset, hints.for_types(name, args))


def _is_supported(name: str, args: list[Type]) -> bool:
    """Return whether celpy and cel-go give the same result for a call.

    The two libraries differ for most calls with a dynamically typed (``dyn``) argument.
    """
    if name == "_?_:_" and args[0] == BOOL:
        args = args[1:]
    if DYN in args:
        return name in _ACCEPTS_DYN and set(args) <= NUMBERS and len(args) <= 2
    if name == ".orValue" and args[0].of == (DYN,):
        return args[1] in NUMBERS
    return name in ("_[_]", "_[?_]") or not any("dyn" in str(arg) for arg in args)
