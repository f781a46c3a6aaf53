"""Exceptions for invalid input and failed I/O.

A negative result, such as "kubelet will not start", is a return value and never an exception.
"""

from __future__ import annotations

import re
from enum import Enum


__all__ = ["HostIOError", "InputError", "MemqosError"]

# "://admin:top secret@". Neither a port nor the colon in "https://example.com: failed" starts one.
_LOGIN_WITH_SPACES = r"(?s)://[^\s/:@\[]{0,256}:(?![0-9]*[\s/\"']).{1,4096}@"


def redact(value: str) -> str:
    """Hide a long multi-word value in an error message, because it could contain a secret."""
    is_safe = len(value) <= 8 or re.fullmatch(r"[\w.,+%-]{1,40}", value)  # one word, as in `1.5Gi`
    return value if is_safe else "***"


def redact_url(url: str) -> str:
    """Hide the credentials and the query string of text that is one URL, however invalid it is.

    >>> redact_url("https://the admin:a/b @c@example.com/api?token=a b")
    'https://***@example.com/api?***'
    """
    scheme = re.match(r"(?:[\w+.:-]*://)?", url)
    start = scheme[0] if scheme else ""
    login, has_login, address = url.removeprefix(start).rpartition("@")
    if "?" in login:  # The "@" can be in the password or in the query, so no part is safe.
        return f"{start}***"
    address, has_query, _ = address.partition("?")
    return f"{start}{'***@' if has_login else ''}{address}{'?***' if has_query else ''}"


def redact_urls(text: str) -> str:
    """Hide the credentials and the query string of every URL in a message.

    A message does not show where an invalid URL ends, so pass a URL to `redact_url` first.

    >>> redact_urls("https://admin:secret@example.com/api?token=secret")
    'https://***@example.com/api?***'
    >>> redact_urls("https://admin:top secret@example.com is missing")
    'https://***@example.com is missing'
    """
    if "://" not in text:
        return text
    text = re.sub(_LOGIN_WITH_SPACES, "://***@", text)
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
    """A required program is not installed, such as Helm."""


class QuantityError(InputError):
    """The text is not a valid Kubernetes quantity."""


class RequestAboveLimitError(InputError):
    """A CPU or memory request is more than its limit."""


class RequestAboveDefaultLimitError(RequestAboveLimitError):
    """A request of the named `container` is more than the limit that a LimitRange gives it."""

    def __init__(self, message: str, *, container: str) -> None:
        super().__init__(message)
        self.container = container


class UnrenderedError(InputError):
    """The input is a template, a patch or encrypted, so it cannot be checked as it is."""


class TemplateError(UnrenderedError):
    """A value has an unexpanded variable or template."""


class EncryptedError(UnrenderedError):
    """SOPS has encrypted a value that memqos needs."""

    def __init__(self, problem: str = "a value is encrypted", *, path: str | None = None) -> None:
        super().__init__(f"{problem}; pass the output of 'sops -d'", path=path)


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


class SecondConfigzError(InputError):
    """Several kubelet configurations are configz. What to do depends on the command."""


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


class HostIOError(MemqosError):
    """A file cannot be read or written. Only adapters raise this error.

    Attributes:
        path: The path of the file.
        message: The problem, without the path.
        errno: The operating system's error number, or None.
    """

    def __init__(self, path: str, message: str, errno: int | None = None) -> None:
        shown = redact_url(path) if "://" in path else path
        super().__init__(redact_urls(f"{shown or repr(path)}: {message}"))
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
