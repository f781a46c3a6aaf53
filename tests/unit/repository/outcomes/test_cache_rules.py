"""The content that keeps a run out of the cache."""

import json

import pytest

from memqos.repository.outcomes.cache_rules import has_plain_secret, reads_clock


SECRET = "kind: Secret\nstringData: {a: b}\n"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (SECRET, True),
        ("kind:            !!str Secret\ndata: {a: Yg==}", True),
        (f"kind: Pod\n---\n{SECRET}---\n", True),
        ('{"data":{"a":"Yg=="},"kind":"Secret"}', True),
        ("kind: Secret\ndata: {a: 'ENC[b]', pin: 1234}", True),
        ("kind: List\nitems: [{kind: Secret, data: {a: Yg==}}]", True),
        (json.dumps({"patch": json.dumps({"values": SECRET})}), True),
        ("patches: [{target: {kind: Secret}, path: a.json}]", True),
        ("SecretGenerator: [{literals: [a=b]}]", True),
        ("kind: SecretGenerator\nliterals: [a=b]", True),
        ("kind: Secret\ndata: {a: 'ENC[b]', b: ''}\nsops: {version: '3'}", False),
        ("kind: Secret\nmetadata: {name: a}", False),
        ("kind: SealedSecret\ndata: {a: b}", False),
        ("valuesFrom: [{kind: Secret, name: a}]\ndata: {a: b}", False),
        ("# kind: Secret\n# data: {a: b}\nsecretGenerator: []", False),
        ("A secretGenerator in a sentence", False),
        ("description: A secretGenerator in a sentence", False),
    ],
)
def test_secret_counts_unless_each_value_is_encrypted(text, expected):
    assert has_plain_secret(text.encode(), if_invalid=False) is expected


@pytest.mark.parametrize("answer", [True, False])
def test_caller_decides_about_an_invalid_document(answer):
    assert has_plain_secret(f"{SECRET}]".encode(), if_invalid=answer) is answer


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ('{{ now | date "2006" }}', True),
        ('{{- date "2006" now }}', True),
        ("{{ (now).Unix }}", True),
        ("{{ ago .Values.start }}", True),
        ("{{ .Values.now }} now {{ $now }} {{ known }}", False),
        ("{{- /* for now */}}", False),
    ],
)
def test_template_reads_the_clock_only_through_a_function(template, expected):
    assert reads_clock(template.encode()) is expected
