"""Generate random OOM expressions, both well-typed and damaged."""

from __future__ import annotations

import re
from random import Random
from typing import Any


#: Variable values, in the format of tests/data/vectors/cel.json.
INPUTS: tuple[dict[str, Any], ...] = (
    {"kind": "trigger", "variables": {}, "time_since_trigger_s": None},
    {
        "kind": "trigger",
        "variables": {
            "memory_full_avg10": 2.5,
            "qos_memory_current": {"Besteffort": 1.0, "Burstable": 0.5, "System": 1e300},
        },
        "time_since_trigger_s": 5,
    },
    {"kind": "rank", "candidate": {"path": "", "class": "Besteffort"}},
    {
        "kind": "rank",
        "candidate": {
            "path": "kubepods/pod",
            "class": "Burstable",
            "memory_current": 2**63 - 1,
            "memory_max": 4096,
        },
    },
)
# What the one-letter placeholders stand for in a trigger and in a ranking.
_PLACEHOLDERS = {
    "n": ("System", "class"),
    "u": ("MiB", "memory_current.orValue(0u)"),
    "x": ("memory_full_avg10", "double(memory_max.value())"),
    "b": ("(memory_full_avg10 > 1.0)", "memory_max.hasValue()"),
    "s": ("string(memory_full_avg10)", "path"),
    "t": ("time_since_trigger", "duration('1ns')"),
    "q": ("qos_memory_current", "{Besteffort: 1.0, Burstable: 0.5}"),
    "m": ("{'a': EiB, 'b': 0u}", "{'a': memory_current.orValue(1u)}"),
}
_PLACEHOLDER = re.compile(r"(?<![\w.'])[nuxbstqm]\b")
_FRAGMENTS = (*"()[]{},:?.!-+*/%<'\\ \n1u", "", "==", "&&", " in ", "//", "null", "0.5", "dyn")

_LITERALS = {
    "int": ("0", "1", "2", "-3", "42", "9223372036854775807", "-9223372036854775808", "0x1F"),
    "uint": ("0u", "1u", "3u", "18446744073709551615u", "0xFFu"),
    "double": ("0.0", "1.0", "-1.5", "2.5e3", "1e-3", ".5", "1e308", "(0.0 / 0.0)"),
    "bool": ("true", "false"),
    "string": ('""', '"a"', "'kube'", "r'\\d'", "'\\u00e9'"),
    "duration": ('duration("5s")', 'duration("-3s")', 'duration("1h30m")', 'duration("0s")'),
}
_VARIABLES = {
    "int": ("n",),
    "uint": ("u",),
    "double": ("x",),
    "bool": ("b",),
    "string": ("s",),
    "duration": ("t",),
}
SCALARS = tuple(_LITERALS)
_ORDER = ("<", "<=", ">", ">=", "==", "!=")


