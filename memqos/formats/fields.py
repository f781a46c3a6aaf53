"""Check the types of decoded YAML or JSON values.

Each getter takes a value and its JSON path. It returns the value, or raises an InputError with
that path. Types are never converted: a number is not accepted as a string.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from memqos.base._util import parse_int
from memqos.base.quantity import Quantity, parse_exact_quantity
from memqos.errors import EncryptedError, InputError, QuantityError, TemplateError


#: The deepest nesting that a document may have.
MAX_DEPTH = 200
#: The start of a variable or an action in shell, Go template, Jinja, Terraform or ERB syntax,
#: such as `${`, `$NAME`, `{{` or `<%`.
_TEMPLATE = re.compile(r"\$[{(\w]|\{[{%]|%\{|<%|`")
HELM_HINT = "render it first, for example with 'helm template' or envsubst"
SIZE_HINT = (
    "for a large list, pass the uncompressed output of 'kubectl get -o json' as a file or on "
    "standard input, or select fewer objects with kubectl's --field-selector"
)
# One step of a JSON path: `.spec`, `[0]` or `['memory.available']`.
_PATH_STEP = r"\.([^.\[\]]+)|\[([0-9]+)\]|\['((?:[^'\\]|\\.)*)'\]"


def is_template(text: str) -> bool:
    """Return whether text contains an unexpanded variable or template action."""
    return _TEMPLATE.search(text) is not None


def require_literal(value: object, path: str | None = None, *, hint: str = "") -> None:
    """Raise InputError if any string in plain data is encrypted, or has a variable or action."""
    require_decrypted(value, path)
    require_expanded(value, path, hint=hint)


def require_expanded(value: object, path: str | None = None, *, hint: str = "") -> None:
    """Raise TemplateError if any string in plain data contains a variable or template action."""
    if any(map(is_template, strings_in(value))):
        problem = "the value contains an unexpanded variable or template"
        raise TemplateError(f"{problem}; {hint}" if hint else problem, path=path)


def is_ciphertext(value: object) -> bool:
    """Return whether SOPS has encrypted a value, as in ``ENC[AES256_GCM,data:...]``."""
    return isinstance(value, str) and value.startswith("ENC[")


def has_ciphertext(value: object) -> bool:
    """Return whether SOPS has encrypted any string in plain data."""
    return any(map(is_ciphertext, strings_in(value)))


def require_decrypted(value: object, path: str | None = None) -> None:
    """Raise EncryptedError if SOPS has encrypted any string in plain data."""
    if has_ciphertext(value):
        raise EncryptedError(path=path)


def without_sops_metadata(document: Any) -> Any:
    """Remove the key that SOPS adds to every document, even if it encrypts nothing in that one."""
    if isinstance(lookup(document, "sops"), Mapping):
        return {name: value for name, value in document.items() if name != "sops"}
    return document


def map_strings(value: Any, change: Callable[[str], str]) -> Any:
    """Return a copy of plain data in which each key and string is changed."""
    if isinstance(value, dict):
        return {map_strings(key, change): map_strings(item, change) for key, item in value.items()}
    if isinstance(value, list):
        return [map_strings(item, change) for item in value]
    return change(value) if isinstance(value, str) else value


def strings_in(value: object) -> Iterator[str]:
    """Yield every string in plain data, including the keys."""
    pending = [value]  # JSON can be nested deeper than Python's recursion limit.
    while pending:
        item = pending.pop()
        if isinstance(item, dict):
            pending += [*item, *item.values()]
        elif isinstance(item, list):
            pending += item
        elif isinstance(item, str):
            yield item


def is_field_name(key: object) -> bool:
    """Return whether a key looks like a field name, and is therefore safe to print."""
    return isinstance(key, str) and re.fullmatch(r"[\w.+/$-]{1,64}", key) is not None


def member(path: str, key: str) -> str:
    """Append a key to a JSON path, quoting it unless it is a plain name."""
    return f"{path}.{key}" if key.replace("_", "a").isalnum() else f"{path}[{key!r}]"


@lru_cache(maxsize=256)
def split_path(path: str) -> tuple[str | int, ...]:
    """Return the keys and indexes in a JSON path."""
    steps = re.findall(_PATH_STEP, path)
    return tuple(parse_int(index) if index else name or quoted for name, index, quoted in steps)


def lookup(value: object, *keys: str) -> object:
    """Return a value in nested mappings, or None if the path does not exist."""
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def mapping(value: object, path: str) -> Mapping[str, object]:
    """Require an object with string keys. Null becomes an empty object."""
    if value is None:
        return {}
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise InputError(f"the key {key!r} is {_describe(key)}; quote it", path=path)
        return value
    raise _mismatch(value, "an object", path)


def items(value: object, path: str) -> Sequence[object]:
    """Require an array. Null becomes an empty array."""
    if value is None:
        return ()
    if isinstance(value, list):
        return value
    raise _mismatch(value, "an array", path)


def string(value: object, path: str) -> str:
    """Require a string."""
    if isinstance(value, str):
        return value
    hint = "" if isinstance(value, (list, dict)) or value is None else "; quote it"
    raise _mismatch(value, "a string", path, hint)


def strings(value: object, path: str) -> tuple[str, ...]:
    """Require an array of strings."""
    return tuple(string(item, f"{path}[{index}]") for index, item in enumerate(items(value, path)))


def number(value: object, path: str) -> float:
    """Require a finite number, and return it as a float."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        try:
            number = float(value)
        except OverflowError:
            number = math.inf
        if math.isfinite(number):
            return number
        raise InputError("expected a finite number", path=path)
    raise _mismatch(value, "a number", path)


