"""Limit the stack and the time that evaluating an expression can take.

celpy has no limits of its own, so the type checker estimates both before anything is evaluated.
The *cost* of an expression is the number of syntax nodes that one evaluation visits.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from memqos.cel.errors import UnsupportedError
from memqos.cel.syntax import Node


#: celpy needs about 10 stack frames per level, of Python's default of 1,000.
MAX_DEPTH: Final = 50
MAX_COST: Final = 1000
_MATCH_COST = 20
# A map variable has one key for each of Talos' OOM classes.
_MAP_VARIABLE_SIZE = 5


class Budget:
    """The depth and cost of one expression. Exceeding a limit raises UnsupportedError.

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
