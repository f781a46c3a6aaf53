"""Tests for the check of the OOMConfigs that a repository keeps beside its manifests."""

import json

import pytest

from memqos.oom.found_configs import FoundFile, check_found_files, may_concern_talos
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report


HEADER = "apiVersion: v1alpha1\nkind: OOMConfig\n"
VALID = f"{HEADER}sampleInterval: 1s\n"
INVALID = f"{HEADER}triggerExpression: memory_full_avg10 > 8\n"
ONLY_TRIGGER = f"{HEADER}triggerExpression: memory_full_avg10 > 60.0\n"
MACHINE = "version: v1alpha1\nmachine: {type: worker}\n---\n"
OLD_MACHINE = MACHINE.replace("}", ", install: {image: 'installer:v1.12.3'}}")
RESOURCES = "apiVersion: v1alpha1\nkind: WorkloadResourceConfig\nreserved: {memory: 1GiB}\n"
CIPHERTEXT = "ENC[AES256_GCM,data:a/b=,iv:YQ==,tag:YQ==,type:str]"


def check(text: str, **facts: bool) -> Report:
    assert may_concern_talos(text.encode())
    return check_found_files([FoundFile("a.yaml", text.encode(), **facts)])


def node_resource(node: str, spec: str) -> str:
    metadata = {"type": "MachineConfigs.config.talos.dev", "id": "v1alpha1"}
    return json.dumps({"node": node, "metadata": metadata, "spec": spec})


FAULTY = {
    "patch": (INVALID, "invalid-oom-config"),
    "second document": (f"{VALID}---\n{INVALID}", "invalid-oom-config"),
    "machine configuration": (MACHINE + INVALID, "invalid-oom-config"),
    "duplicate in a machine configuration": (
        f"{MACHINE}{VALID}---\n{VALID}",
        "invalid-oom-config",
    ),
    "ignored in a machine configuration": (OLD_MACHINE + ONLY_TRIGGER, "invalid-oom-config"),
    "beside a template": (
        f"machine:\n  token: {{{{ token }}}}\n---\n{INVALID}",
        "invalid-oom-config",
    ),
    "one of a generator's patches": (
        json.dumps({"patches": [VALID, INVALID]}),
        "invalid-oom-config",
    ),
    "second node": (
        f"{node_resource('a', VALID)}\n{node_resource('b', INVALID)}",
        "invalid-oom-config",
    ),
    "fires when healthy": (f"{HEADER}triggerExpression: memory_full_avg10 >= 0.0", "true-on-zero"),
}


@pytest.mark.parametrize("name", FAULTY)
def test_error_fails_with_its_code_and_file(name: str) -> None:
    text, reason = FAULTY[name]
    (error,) = check(text).findings
    assert (error.code, error.evidence["reason"]) == ("faulty-oom-config", reason)
    assert error.location is not None
    assert error.location.file == "a.yaml"


PASSING = {
    "one field": VALID,
    "only warnings": ONLY_TRIGGER,
    "deletion": f"{HEADER}$patch: delete\n",
    "deleted field": f"{HEADER}sampleInterval: {{$patch: delete}}\n",
    "two patches": f"{VALID}---\n{ONLY_TRIGGER}",
    "custom resource": "apiVersion: example.com/v1\nkind: OOMConfig\nspec: {}\n",
    "reference": "patches: [{target: {kind: OOMConfig}}]\n",
    "quoted": json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": INVALID}}),
    "prose": "about: An OOMConfig has a triggerExpression.\n",
}


@pytest.mark.parametrize("name", PASSING)
def test_correct_or_unrelated_file_adds_nothing(name: str) -> None:
    assert check(PASSING[name]) == Report()


UNSETTLED = {
    "Flux variable": f"{HEADER}triggerExpression: memory_full_avg10 > ${{LIMIT}}\n",
    "shell variable": f"{HEADER}sampleInterval: $INTERVAL\n",
    "Jinja": f"{HEADER}triggerExpression: {{{{ trigger }}}}\n",
    "Go template": f"{HEADER}strictCgroupClassOrdering: {{{{ .strict }}}}\n",
    "encrypted value": f"{HEADER}triggerExpression: {CIPHERTEXT}\n",
    "encrypted file": "".join(
        f"{key}: {CIPHERTEXT}\n" for key in ("apiVersion", "kind", "triggerExpression")
    ),
    "no header": "triggerExpression: memory_full_avg10 > 60.0\n",
    "no apiVersion": "kind: OOMConfig\nsampleInterval: 1s\n",
    "one expression for an old release": json.dumps(
        {"talosVersion": "v1.12.3", "patches": [ONLY_TRIGGER]}
    ),
    "unsupported": f"{HEADER}cgroupRankingExpression: 'type(class) == int ? 1.0 : 0.0'\n",
}


@pytest.mark.parametrize("name", UNSETTLED)
def test_partial_encrypted_or_templated_config_is_named_and_passes(name: str) -> None:
    report = check(UNSETTLED[name])
    (skipped,) = report.skipped
    assert report.status() == "OK"
    assert skipped.needs is MissingInput.RENDERED_OOM_CONFIG
    assert "a.yaml" in skipped.description


def test_file_named_like_a_template_never_fails() -> None:
    report = check(f'{HEADER}sampleInterval: "#{{ interval }}#"\n', is_template=True)
    assert (report.status(), len(report.skipped)) == ("OK", 1)


def test_resource_document_is_named_unless_the_plan_reads_it() -> None:
    assert [item.needs for item in check(RESOURCES).skipped] == [MissingInput.KUBELET_CHECK]
    assert not check(RESOURCES, is_kubelet_config=True).skipped
