"""Tests for detecting unknown fields."""

import json
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.formats.api_fields import _TYPES, FieldValidation, unknown_fields
from memqos.formats.documents import Document
from memqos.manifests.reader import Entry, ReadOptions, read_argument, read_manifests
from memqos.manifests.resolve import admit, admit_valid
from tests.support.cluster.schemas import FILE


def test_table_has_every_field_of_the_1_37_schemas() -> None:
    definitions = json.loads(FILE.read_text(encoding="utf-8"))["$defs"]
    schemas = {name.rpartition(".")[2]: schema for name, schema in definitions.items()}
    compared = [name for name in _TYPES if name in schemas]

    assert {"PodSpec", "Container", "ObjectMeta", "ResourceRequirements"} <= set(compared)
    for name in compared:
        words = {word.partition(":")[0] for word in _TYPES[name].split()}
        assert words >= set(schemas[name]["properties"]), name


def notes(validate: FieldValidation, **changes: Any) -> list[str]:
    """Return the notes about a Deployment with additional container fields."""
    container = {"name": "c", **changes}
    template = {"spec": {"containers": [container]}}
    body = {"kind": "Deployment", "metadata": {"name": "d"}, "spec": {"template": template}}
    entry = Entry(Document(body, 1, 1, lambda _path: 7), "d.yaml")
    manifests = read_manifests([entry], ReadOptions(validate=validate))
    return [note.message for note in admit(manifests).report.notes]


FIELD_PATH = "$.spec.template.spec.containers[0].imagge"


def test_misspelled_field_follows_the_validation_mode() -> None:
    text = f"d.yaml: line 7: {FIELD_PATH}: unknown field; did you mean image?"

    assert text in notes(FieldValidation.WARN, imagge="a")
    assert notes(FieldValidation.IGNORE, imagge="a") == []
    with pytest.raises(InputError, match="did you mean image"):
        notes(FieldValidation.STRICT, imagge="a")


def test_nested_fields_are_checked_only_in_listed_types() -> None:
    config = {"memorySwap": {"swapBehaviour": "x"}, "logging": {"anything": 1}}

    (error,) = unknown_fields("KubeletConfiguration", config)
    assert str(error) == "$.memorySwap.swapBehaviour: unknown field; did you mean swapBehavior?"


@pytest.mark.parametrize(
    "kind", ["Pod", "Deployment", "CronJob", "LimitRange", "RuntimeClass", "Node", "PodTemplate"]
)
def test_object_without_any_known_field_raises(kind: str) -> None:
    for fields in ({}, {"a": 1, "b": {"spec": {"containers": []}}, "c": [{"name": "a"}]}):
        with pytest.raises(InputError):
            read_argument({"kind": kind, **fields}, "-")


def test_unknown_field_of_a_limit_range_is_a_note_where_manifests_are_not_judged() -> None:
    spec = {"limits": [{"type": "Container", "defaults": {"memory": "1Gi"}}]}
    manifests = read_argument({"kind": "LimitRange", "metadata": {"name": "a"}, "spec": spec}, "-")

    assert any(
        "limits[0].defaults" in note.message for note in admit_valid(manifests).report.notes
    )
