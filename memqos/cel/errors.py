"""Errors from compiling and evaluating an expression."""

from __future__ import annotations

from memqos.errors import MemqosError


# Characters shown on either side of an error in a long line.
_CONTEXT_WIDTH = 38


class EvaluationError(MemqosError):
    """The expression fails for these inputs, for example by dividing by zero."""


class CompileError(MemqosError):
    """An expression failed to compile.

    Talos rejects the expression too, unless the error is an `UnsupportedError`.

    Attributes:
        offset: 0-based position of the error in the expression.
        hint: A suggested correction, or an empty string.
        undeclared: The name that is not declared, if that is the error.
    """

    def __init__(self, message: str, offset: int, hint: str = "", undeclared: str = "") -> None:
        super().__init__(message)
        self.offset = offset
        self.hint = hint
        self.undeclared = undeclared

    def position(self, text: str) -> tuple[int, int]:
        """Return the 1-based line and column of the error in the expression."""
        before = text[: self.offset]
        return before.count("\n") + 1, self.offset - before.rfind("\n")

    def excerpt(self, text: str) -> str:
        """Return the offending line with a caret below it, in cel-go's format."""
        line_number, column = self.position(text)
        line = text.split("\n")[line_number - 1]
        width = 2 * _CONTEXT_WIDTH
        start = max(0, min(column - _CONTEXT_WIDTH, len(line) - width))
        shown = "".join(char if char.isprintable() else " " for char in line[start:][:width])
        index = column - 1 - start
        # Full-width marks keep the caret aligned below wide characters.
        dots = "".join("." if char.isascii() else "\uff0e" for char in shown[:index])
        caret = "^" if shown[index : index + 1].isascii() else "\uff3e"
        return f" | {shown}\n | {dots}{caret}"


class UnsupportedError(CompileError):
    """The expression uses a construct that memqos may not evaluate the same way as Talos."""

    def __init__(self, construct: str, offset: int, hint: str = "") -> None:
        super().__init__(
            f"memqos does not support {construct} (Talos may accept it)", offset, hint
        )
