"""Exceptions for invalid input and failed I/O.

A negative result, such as "kubelet will not start", is a return value and never an exception.
"""

from __future__ import annotations

import re
from enum import Enum
from numbers import Integral, Real
from operator import index
from typing import Any, SupportsIndex


__all__ = ["HostIOError", "InputError", "MemqosError"]


def redact(value: str) -> str:
    """Hide a long multi-word value in an error message, because it could contain a secret."""
    is_safe = len(value) <= 8 or re.fullmatch(r"[\w.,+%-]{1,40}", value)
    return value if is_safe else "***"


def redact_urls(text: str) -> str:
    """Hide the credentials and the query string of every URL in a message.

    >>> redact_urls("https://admin:secret@example.com/api?token=secret")
    'https://***@example.com/api?***'
    """
    if "://" not in text:
        return text
    text = re.sub(r"://\S{1,4096}@", "://***@", text)
    return re.sub(r"(://[^\s?]{1,2048}\?)\S*[^\s:'\"]", r"\1***", text)


class MemqosError(Exception):
    """The base class of all memqos exceptions."""

    def __reduce__(self) -> tuple[object, ...]:
        """Support pickle and copy. The default passes `args` to ``__init__``, which may differ."""
        return Exception.__new__, (type(self), *self.args), self.__dict__


