"""Text that PyYAML and go-yaml read differently, or that only looks like YAML's syntax."""

from io import StringIO

import pytest

from memqos.errors import InputError
from memqos.formats.goyaml import decode_stream
from tests.support.commands.program import memqos
from tests.support.repository.repositories import deployment


class Trickle(StringIO):
    """A stream that splits its text at every position."""

    def read(self, _size):
        """Return one character."""
        return super().read(1)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (r'a: "it\'s"', "it's"),
        ('a: "b\\\\\'"', "b\\'"),
        (r"a: 'b\'", "b\\"),
        (r"a: b\/c", r"b\/c"),
        ("a: [fd00::, b:]", ["fd00::", "b:"]),
        ("a: Note:\xa0b", "Note:\xa0b"),
        ("a: |\n  \xa0b:\xa0c", "\xa0b:\xa0c"),
    ],
)
def test_value_is_that_of_go_yaml_in_chunks_of_any_size(text, value):
    for source in (text.encode(), Trickle(text)):
        assert next(decode_stream(source)).data == {"a": value}


@pytest.mark.parametrize("space", ["\xa0", "\u200b", "\u202f", "\u3000"])
@pytest.mark.parametrize(
    "text",
    ["a: 1\nb:_2\nc: 3", "a:\n__b: 2", "a:\n  b:_2", "a:\n-_b: 2", "a: 1\n_\nb: 2", "a:\n _ b: 2"],
)
def test_odd_space_in_place_of_syntax_is_named(text, space):
    with pytest.raises(InputError, match=f"U\\+{ord(space):04X}") as raised:
        list(decode_stream(Trickle(text.replace("_", space))))

    assert raised.value.line == 2


@pytest.mark.parametrize(("limit", "code"), [("1Gi\xa0", 0), ("\xa01Gi", 0), ("512m\xa0", 1)])
def test_no_break_space_around_a_quantity_is_trimmed_as_in_kubernetes(limit, code):
    result = memqos("plan-cgroups", "-", "-o", "json", stdin=deployment(limit).encode())

    assert result.code == code
    assert "invalid-workload" not in [item["code"] for item in result.json["findings"]]
