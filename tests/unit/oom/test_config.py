"""Tests for loading and validating OOMConfig documents."""

import json
from typing import Any

import pytest

from memqos.core.policy import DEFAULT_RANKING, DEFAULT_TRIGGER
from memqos.errors import InputError
from memqos.oom.config import ConfigError, OOMConfig, parse_oom_config


MACHINE = {"version": "v1alpha1", "machine": {"type": "worker"}}


def document(**fields: Any) -> dict[str, Any]:
    """Return an OOMConfig document."""
    return {"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}


def problems(*documents: Any, **options: Any) -> list[str]:
    """Parse invalid documents and return each problem as ``field: message``."""
    with pytest.raises(ConfigError) as raised:
        parse_oom_config(documents, **options)
    return [f"{item.setting or ''}: {item.message}" for item in raised.value.report.findings]


def test_missing_or_empty_fields_use_the_defaults() -> None:
    empty = document(triggerExpression="", cgroupRankingExpression=None, sampleInterval="0")
    for config in (parse_oom_config(), parse_oom_config([document()]), parse_oom_config([empty])):
        assert config.trigger.text == DEFAULT_TRIGGER
        assert config.ranking.text == DEFAULT_RANKING
        assert (config.strict, config.interval_ns, config.notes) == (True, 500_000_000, ())


def test_arguments_override_the_document() -> None:
    config = parse_oom_config(
        [document(triggerExpression="false", sampleInterval="1s")],
        trigger="true",
        ranking="1.0",
        strict=False,
        interval_ns=7,
    )
    assert (config.trigger.text, config.ranking.text) == ("true", "1.0")
    assert (config.strict, config.interval_ns) == (False, 7)


def test_errors_in_all_fields_are_reported_together() -> None:
    result = problems(
        document(
            triggerExpression="memory_full_avg10 >\n  disk",
            cgroupRankingExpression="0",
            sampleInterval="-1s",
            strictCgroupClassOrdering="yes",
            trigerExpression=1,
        )
    )
    for field, text in (
        ("trigerExpression", "Did you mean triggerExpression?"),
        ("triggerExpression", "OOM trigger expression is invalid: "),
        ("triggerExpression", "undeclared reference to 'disk'"),
        ("cgroupRankingExpression", "OOM cgroup scoring expression is invalid: "),
        ("cgroupRankingExpression", "expression output type is int, expected double"),
        ("sampleInterval", "OOM sample interval must be longer than 0"),
        ("strictCgroupClassOrdering", "must be true or false"),
    ):
        assert any(line.startswith(f"{field}: ") and text in line for line in result), text
    assert len(result) == 5


@pytest.mark.parametrize("value", [["true"], {"a": 1}])
def test_list_or_map_as_expression_is_rejected(value: object) -> None:
    (problem,) = problems(document(triggerExpression=value))
    assert problem.startswith("triggerExpression: ")
    assert "expected a string" in problem


def test_unquoted_yaml_expression_keeps_its_source_text() -> None:
    text = "apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: "
    assert parse_oom_config(f"{text}false").trigger.constant is False
    with pytest.raises(ConfigError, match="undeclared reference to 'off'"):
        parse_oom_config(f"{text}off")


def test_json_boolean_or_number_is_a_valid_expression() -> None:
    assert parse_oom_config([document(triggerExpression=False)]).trigger.constant is False
    result = parse_oom_config(json.dumps(document(cgroupRankingExpression=0.0)))
    assert (result.ranking.constant, len(result.notes)) == (0, 1)


def test_zero_interval_uses_the_default() -> None:
    assert parse_oom_config([document(sampleInterval=0)]).interval_ns == 500_000_000


@pytest.mark.parametrize("value", ["1", "5 s", "1d", 500, True, "x" * 10_000])
def test_interval_that_is_not_a_go_duration_is_rejected(value: object) -> None:
    (problem,) = problems(document(sampleInterval=value))
    assert problem.startswith("sampleInterval: ")


def test_duplicate_document_and_wrong_api_version_are_rejected() -> None:
    assert "duplicate OOMConfig" in problems(document(), document(sampleInterval="1s"))[0]
    assert problems(document(apiVersion="v2")) == [
        "apiVersion: The value must be v1alpha1, not 'v2'."
    ]
    assert problems({"kind": "OOMConfig"}) == [
        "apiVersion: The field is missing. Add apiVersion: v1alpha1."
    ]


def test_patch_keeps_omitted_fields_but_resets_expressions() -> None:
    base = [document(triggerExpression="false", strictCgroupClassOrdering=True)]
    patches = [
        [{"kind": "Other"}, document(sampleInterval="1s", triggerExpression="")],
        [document(strictCgroupClassOrdering=False, sampleInterval="0s")],
        [document(sampleInterval=0)],
    ]
    config = parse_oom_config(base, patches=patches)
    assert (config.trigger.text, config.interval_ns) == (DEFAULT_TRIGGER, 1_000_000_000)
    assert "double" in problems(*base, patches=[[document(cgroupRankingExpression="0")]])[0]
    assert config.strict is False
    assert config.reset_fields == ("triggerExpression",)
    repeated = parse_oom_config(base, patches=[[document(triggerExpression="false")]])
    assert repeated.trigger.text == "false"
    assert repeated.reset_fields == ()
    deleted = parse_oom_config(base, patches=[*patches, [document(**{"$patch": "delete"})]])
    assert (deleted.trigger.text, deleted.strict) == (DEFAULT_TRIGGER, True)
    assert "removes the OOMConfig" in deleted.notes[-1].message


def test_removal_is_not_noted_if_a_later_patch_adds_an_oom_config() -> None:
    patches = [[document(**{"$patch": "delete"})], [document(triggerExpression="false")]]

    config = parse_oom_config([document()], patches=patches)

    assert config.trigger.text == "false"
    assert not any("removes" in note.message for note in config.notes)


def test_machine_config_without_oom_config_notes_the_defaults() -> None:
    config = parse_oom_config([MACHINE, None, {"kind": "HostnameConfig"}])
    assert config.trigger.text == DEFAULT_TRIGGER
    (note,) = config.notes
    assert note.message.endswith("Talos' defaults apply")


@pytest.mark.parametrize(
    ("documents", "message"),
    [
        ([], "found nothing.*kind: OOMConfig"),
        (["EARLYOOM_ARGS"], "found plain text"),
        ([[1]], "found a list"),
        ([{}], "found an empty object"),
        ([{"kind": "Pod"}], "found kind 'Pod'"),
        ([{"machine": {}}], "found an object with machine"),  # a patch, not the whole
        ([{"kind": "OomConfig"}], "check the spelling"),
        ([MACHINE, {"kind": "OOMconfig"}], "check the spelling"),
        ([MACHINE, {"kind": "OMMConfig"}], "check the spelling"),
        ([MACHINE, {"triggerExpression": "1+"}], "without a kind"),
        ([{"metadata": {"type": "OOMActions.talos.dev"}, "spec": {}}], "OOMActions"),
        ([{"nodes": [{"patches": ["@./a/oom.yaml"]}]}], r"reference to the file \./a/oom\.yaml\)"),
        ([{"kind": "Cluster", "patches": [{"file": "a/oom.yaml"}]}], "file a/oom.yaml"),
    ],
)
def test_input_without_oom_config_is_rejected(documents: list[object], message: str) -> None:
    """Falling back to the defaults could enable a handler that the user meant to disable."""
    with pytest.raises(InputError, match=message) as raised:
        parse_oom_config(documents)
    assert not isinstance(raised.value, ConfigError)


def resource(node: str, *documents: object, identifier: str = "v1alpha1") -> dict[str, object]:
    """Return what ``talosctl get machineconfig`` prints for a node."""
    metadata = {"type": "MachineConfigs.config.talos.dev", "id": identifier}
    spec = "".join(f"{json.dumps(each)}\n" for each in documents)
    return {"node": node, "metadata": metadata, "spec": spec}


OFF = document(triggerExpression="false")


@pytest.mark.parametrize(
    "documents",
    [
        OFF,
        json.dumps(OFF),
        [OFF],
        [MACHINE, OFF],
        [resource("a", MACHINE, OFF)],
        [{**resource("a"), "spec": OFF}],
        [resource("a", MACHINE, OFF), resource("b", OFF, MACHINE)],
        [resource("a", MACHINE, identifier="persistent"), resource("a", MACHINE, OFF)],
        [{"clusterName": "c", "patches": [f"{json.dumps(OFF)}\n"]}],  # talhelper
        [{"nodes": [{"hostname": "n", "patches": ["@./oom.yaml", f"{json.dumps(OFF)}\n"]}]}],
        [{"kind": "Cluster"}, {"kind": "Workers", "patches": [{"name": "x", "inline": OFF}]}],
        [{"kind": "TalosConfigTemplate", "spec": {"strategicPatches": [f"{json.dumps(OFF)}\n"]}}],
        [[f"{json.dumps(OFF)}\n"]],
        [{"values": {"config_patches": ["machine: {}", json.dumps(OFF)]}}],  # Terraform's plan
        [{"kind": "HelmRelease", "spec": {"extraConfigs": [OFF]}}],
        [{**MACHINE, "files": [{"content": "[x]\n  restrict_oom_score_adj = true\n"}]}, OFF],
        [{"kind": "ConfigMap", "data": {"a": "# oom\necho a: b: c", "b": json.dumps(OFF)}}],
    ],
)
def test_config_is_extracted_from_each_supported_format(documents: Any) -> None:
    config: OOMConfig = parse_oom_config(documents)
    assert config.trigger.text == "false"


def installed(version: str) -> dict[str, object]:
    return {"version": "v1alpha1", "machine": {"install": {"image": f"a.dev/installer:{version}"}}}


@pytest.mark.parametrize(
    ("other", "version"),
    [
        (resource("a", installed("v1.13.6"), OFF, identifier="persistent"), "v1.13.4"),
        (resource("b", installed("v1.13.4"), OFF), "v1.13.4"),
        (resource("b", installed("v1.13.6"), OFF), None),
    ],
)
def test_talosctl_output_states_the_version_of_its_active_configurations(
    other: object, version: str | None
) -> None:
    active = resource("a", installed("v1.13.4"), OFF)
    for documents in ([active, other], [other, active]):
        config = parse_oom_config(documents)
        assert config.talos.version == version
        # Talos 1.13.4 ignores a trigger without a ranking.
        assert config.ignored_field == (version and "triggerExpression")


def test_nodes_with_different_configs_are_rejected() -> None:
    with pytest.raises(InputError, match="nodes a, b have different OOMConfigs"):
        parse_oom_config([resource("a", MACHINE, OFF), resource("b", MACHINE)])


def test_patches_of_several_nodes_must_be_identical() -> None:
    on, off = (
        {"hostname": name, "patches": [json.dumps(document(triggerExpression=name))]}
        for name in ("true", "false")
    )
    assert parse_oom_config([{"nodes": [off, off]}]).trigger.text == "false"
    with pytest.raises(InputError, match="patches contain different OOMConfigs") as raised:
        parse_oom_config([{"nodes": [on, off]}])
    assert not isinstance(raised.value, ConfigError)


@pytest.mark.parametrize(
    ("version", "clauses", "strict", "note_count"),
    [
        ("1.12.0", 3, False, 3),
        ("v1.12.3", 2, False, 3),
        ("1.12", 2, True, 3),
        ("1.13.0", 2, False, 3),
        ("1.13.4", 2, True, 1),
        ("1.14.0-beta.1", 3, True, 0),
        ("1.14", 3, True, 0),
    ],
)
def test_defaults_follow_the_talos_version(
    version: str, clauses: int, strict: bool, note_count: int
) -> None:
    config = parse_oom_config(talos=version)
    assert (len(config.trigger.clauses), config.strict) == (clauses, strict)
    assert len(config.notes) == note_count


def test_default_cooldown_starts_with_1_12_10_and_1_13_6() -> None:
    has_cooldown = {
        version: 'duration("5s")' in parse_oom_config(talos=version).trigger.text
        for version in ("1.12.9", "1.12.10", "1.12", "1.13.0", "1.13.5", "1.13.6")
    }
    assert list(has_cooldown.values()) == [False, True, True, False, False, True]


@pytest.mark.parametrize(
    ("version", "has_bug"),
    [("1.12.1", True), ("1.12.9", True), ("1.12.10", False), ("1.13.5", True), ("1.13.6", False)],
)
def test_older_talos_needs_both_expressions(version: str, has_bug: bool) -> None:
    """See siderolabs/talos#12526."""
    alone = document(triggerExpression="false")
    ranking = document(cgroupRankingExpression="1.0")
    both = {**alone, **ranking}
    never = [
        parse_oom_config([each], talos=version).trigger.constant for each in (alone, both, ranking)
    ]
    # An expression that is not set makes the handler fail.
    assert never == ([None, False, False] if has_bug else [False, False, None])
    (note,) = parse_oom_config([alone]).notes
    assert "before 1.13.6) ignores triggerExpression unless" in note.message
    assert parse_oom_config([both]).notes == ()
    assert parse_oom_config([alone], ranking="1.0").notes == ()


def test_qos_variables_are_rejected_before_1_12_2() -> None:
    both = {
        "triggerExpression": "qos_memory_full_avg10[4] > 1.0",
        "cgroupRankingExpression": "1.0",
    }
    assert parse_oom_config([document(**both)], talos="1.12.2").notes
    with pytest.raises(ConfigError, match=r"qos_memory_full_avg10 requires Talos 1\.12\.2"):
        parse_oom_config([document(**both)], talos="1.12.1")


def test_class_ordering_field_is_rejected_on_1_13_3() -> None:
    text = "{apiVersion: v1alpha1, kind: OOMConfig, strictCgroupClassOrdering: false}"
    assert not parse_oom_config(text, talos="1.13.4").strict
    with pytest.raises(ConfigError, match=r"unknown in this Talos version"):
        parse_oom_config(text, talos="1.13.3")


@pytest.mark.parametrize("version", ["1.11", "2.12", "", "1.12.x", "1.1²"])
def test_unsupported_talos_version_is_rejected(version: str) -> None:
    with pytest.raises(InputError, match=r"is not a supported Talos version"):
        parse_oom_config(talos=version)