class InputError(MemqosError):
    """The input is invalid or in an unsupported format.

    Attributes:
        message: The problem, and how to fix it.
        source: The name of the file, ``-`` for standard input, or None.
        document: The 1-based position of the document in the file, or None.
        line: The 1-based line, or None.
        path: A JSON path such as ``$.reservedMemory[0].numaNode``, or None.
    """

    def __init__(
        self,
        message: str,
        *,
        source: str | None = None,
        document: int | None = None,
        line: int | None = None,
        path: str | None = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.source = source
        self.document = document
        self.line = line
        self.path = path

    def __str__(self) -> str:
        """Return the location and the message on one line."""
        location = [
            self.source,
            None if self.document is None else f"document {self.document}",
            None if self.line is None else f"line {self.line}",
            self.path,
        ]
        return redact_urls(": ".join([part for part in location if part] + [self.message]))

    def locate(
        self, *, source: str | None = None, document: int | None = None, line: int | None = None
    ) -> InputError:
        """Fill in any missing location attributes, and return this error."""
        self.source = self.source or source
        self.document = self.document or document
        self.line = self.line or line
        return self


class MissingDependencyError(MemqosError):
    """A required package is not installed, such as cel-python in the zipapp."""


class QuantityError(InputError):
    """The text is not a valid Kubernetes quantity."""


class RequestAboveLimitError(InputError):
    """A CPU or memory request is more than its limit."""


class UnrenderedError(InputError):
    """The input is a template or a patch, so it cannot be checked before it is rendered."""


class TemplateError(UnrenderedError):
    """A value has an unexpanded variable or template."""


class YAMLKeyError(InputError):
    """A key is not a scalar, which is how YAML reads an unquoted ``{{ template }}``."""


class DuplicateKeyError(InputError):
    """A mapping has the same key twice.

    Attributes:
        name: The key, or an empty string if it is not safe to print.
    """

    def __init__(self, name: str, line: int) -> None:
        key = f"key {name!r}" if name else "key"
        super().__init__(f"duplicate {key}; a key cannot appear twice", line=line)
        self.name = name


class JSONSyntaxError(InputError):
    """The text is not valid JSON according to Go's ``encoding/json``."""


class YAMLSyntaxError(InputError):
    """The text is not valid YAML."""


class FileKind(Enum):
    """A kind of input that memqos recognizes where it does not belong."""

    KUBELET_CONFIG = "a kubelet configuration"
    OOM_CONFIG = "an OOMConfig"
    POD_LIST = "a pod list"
    MANIFESTS = "a set of manifests"
    KERNEL_LOG = "a kernel log"
    STARTUP_LOG = "the log of a kubelet that failed to start"
    SNAPSHOT = "a snapshot"
    CHECKPOINT = "a Memory Manager checkpoint"


class UnreadSettingError(InputError):
    """The input names a kubelet setting in a place that memqos does not read."""


class UnexpectedManifestsError(InputError):
    """Manifests were passed where the state of a node or of running pods is expected."""


class WrongFileError(InputError):
    """A file was passed where a different kind of input is expected.

    Attributes:
        kind: What the file is.
    """

    def __init__(self, kind: FileKind, *, source: str | None = None) -> None:
        super().__init__(f"this is {kind.value}", source=source)
        self.kind = kind


def plain_scalar(value: Any) -> Any:
    """Convert a number or boolean such as NumPy's to Python's own. Return other values as is."""
    if value is None or isinstance(value, (str, int)):
        return value
    if isinstance(value, Integral):
        return index(value)  # Unlike int(), this rejects NumPy's timedelta64.
    if isinstance(value, Real):
        return float(value)
    is_boolean = getattr(value, "dtype", None) == "bool" and value.shape == ()
    return bool(value) if is_boolean else value


def plain_int(value: SupportsIndex) -> int:
    """Apply `plain_scalar` to an integer field. The class must still reject other types."""
    number: int = plain_scalar(value)
    return number


def plain_optional_int(value: SupportsIndex | None) -> int | None:
    """Like `plain_int`, but also accept None."""
    return None if value is None else plain_int(value)


def require_type(value: object, expected: type[object], name: str) -> None:
    """Raise TypeError unless the argument called `name` has the expected type."""
    if not isinstance(value, expected) or (expected is int and isinstance(value, bool)):
        message = f"{name} is of type {type(value).__name__}; expected {expected.__name__}"
        # A pandas column with gaps holds floats, or pandas.NA if its type is nullable.
        if expected is int and (isinstance(value, float) or type(value).__name__ == "NAType"):
            message += ". Pass int(value), or None for a gap if the value is optional"
        raise TypeError(message)


def require_optional(value: object, expected: type[object], name: str) -> None:
    """Raise TypeError unless the argument called `name` is None or has the expected type."""
    if value is not None:
        require_type(value, expected, name)


def require_booleans(**flags: object) -> None:
    """Raise TypeError unless each argument is a boolean of Python or NumPy."""
    for name, value in flags.items():
        require_type(plain_scalar(value), bool, name)


def require_items(values: object, expected: type[object], name: str) -> None:
    """Raise TypeError unless an argument is a tuple or list of items of the expected type."""
    if not isinstance(values, (tuple, list)):
        raise TypeError(f"{name} is of type {type(values).__name__}; expected tuple")
    for value in values:
        require_type(value, expected, f"an item of {name}")


def require_page_size(page_size: int) -> None:
    """Check that a page size is valid.

    Raises:
        TypeError: The size is not an integer.
        InputError: The size is not a power of two.
    """
    require_unsigned(page_size, "page_size")
    if not page_size or page_size & (page_size - 1):
        raise InputError(f"page_size must be a power of two, not {page_size}")


def require_unsigned(value: int, name: str) -> None:
    """Check that an argument is an unsigned 64-bit integer.

    Raises:
        TypeError: The argument is not an integer.
        InputError: The argument is out of range.
    """
    require_type(value, int, name)
    if not 0 <= value < 2**64:
        raise InputError(f"{name} must be between 0 and 2^64-1")


class HostIOError(MemqosError):
    """A file cannot be read or written. Only adapters raise this error.

    Attributes:
        path: The path of the file.
        message: The problem, without the path.
        errno: The operating system's error number, or None.
    """

    def __init__(self, path: str, message: str, errno: int | None = None) -> None:
        super().__init__(redact_urls(f"{path or repr(path)}: {message}"))
        self.path = path
        self.message = message
        self.errno = errno


class NodeRequestError(HostIOError):
    """A request to a kubelet through the API server failed.

    Attributes:
        cause: The failure without the node's name and address.
    """

    def __init__(self, path: str, message: str, cause: str) -> None:
        super().__init__(path, message)
        self.cause = cause
