"""Unknown fields: the names are Kubernetes' own, and no object without any is taken."""

import json
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.formats.api_fields import _TYPES, Validation, unknown_fields
from memqos.formats.documents import Document
from memqos.manifests import ManifestReader
from tests.support.kubernetes import FILE


def test_fields_are_those_of_kubernetes() -> None:
    """The generated table has every field of an independent copy of the 1.37 schemas."""
    definitions = json.loads(FILE.read_text(encoding="utf-8"))["$defs"]
    schemas = {name.rpartition(".")[2]: schema for name, schema in definitions.items()}
    compared = [name for name in _TYPES if name in schemas]

    assert {"PodSpec", "Container", "ObjectMeta", "ResourceRequirements"} <= set(compared)
    for name in compared:
        words = {word.partition(":")[0] for word in _TYPES[name].split()}
        assert words >= set(schemas[name]["properties"]), name


def read(validate: Validation, **changes: Any) -> ManifestReader:
    """Read a Deployment with other fields in its container."""
    container = {"name": "c", **changes}
    template = {"spec": {"containers": [container]}}
    body = {"kind": "Deployment", "metadata": {"name": "d"}, "spec": {"template": template}}
    reader = ManifestReader(validate=validate)
    reader.add(Document(body, 1, 1, lambda _path: 7), source="d.yaml")
    return reader


PLACE = "$.spec.template.spec.containers[0].resourses"


def test_a_misspelt_field() -> None:
    """It is named with its place and the nearest; strict refuses it, ignore says nothing."""
    text = f"d.yaml: line 7: {PLACE}: unknown field; did you mean resources?"

    assert text in [*read(Validation.WARN, resourses={}).notes()]
    assert [*read(Validation.IGNORE, resourses={}).notes()] == []
    with pytest.raises(InputError, match="did you mean resources"):
        read(Validation.STRICT, resourses={})


def test_a_field_of_another_place() -> None:
    """What is looked into ends at the resources; other fields can have anything."""
    config = {"memorySwap": {"swapBehaviour": "x"}, "logging": {"anything": 1}}

    (error,) = unknown_fields("KubeletConfiguration", config)
    assert str(error) == "$.memorySwap.swapBehaviour: unknown field; did you mean swapBehavior?"


@pytest.mark.parametrize(
    "kind", ["Pod", "Deployment", "CronJob", "LimitRange", "RuntimeClass", "Node", "PodTemplate"]
)
def test_no_known_field(kind: str) -> None:
    """Whatever its kind says, an object without any known field is refused."""
    for fields in ({}, {"a": 1, "b": {"spec": {"containers": []}}, "c": [{"name": "a"}]}):
        with pytest.raises(InputError):
            ManifestReader().add(Document({"kind": kind, **fields}, 1, 1, lambda _: 1), source="-")
