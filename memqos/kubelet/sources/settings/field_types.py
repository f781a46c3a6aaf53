"""Check each field of a KubeletConfiguration against its Go type, as kubelet's decoder does.

Source: Go's ``encoding/json``, and the ``UnmarshalJSON`` methods of the types in `_type_table`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Final, NamedTuple

from attrs import Factory, define, evolve

from memqos.base._util import parse_int
from memqos.base.duration import parse_duration
from memqos.base.quantity import parse_exact_quantity
from memqos.errors import EncryptedError, InputError
from memqos.formats import fields
from memqos.kubelet.config import FIELDS
from memqos.kubelet.faults import OLDEST_DECODER, DecodeFault
from memqos.kubelet.sources._type_table import KUBELET_TYPES
from memqos.kubelet.sources.settings.fragment import KIND, ConfigFragment


LIST: Final = "[]"
MAP: Final = "map[string]"
#: The value that Go gives to a null item of a list or a map.
_ZERO: Final = {"string": "", "bool": False, "Quantity": 0}
#: A time such as 2026-01-31T12:00:00Z.
_RFC_3339: Final = r"\d{4}-\d\d-\d\dT\d?\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[-+]\d\d:\d\d)"
_JSON_TYPES: Final[Mapping[type, str]] = {
    type(None): "null",
    bool: "a boolean",
    int: "a number",
    float: "a decimal number",
    str: "a string",
    list: "a list",
    dict: "an object",
}


class _Form(NamedTuple):
    """The JSON values that a Go type accepts.

    Attributes:
        name: What the type is called in a message.
        hint: How to write such a value.
        json_types: The types of the values, as plain data.
        accepts: Returns whether a value of one of those types is valid.
        flaw: What is wrong with a value that it does not accept.
        limits: The range of valid values, as text that follows `hint` if a value is outside it.
    """

    name: str
    hint: str
    json_types: tuple[type, ...]
    accepts: Callable[[Any], object] = lambda _value: True
    flaw: str = "malformed"
    limits: str = ""


def _integers(low: int, high: int) -> _Form:
    return _Form(
        "an integer",
        "a whole number without quotes",
        (int,),
        lambda value: low <= value <= high,
        "out of range",
        f", from {low} to {high}",
    )


def _parses(parse: Callable[[str], object], text: str) -> bool:
    try:
        parse(text)
    except InputError:
        return False
    return True


def _is_duration(value: str | int) -> bool:
    return _parses(parse_duration, value) if isinstance(value, str) else -(2**63) <= value < 2**63


def _is_quantity(value: str | float) -> bool:
    return not isinstance(value, str) or _parses(parse_exact_quantity, value.strip())


def _is_time(value: str) -> bool:
    return re.fullmatch(_RFC_3339, value) is not None


_LIST_FORM: Final = _Form("a list", "a list, as in [first, second]", (list,))
_OBJECT_FORM: Final = _Form("an object", "an object, as in {key: value}", (dict,))
_DURATION_FORM: Final = _Form(
    "a duration", "a number with the unit ms, s, m or h, such as 30s", (str,), _is_duration
)
_FORMS: Final = {
    "bool": _Form("a boolean", "true or false, without quotes", (bool,)),
    "string": _Form("a string", "a single value in quotes", (str,)),
    "int32": _integers(-(2**31), 2**31 - 1),
    "int64": _integers(-(2**63), 2**63 - 1),
    "uint32": _integers(0, 2**32 - 1),
    "float64": _Form("a number", "a number without quotes", (int, float)),
    "Duration": _DURATION_FORM,
    "TimeOrMetaDuration": _DURATION_FORM._replace(json_types=(str, int)),
    "Quantity": _Form("a quantity", "a quantity, such as 512Mi", (str, int, float), _is_quantity),
    "Time": _Form("a time", "a time, such as 2026-01-31T12:00:00Z", (str,), _is_time),
}


class Decoding(NamedTuple):
    """How a file reaches kubelet's decoder.

    Attributes:
        is_patch: Whether the file is merged with others first. A null then removes a field.
        is_on_node: Whether kubelet reads the file as it is. Other files can hold templates and
            patch directives, which a tool replaces.
        keeps_decimals: Whether a number such as ``1.0`` is decoded as written, instead of as 1.
        is_passed: Whether the user passed the file in place of the node's own. An encrypted number
            is then a string only until the file is decrypted, so it raises EncryptedError.
    """

    is_patch: bool
    is_on_node: bool = False
    keeps_decimals: bool = False
    is_passed: bool = False


@cache
def struct_fields(name: str) -> Mapping[str, tuple[str, int]]:
    """Return the Go type and the first minor version of each field of a struct in the table."""
    words = (word.split(":") for word in KUBELET_TYPES[name].split())
    return {field: (go_type, parse_int(minor)) for field, go_type, minor in words}


def check_types(config: ConfigFragment, file: str, decoding: Decoding) -> ConfigFragment:
    """Return the settings of one file, with a fault in place of each value of the wrong type.

    Such a value becomes null, except inside a field that some verified version lacks. Any value is
    accepted for a field or a type that the table does not describe.
    """
    if config.fields is None or config.has_own_types:
        return config
    walker = _Walker(file, config.locate, decoding)
    decoded = walker.walk(config.fields, KIND, (), 0)
    return evolve(config, fields=decoded, faults=(*config.faults, *walker.faults))


@define
class _Walker:
    file: str
    locate: Callable[[str], int | None] | None
    decoding: Decoding
    faults: list[DecodeFault] = Factory(list)

    def walk(self, value: Any, go_type: str, keys: tuple[object, ...], minor: int) -> Any:
        """Return the decoded value at `keys`, which kubelet reads since the version `minor`."""
        # Go skips a null, except that it passes one to a Duration that is not behind a pointer.
        if value is None and (go_type != "Duration" or self.decoding.is_patch):
            return None
        go_type = go_type.removeprefix("*")
        form = _form_of(go_type)
        if form is None or (not self.decoding.is_on_node and _is_placeholder(value)):
            return value
        if isinstance(value, float) and value.is_integer() and not self.decoding.keeps_decimals:
            value = value if float in form.json_types else int(value)
        if type(value) not in form.json_types or not form.accepts(value):
            fault = self._fault(value, form, keys, minor)
            if self.decoding.is_passed and fields.is_ciphertext(value):
                raise EncryptedError().locate(source=self.file, line=fault.line)
            self.faults.append(fault)
            # The value becomes null, so that memqos can still parse the other settings. Inside a
            # field that older kubelets lack, the fault is not reported for those versions. Keep
            # the value there, so that any error from parsing it describes what the user wrote.
            is_inside_newer_field = minor > OLDEST_DECODER and len(keys) > 1
            return value if is_inside_newer_field else None
        if go_type in KUBELET_TYPES:
            return {key: self._field(value[key], go_type, (*keys, key), minor) for key in value}
        if isinstance(value, dict):
            return {key: self._item(value[key], go_type, (*keys, key), minor) for key in value}
        if isinstance(value, list):
            items = enumerate(value)
            value = [self._item(item, go_type, (*keys, index), minor) for index, item in items]
        return value

    def _field(self, value: object, struct: str, keys: tuple[object, ...], minor: int) -> object:
        known, name = struct_fields(struct), str(keys[-1])
        if name not in known and self.decoding.is_patch and self.decoding.is_on_node:
            # The decoder of the merged drop-ins ignores the letter case of a field.
            name = next((field for field in known if field.lower() == name.lower()), name)
        if name not in known:
            return value
        go_type, first_minor = known[name]
        return self.walk(value, go_type, keys, max(minor, first_minor))

    def _item(self, value: object, owner: str, keys: tuple[object, ...], minor: int) -> object:
        is_map = owner.startswith(MAP)
        go_type = owner.removeprefix(MAP if is_map else LIST)
        null_removes_key = is_map and self.decoding.is_patch
        if value is None and self.decoding.is_on_node and not null_removes_key:
            return _ZERO.get(go_type)
        return self.walk(value, go_type, keys, minor)

    def _fault(
        self, value: object, form: _Form, keys: tuple[object, ...], minor: int
    ) -> DecodeFault:
        path = _json_path(keys)
        field = path.removeprefix("$.")
        hint = form.hint
        if type(value) in form.json_types:
            problem = f"{field} is {form.flaw}"
            hint += form.limits
        else:
            problem = f"{field} is {_JSON_TYPES[type(value)]} instead of {form.name}"
        return DecodeFault(
            file=self.file,
            line=self.locate(path) if self.locate else None,
            field=field,
            problem=problem,
            fix=f"Write {field} as {hint}.",
            first_minor=minor,
            hides_settings=keys[0] in FIELDS,
            patch_keys=keys if self.decoding.is_patch else (),
        )


def _form_of(go_type: str) -> _Form | None:
    if go_type in KUBELET_TYPES or go_type.startswith(MAP):
        return _OBJECT_FORM
    return _LIST_FORM if go_type.startswith(LIST) else _FORMS.get(go_type)


def _is_placeholder(value: object) -> bool:
    """Return whether a value is a template, encrypted, a patch directive, or not JSON."""
    if isinstance(value, str):
        return fields.is_template(value) or fields.is_ciphertext(value)
    if isinstance(value, dict):
        return value.keys() == {"$patch"}
    return type(value) not in _JSON_TYPES


def _json_path(keys: tuple[object, ...]) -> str:
    path = "$"
    for key in keys:
        if isinstance(key, str):  # A key that is not a name can be a misplaced secret.
            path = fields.member(path, key if fields.is_field_name(key) else "***")
        else:
            path += f"[{key}]"
    return path
