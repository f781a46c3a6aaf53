"""A large JSON document is rendered in parts."""

import json

import pytest
import yaml

from memqos_cli.output.document import json_parts, render


@pytest.mark.parametrize(("last", "is_escaped"), [("a", False), ("\u202e", True)])
def test_parts_are_small_and_escaped_alike(last: str, is_escaped: bool) -> None:
    document = {"items": [{"name": "é" * 1000}] * 500, "last": last}

    parts = list(json_parts(document))

    assert json.loads("".join(parts)) == document
    assert max(map(len, parts)) < 100_000
    assert parts[0].isascii() == is_escaped


@pytest.mark.parametrize("last", ["é", "\N{RIGHT-TO-LEFT OVERRIDE}"])
def test_yaml_in_parts_equals_that_of_the_whole_document(last: str) -> None:
    items = ["é", {"text": "word " * 40, "lines": "a\n\n"}, [1, [2]], "word " * 40, {}, None, last]
    document = {"kind": "Plan", "none": [], "one": [1], "items": items, "summary": {"a": [1, 2]}}

    assert render(document, "yaml") == yaml.dump(
        document, Dumper=yaml.CSafeDumper, sort_keys=False, allow_unicode=last.isprintable()
    )
