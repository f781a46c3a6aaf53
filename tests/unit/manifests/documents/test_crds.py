"""A CustomResourceDefinition is skipped unread, and no other object ever goes with it."""

import pytest

from memqos.formats.documents import parse_documents
from memqos.manifests.documents.crds import has_only_crds, has_only_sizeless_crds, without_schemas


CRD = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: shops.example.com
spec:
  properties:
    memory:
      type: string
"""
POD = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n  containers: [{name: app}]\n"
FLOW_POD = "{apiVersion: v1, kind: Pod, spec: {containers: [{name: app}]}}\n"
INDENTED = "    " + CRD.replace("\n", "\n    ")
LOOKALIKES = {
    "in a ConfigMap": f"apiVersion: v1\nkind: ConfigMap\ndata:\n  crd.yaml: |\n{INDENTED}\n",
    "in a List": f"apiVersion: v1\nkind: List\nitems:\n  -\n{INDENTED}\n  - {FLOW_POD}",
    "with items": f"{CRD}items:\n- {FLOW_POD}",
    "with a second kind": f"{CRD}kind: Pod\n",
    "with an escaped kind": f'{CRD}"k\\x69nd": Pod\n',
    "with an explicit key": f"{CRD}? kind\n: Pod\n",
    "with a merged kind": f"{CRD}<<: {{kind: Pod}}\n",
    "in a string": f'kind: Pod\nmetadata: "\n{CRD}  "\n',
    "in a string of an indented object": f' kind: Pod\n metadata: "\n{CRD}  "\n',
    "in a string after the dashes": f'--- {{kind: Pod, metadata: "\n{CRD}  "}}\n',
    "before a carriage return": f"{CRD}    a: b\r---\r{FLOW_POD}",
    "before a next line": f"{CRD}    a: b\x85---\x85{FLOW_POD}",
    "before a line separator": f"{CRD}    a: b\u2028---\u2028{FLOW_POD}",
    "after a comment that ends early": f"# a\r{FLOW_POD.strip()}\r---\n{CRD}",
}


def documents(content):
    return parse_documents(content, "all.yaml", allow_repeated_keys=True)


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("separator", ["---\n", "--- # a comment\n", "---\n---\n# a comment\n\n"])
def test_crds_are_recognized_as_people_save_them(separator, line_end):
    content = f"{separator}{CRD}{separator}{CRD}".replace("\n", line_end).encode()

    assert has_only_sizeless_crds(content)
    assert [list(item.data) for item in documents(without_schemas(content))] == [
        ["apiVersion", "kind", "metadata"]
    ] * 2


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("pod", [f"---\n{POD}", f"--- # a comment\n{POD}", f"--- {FLOW_POD}"])
def test_object_between_crds_keeps_its_content_and_its_line(pod, line_end):
    content = f"{CRD}{pod}---\n{CRD}".replace("\n", line_end).encode()
    written = documents(content)[1]

    first, kept, last = documents(without_schemas(content))

    assert not has_only_crds(content)
    assert (kept.data, kept.number, kept.line) == (written.data, 2, written.line)
    assert "spec" not in first.data | last.data


@pytest.mark.parametrize("text", LOOKALIKES.values(), ids=LOOKALIKES)
def test_text_of_a_crd_does_not_hide_another_object(text):
    content = text.encode()

    assert any(
        item.data["kind"] != "CustomResourceDefinition" or "items" in item.data
        for item in documents(content)
    )
    assert not has_only_crds(content)
    assert without_schemas(content) == content


@pytest.mark.parametrize("default", ["{limits: {memory: 512m}}", '{"maxMemory": "1Gi"}'])
def test_crd_that_states_a_size_keeps_its_schema(default):
    content = f"{CRD}  default: {default}\n".encode()

    assert has_only_crds(content)
    assert not has_only_sizeless_crds(content)
    assert without_schemas(content) == content


def test_crd_whose_kind_follows_its_schema_keeps_both():
    content = b"spec:\n  group: example.com\nkind: CustomResourceDefinition\n"

    assert without_schemas(content) == content


@pytest.mark.parametrize("text", ["", "---\n", "# kind: CustomResourceDefinition\n"])
def test_text_without_a_document_has_no_crd(text):
    assert not has_only_crds(text.encode())