class ExpressionGenerator:
    """A generator of random CEL expressions.

    Args:
        rng: The source of randomness.
        wrong: The probability that an operand has the wrong type.
    """

    def __init__(self, rng: Random, *, wrong: float = 0.0) -> None:
        self.rng = rng
        self.wrong = wrong
        self.loops: list[tuple[str, str]] = []

    def make(self, kind: str, depth: int) -> str:
        """Generate an expression of type `kind`, or occasionally of a wrong type."""
        if self.wrong and self.rng.random() < self.wrong:
            kind = self.rng.choice(SCALARS)
        if depth <= 0:
            return self._leaf(kind)
        generators = getattr(self, f"_{kind}")(depth - 1)
        return str(self.rng.choice(generators)())

    def _leaf(self, kind: str) -> str:
        names = [name for name, of in self.loops if of == kind]
        if names and self.rng.random() < 0.5:
            return self.rng.choice(names)
        if self.rng.random() < 0.4:
            return self.rng.choice(_VARIABLES[kind])
        return self.rng.choice(_LITERALS[kind])

    def _shared(self, kind: str, depth: int) -> list[Any]:
        """List the generators that work for every type."""

        def of(what: str) -> str:
            return self.make(what, depth)

        return [
            lambda: self._leaf(kind),
            lambda: f"({of('bool')} ? {of(kind)} : {of(kind)})",
            lambda: f"({self.rng.choice(('true', 'false'))} ? {of(kind)} : {of(kind)})",
            lambda: f"[{of(kind)}, {of(kind)}][{self.rng.choice(('0', '1', '1', '2', 'n'))}]",
            lambda: f"{{'a': {of(kind)}, 'b': {self._leaf(kind)}}}.a",
            lambda: f"optional.of({of(kind)}).orValue({of(kind)})",
            lambda: f"[{of(kind)}][?{self.make('int', depth)}].orValue({of(kind)})",
            lambda: f"{{'a': {of(kind)}}}[?'{self.rng.choice('ab')}'].orValue({of(kind)})",
            lambda: f"optional.ofNonZeroValue({of(kind)}).or(optional.of({of(kind)})).value()",
            lambda: f"[{of(kind)}].map(w, w)[0]",
            lambda: f"[{of(kind)}, {of(kind)}].filter(w, w != {of(kind)})[0]",
        ]

    def _arithmetic(self, kind: str, depth: int, signs: str) -> list[Any]:
        def two() -> str:
            left, right = self.make(kind, depth), self.make(kind, depth)
            return f"({left} {self.rng.choice(signs)} {right})"

        return [two, two, two, *self._shared(kind, depth)]

    def _int(self, depth: int) -> list[Any]:
        def of(what: str) -> str:
            return self.make(what, depth)

        return [
            *self._arithmetic("int", depth, "+-*/%"),
            lambda: f"-({self.make('int', depth)})",
            lambda: f"int({self.make(self.rng.choice(('uint', 'int')), depth)})",
            lambda: f"size({of('string')})",
            lambda: f"{of('string')}.size()",
            lambda: f"size([{of('int')}, {of('int')}])",
            lambda: f"int({self.make('double', depth)})",
            lambda: f"{of('duration')}.getSeconds()",
            lambda: f"size({{'a': {of('double')}}})",
        ]

    def _uint(self, depth: int) -> list[Any]:
        return [
            *self._arithmetic("uint", depth, "+-*/%"),
            lambda: f"uint({self.make(self.rng.choice(('uint', 'int')), depth)})",
            lambda: f"uint({self.make('double', depth)})",
            lambda: f"m[?{self.make('string', depth)}].orValue({self.make('uint', depth)})",
            lambda: "m[?'a'].optMap(w, w / 2u).or(m[?'b']).value()",
            lambda: f"m[?'a'].optFlatMap(w, m[?{self.make('string', depth)}]).orValue(3u)",
            lambda: f"m[{self.make('string', depth)}]",
        ]

    def _double(self, depth: int) -> list[Any]:
        return [
            *self._arithmetic("double", depth, "+-*/"),
            lambda: f"-{self.make('double', depth)}",
            lambda: f"double({self.make(self.rng.choice(('uint', 'int', 'double')), depth)})",
            lambda: f"q[{self.make('int', depth)}]",
            lambda: f"{{0: {self.make('double', depth)}, 1: x}}[{self.make('int', depth)}]",
            lambda: "double('2.5')",
        ]

    def _string(self, depth: int) -> list[Any]:
        def of(what: str) -> str:
            return self.make(what, depth)

        return [
            *self._arithmetic("string", depth, "+"),
            lambda: f"string({of(self.rng.choice(('int', 'uint', 'string')))})",
            lambda: f"string({of('bool')})",
        ]

    def _duration(self, depth: int) -> list[Any]:
        return self._arithmetic("duration", depth, "+-")

    def _bool(self, depth: int) -> list[Any]:
        def of(what: str) -> str:
            return self.make(what, depth)

        def compare() -> str:
            kind = self.rng.choice(SCALARS)
            sign = self.rng.choice(_ORDER)
            return f"({of(kind)} {sign} {of(kind)})"

        return [
            compare,
            compare,
            compare,
            lambda: f"({of('bool')} && {of('bool')})",
            lambda: f"({of('bool')} || {of('bool')})",
            lambda: f"({of('bool')} && {of('bool')} && {of('bool')})",
            lambda: f"!{of('bool')}",
            lambda: f"({of('int')} in [{of('int')}, {of('int')}])",
            lambda: f"{self._leaf('string')}.contains({self._leaf('string')})",
            lambda: f"{of('string')}.startsWith({of('string')})",
            lambda: f"{of('string')}.endsWith({of('string')})",
            *self._shared("bool", depth),
            lambda: f"({self.make('int', depth)} in q)",
            lambda: f"(m[?'a'] == m[?{of('string')}])",
            lambda: f"has({{'a': {of('int')}}}.{self.rng.choice('ab')})",
            lambda: f"m[?'{self.rng.choice('ac')}'].hasValue()",
            lambda: f"{of('string')}.matches('^[a-k]*$')",
            lambda: f"([{of('int')}] + [{of('int')}] == [{of('int')}, 0])",
            lambda: f"({{1: {of('int')}}} != {{{self.make('int', depth)}: 2}})",
            lambda: self._loop(depth),
            lambda: self._loop(depth),
        ]

    def _loop(self, depth: int) -> str:
        kind = self.rng.choice(SCALARS)
        name = self.rng.choice(("w", "z"))
        elements = ", ".join(self.make(kind, depth - 1) for _ in range(self.rng.randint(1, 3)))
        macro = self.rng.choice(("all", "exists", "exists_one"))
        self.loops.append((name, kind))
        inner = self.make("bool", depth)
        self.loops.pop()
        return f"[{elements}].{macro}({name}, {inner})"


def random_case(random: Random) -> dict[str, Any]:
    """Return a random expression with its inputs. One in five has damaged syntax."""
    inputs = random.choice(INPUTS)
    is_ranking = inputs["kind"] == "rank"
    maker = ExpressionGenerator(random, wrong=random.choice((0.0, 0.0, 0.05)))
    text = maker.make("double" if is_ranking else "bool", random.randint(1, 3))
    text = _PLACEHOLDER.sub(lambda match: _PLACEHOLDERS[match[0]][is_ranking], text)
    if random.random() < 0.2:
        start = random.randint(1, len(text))
        end = start + random.randint(0, 3)
        text = text[:start] + random.choice(_FRAGMENTS) + text[end:]
    return {**inputs, "expression": text}
