"""Tests for reading an OOMConfig from real Talos configuration files."""

import json

import pytest

from memqos.errors import InputError
from memqos.oom.config import parse_oom_config
from memqos.oom.config_check import check_oom_config


DISABLED = (
    "apiVersion: v1alpha1\nkind: OOMConfig\n"
    'triggerExpression: "false"\ncgroupRankingExpression: "0.0"\n'
)
MACHINE = "version: v1alpha1\nmachine:\n  {% if a %}\n  type: {{ b }}\n  {% endif %}\n"
# Ciphertext can contain "oom" by chance, which must not pass for a misspelled kind.
CIPHERTEXT = "ENC[AES256_GCM,data:AooM,iv:AAAA,tag:AAAA,type:str]"
SOPS = f"sops:\n  mac: {CIPHERTEXT}\n  version: 3.13.1\n"
ENCRYPTED_MACHINE = f"version: {CIPHERTEXT}\nmachine:\n  type: {CIPHERTEXT}\n{SOPS}"


@pytest.mark.parametrize(
    "other",
    [MACHINE, "kind: LinkConfig\nname: {{ a }}: b\n", "{% endif %}\n", "machine: [\n"],
)
def test_malformed_document_of_another_kind_is_skipped(other: str) -> None:
    check = check_oom_config(f"{other}---\n{DISABLED}")

    assert check.report.status() == "OK"
    assert [note.is_essential for note in check.report.notes] == [True]


def test_template_without_an_oom_config_has_the_defaults() -> None:
    config = check_oom_config(MACHINE).config

    assert config is not None
    assert len(config.default_fields) == 2


@pytest.mark.parametrize(
    "other",
    [
        "kind: OOMConfig\n{% if a %}\n",
        "kind: {{ kind }}\n{% if a %}\n",
        f"{MACHINE}{{% include 'extra.yaml' %}}\n",
        f"{MACHINE}{{{{ extra_documents }}}}\n",
        "a: [\n",
    ],
)
def test_malformed_document_that_could_be_an_oom_config_is_an_error(other: str) -> None:
    with pytest.raises(InputError, match="line"):
        check_oom_config(f"{DISABLED}---\n{other}")


@pytest.mark.parametrize(
    "field",
    [
        "triggerExpression: '{{ trigger }}'",
        "triggerExpression: memory_full_avg10 > {{ .Data.threshold }}",
        "sampleInterval: ${INTERVAL}",
    ],
)
def test_template_that_is_valid_yaml_is_not_called_invalid(field: str) -> None:
    with pytest.raises(InputError, match=field.partition(":")[0]):
        check_oom_config(f"apiVersion: v1alpha1\nkind: OOMConfig\n{field}")


@pytest.mark.parametrize(
    ("other", "version"),
    [
        ("talosVersion: v1.12.3", "v1.12.3"),
        ("{kind: Cluster, talos: {version: v1.12.3}}", "v1.12.3"),
        ("machine: {install: {image: 'factory.talos.dev/installer/0a:v1.12.3'}}", "v1.12.3"),
        ("machine: {install: {image: 'example.com:5000/installer:v1.12.3'}}", "v1.12.3"),
        ("machine:\n  install:\n    image: installer/{{ id }}:v1.12.3\n{% endif %}", "v1.12.3"),
        ("machine:\n  pod:\n    image: x.dev/talos-backup:v1.12.3\n{% endif %}", None),
        ("talosVersion: ${version}", None),
        ("talosVersion: v1.12.3\n---\ntalosVersion: v1.13.0", None),
    ],
)
def test_stated_version_is_used_unless_one_is_passed(other: str, version: str | None) -> None:
    text = f"{DISABLED}---\n{other}\n"

    assert check_oom_config(text).talos == version
    assert check_oom_config(text, talos="1.13.9").talos == "1.13.9"


def test_disabled_handler_is_information() -> None:
    (finding,) = check_oom_config(DISABLED).report.findings

    assert (finding.code, finding.severity) == ("trigger-constant", "info")


def test_handler_that_a_talos_bug_disables_is_a_warning() -> None:
    check = check_oom_config({"cgroupRankingExpression": "1.0"}, talos="1.12.3")

    assert check.report.status(["warning"]) == "FAIL"


def test_stated_version_without_an_oom_handler_is_an_error() -> None:
    with pytest.raises(InputError, match=r"file states Talos v1\.9\.1"):
        check_oom_config(f"{DISABLED}---\ntalosVersion: v1.9.1\n")


def test_sops_metadata_is_ignored_in_a_configuration_and_a_patch() -> None:
    text = DISABLED + SOPS

    for config in (
        parse_oom_config(text),
        parse_oom_config(patches=[text]),
        parse_oom_config({"triggerExpression": "false", "sops": {"mac": CIPHERTEXT}}),
    ):
        assert config.is_disabled


@pytest.mark.parametrize(
    "text",
    [
        f"patches: [{json.dumps(DISABLED)}]\n{SOPS}---\n{DISABLED}{SOPS}",
        f"patches: {json.dumps([DISABLED, DISABLED + SOPS])}\n",
    ],
    ids=["top-level", "patches"],
)
def test_copies_that_differ_only_in_sops_metadata_count_once(text: str) -> None:
    assert parse_oom_config(text).is_disabled


def test_sops_key_without_metadata_is_an_unknown_field() -> None:
    assert check_oom_config(f"{DISABLED}sops: true\n").report.status() == "FAIL"


@pytest.mark.parametrize(
    "text",
    [
        f"{DISABLED}sampleInterval: {CIPHERTEXT}\n{SOPS}",
        f"{DISABLED}strictCgroupClassOrdering: {CIPHERTEXT}\n{SOPS}",
        f"kind: {CIPHERTEXT}\n$patch: {CIPHERTEXT}\n{SOPS}",
        f"{ENCRYPTED_MACHINE}---\nkind: {CIPHERTEXT}\ntriggerExpression: {CIPHERTEXT}\n{SOPS}",
    ],
    ids=["interval", "boolean", "deletion", "whole-file"],
)
def test_encrypted_oom_config_raises_and_names_sops(text: str) -> None:
    with pytest.raises(InputError, match="sops -d"):
        check_oom_config(text)
    with pytest.raises(InputError, match="sops -d"):
        check_oom_config(DISABLED, patches=[text])


def test_encrypted_machine_config_without_an_oom_config_has_the_defaults() -> None:
    text = f"{ENCRYPTED_MACHINE}---\nkind: {CIPHERTEXT}\nhostname: {CIPHERTEXT}\n{SOPS}"

    assert not parse_oom_config(text).has_document