def boolean(value: object, path: str) -> bool:
    """Require a boolean."""
    if isinstance(value, bool):
        return value
    raise _mismatch(value, "true or false", path)


def integer(value: object, path: str, *, low: int, high: int) -> int:
    """Require an integer from `low` to `high`, inclusive."""
    if isinstance(value, int) and not isinstance(value, bool):
        if low <= value <= high:
            return value
        raise InputError(f"{value} is not between {low} and {high}", path=path)
    raise _mismatch(value, "an integer", path)


def string_map(value: object, path: str) -> Mapping[str, str]:
    """Require an object whose values are all strings."""
    return {key: string(item, member(path, key)) for key, item in mapping(value, path).items()}


class NoDigitsError(QuantityError):
    """A quantity is only a unit, such as ``Mi``. The API server reads that as 0."""


def quantity(value: object, path: str) -> Quantity:
    """Parse a string or a number as a Kubernetes quantity.

    Go reads a quantity without digits as zero. It is rejected here, because it is usually the
    result of an empty template value.
    """
    if isinstance(value, bool) or not isinstance(value, (str, int, float)):
        raise _mismatch(value, "a quantity such as 128Mi", path)
    text = value if isinstance(value, str) else number_text(value)
    try:
        parsed = parse_exact_quantity(text)
    except QuantityError as error:
        require_literal(text, path, hint=HELM_HINT)
        raise QuantityError(error.message, path=path) from None
    if parsed.nanos == 0 and not any(char.isdigit() for char in text):
        raise NoDigitsError(f"{text!r} is a quantity without digits", path=path)
    return parsed


def number_text(value: float) -> str:
    """Format a number as Kubernetes does when it converts YAML to JSON."""
    if isinstance(value, int) or (value.is_integer() and abs(value) < 1e21):
        return str(int(value))
    return repr(value)


def _mismatch(value: object, expected: str, path: str, hint: str = "") -> InputError:
    if is_ciphertext(value):
        return EncryptedError(path=path)
    if isinstance(value, str) and is_template(value):
        return TemplateError(f"expected {expected}, got a string; {HELM_HINT}", path=path)
    return InputError(f"expected {expected}, got {_describe(value)}{hint}", path=path)


def _describe(value: object) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return f"the boolean {str(value).lower()}"
    if isinstance(value, (int, float)):
        return f"the number {str(value)[:40]}"
    if isinstance(value, str):
        return "a string"  # its content could be a secret
    return "an array" if isinstance(value, list) else "an object"


def text_at(value: object, *keys: str) -> str:
    """Return a scalar in nested mappings as text, or an empty string if there is none."""
    found = lookup(value, *keys)
    return str(found) if isinstance(found, (str, int, float)) else ""


def list_at(value: object, *keys: str) -> list[Any]:
    """Return a list in nested mappings, or an empty one if there is none."""
    found = lookup(value, *keys)
    return found if isinstance(found, list) else []
