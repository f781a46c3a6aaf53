"""Tests for the rules about charts and their output."""

from io import BytesIO

import pytest

from memqos.errors import InputError
from memqos.formats.documents import Document, iterate_documents
from memqos.manifests.documents.repeated_keys import require_unique_fields
from memqos.manifests.tracing.templates import NamedPaths
from memqos.repository.charts.helmignore import is_ignored, parse_helmignore


def parse(text: str) -> Document:
    return next(iterate_documents(BytesIO(text.encode()), "helm", allow_repeated_keys=True))


@pytest.mark.parametrize(
    ("text", "path", "expected"),
    [
        ("a.txt", "files/a.txt", True),
        ("files/*", "files/a.txt", True),
        ("files/*", "other/files/a.txt", False),
        ("/*.txt", "files/a.txt", False),
        ("a.txt/", "a.txt", False),
        ("*.txt\n!a.txt", "a.txt", False),
        ("#\ra.txt", "a.txt", False),
        ("*", ".helmignore", False),
    ],
)
def test_file_is_omitted_only_if_helm_ignores_it(text: str, path: str, expected: bool) -> None:
    assert is_ignored(parse_helmignore(text), path, is_directory=False) is expected


@pytest.mark.parametrize(
    "text",
    [
        "kind: Pod\nmetadata: {labels: {name: a, name: b}}",
        "kind: Pod\nspec: {containers: [{image: a, image: b, env: [{name: a, name: b}]}]}",
        "apiVersion: v1\nkind: Service\nspec: {}\nspec: {}",
        "apiVersion: v1\nkind: Secret\napiVersion: v1\nkind: ConfigMap",
        "apiVersion: v1\napiVersion: v1\nkind: Service",
        "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nkind: Role",
    ],
)
def test_repeated_key_without_an_effect_on_the_plan_is_accepted(text: str) -> None:
    require_unique_fields(parse(text))


@pytest.mark.parametrize(
    "container",
    ["{resources: {}, resources: {}}", "{resources: {limits: {memory: 1, memory: 2}}}"],
)
def test_repeated_amount_raises(container: str) -> None:
    with pytest.raises(InputError, match="duplicate key"):
        require_unique_fields(parse(f"kind: Pod\nspec: {{containers: [{container}]}}"))


@pytest.mark.parametrize(
    ("group", "kind"), [("apps", "Deployment"), ("monitoring.coreos.com", "Prometheus")]
)
def test_later_kind_does_not_hide_a_workload(group: str, kind: str) -> None:
    text = f"apiVersion: {group}/v1\nkind: {kind}\napiVersion: v1\nkind: Service"

    with pytest.raises(InputError, match="duplicate key"):
        require_unique_fields(parse(text))


def test_last_value_of_a_repeated_key_counts() -> None:
    assert parse("a: 1\na: 2").data == {"a": 2}


@pytest.mark.parametrize(
    ("named", "path", "is_included", "is_reached"),
    [
        (NamedPaths(["a", "a.b"]), "a", True, True),
        (NamedPaths(["a.b", "a0"]), "a", False, True),
        (NamedPaths(["ab"]), "a", False, False),
        (NamedPaths(["a"]), "a.b", False, False),
        (NamedPaths(["a"]), "", False, True),
        (NamedPaths([""]), "", True, True),  # .Values.limits.memory
        (NamedPaths([""], "db."), "db", True, True),
        (NamedPaths(["a"], "db."), "db.a", True, True),
        (NamedPaths(["a.", "a.b"], "db."), "db.a", True, True),  # See .Values.a.
        (NamedPaths(["a"], "db."), "a", False, False),
        (NamedPaths(["a"], "db."), "mq.a", False, False),
        (NamedPaths(["a"], "db."), "d", False, False),
        (NamedPaths(["a"], "shop.db."), "shop", False, True),
        (NamedPaths([], "db."), "db", False, False),
    ],
)
def test_named_paths_match_whole_keys_below_their_subchart(
    named: NamedPaths, path: str, is_included: bool, is_reached: bool
) -> None:
    assert named.includes(path) == is_included
    assert named.reaches(path) == is_reached
