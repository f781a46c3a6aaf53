"""The OOMConfig document: spec section 2, and the forms in which people hold it."""

import json
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.oom import ConfigError, OOMConfig, parse_config
from memqos.oom.talos_versions import DEFAULT_RANKING, DEFAULT_TRIGGER


MACHINE = {"version": "v1alpha1", "machine": {"type": "worker"}}


def document(**fields: Any) -> dict[str, Any]:
    """Return an OOMConfig document."""
    return {"apiVersion": "v1alpha1", "kind": "OOMConfig", **fields}


def problems(*documents: Any, **more: Any) -> list[str]:
    """Check documents that Talos refuses; return ``field: message``."""
    with pytest.raises(ConfigError) as raised:
        parse_config(documents, **more)
    return [f"{problem.field}: {problem.message}" for problem in raised.value.problems]


def test_defaults() -> None:
    """No documents, one without fields, and empty strings all mean the defaults."""
    empty = document(triggerExpression="", cgroupRankingExpression=None, sampleInterval="0")
    for config in (parse_config(), parse_config([document()]), parse_config([empty])):
        assert config.trigger.text == DEFAULT_TRIGGER
        assert config.ranking.text == DEFAULT_RANKING
        assert (config.strict, config.interval_ns, config.notes) == (True, 500_000_000, ())


def test_overrides() -> None:
    """What is given beside the document wins."""
    config = parse_config(
        [document(triggerExpression="false", sampleInterval="1s")],
        trigger="true",
        ranking="1.0",
        strict=False,
        interval_ns=7,
    )
    assert (config.trigger.text, config.ranking.text) == ("true", "1.0")
    assert (config.strict, config.interval_ns) == (False, 7)


def test_all_errors_are_joined() -> None:
    """Not only the first: an operator edits once."""
    found = problems(
        document(
            triggerExpression="memory_full_avg10 >\n  disk",
            cgroupRankingExpression="0",
            sampleInterval="-1s",
            strictCgroupClassOrdering="yes",
            trigerExpression=1,
        )
    )
    for field, text in (
        ("trigerExpression", "did you mean triggerExpression?"),
        ("triggerExpression", "OOM trigger expression is invalid: "),
        ("triggerExpression", "undeclared reference to 'disk'"),
        ("cgroupRankingExpression", "OOM cgroup scoring expression is invalid: "),
        ("cgroupRankingExpression", "expression output type is int, expected double"),
        ("sampleInterval", "OOM sample interval must be longer than 0"),
        ("strictCgroupClassOrdering", "expected true or false"),
    ):
        assert any(line.startswith(f"{field}: ") and text in line for line in found), text
    assert len(found) == 5


@pytest.mark.parametrize("value", [["true"], {"a": 1}])
def test_an_expression_must_be_a_string(value: object) -> None:
    """Talos cannot make one of anything else."""
    (problem,) = problems(document(triggerExpression=value))
    assert problem.startswith("triggerExpression: ")
    assert "expected a string" in problem


def test_an_expression_without_quotes() -> None:
    """Talos takes the text as it is written, whatever YAML makes of it."""
    text = "apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: "
    assert parse_config(f"{text}false").trigger.constant is False
    with pytest.raises(ConfigError, match="undeclared reference to 'off'"):
        parse_config(f"{text}off")


def test_an_expression_in_json() -> None:
    """There it is a value by now; 0.0 is one that is set, so the other is missed."""
    assert parse_config([document(triggerExpression=False)]).trigger.constant is False
    found = parse_config(json.dumps(document(cgroupRankingExpression=0.0)))
    assert (found.ranking.constant, len(found.notes)) == (0, 1)


def test_an_interval_of_zero() -> None:
    """The only number that Go's YAML takes for a duration."""
    assert parse_config([document(sampleInterval=0)]).interval_ns == 500_000_000


@pytest.mark.parametrize("value", ["1", "5 s", "1d", 500, True, "x" * 10_000])
def test_intervals_that_are_none(value: object) -> None:
    """Go's durations have units, and YAML integers are not durations."""
    (problem,) = problems(document(sampleInterval=value))
    assert problem.startswith("sampleInterval: ")


def test_what_talos_refuses() -> None:
    """Two documents, and another version."""
    assert "duplicate document" in problems(document(), document(sampleInterval="1s"))[0]
    assert problems(document(apiVersion="v2")) == ["apiVersion: expected v1alpha1, found 'v2'"]
    assert problems({"kind": "OOMConfig"}) == ["apiVersion: missing; add apiVersion: v1alpha1"]


def test_patches() -> None:
    """A patch that holds the interval alone resets the expressions, as on Talos."""
    base = [document(triggerExpression="false", strictCgroupClassOrdering=True)]
    patches = [
        [{"kind": "Other"}, document(sampleInterval="1s", triggerExpression="")],
        [document(strictCgroupClassOrdering=False, sampleInterval="0s")],
        [document(sampleInterval=0)],
    ]
    config = parse_config(base, patches=patches)
    assert (config.trigger.text, config.interval_ns) == (DEFAULT_TRIGGER, 1_000_000_000)
    assert "double" in problems(*base, patches=[[document(cgroupRankingExpression="0")]])[0]
    assert config.strict is False
    assert config.reset_fields == ("triggerExpression",)
    repeated = parse_config(base, patches=[[document(triggerExpression="false")]])
    assert repeated.trigger.text == "false"
    assert repeated.reset_fields == ()
    deleted = parse_config(base, patches=[*patches, [document(**{"$patch": "delete"})]])
    assert (deleted.trigger.text, deleted.strict) == (DEFAULT_TRIGGER, True)
    assert "removes the OOMConfig" in deleted.notes[-1]


def test_a_machine_configuration_without_one() -> None:
    """There Talos' defaults apply, and that is said."""
    config = parse_config([MACHINE, None, {"kind": "HostnameConfig"}])
    assert config.trigger.text == DEFAULT_TRIGGER
    assert config.notes == ("no OOMConfig in this machine configuration: Talos' defaults apply",)


@pytest.mark.parametrize(
    ("documents", "message"),
    [
        ([], "found nothing, expected kind: OOMConfig"),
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
        ([{"nodes": [{"patches": ["@./a/oom.yaml"]}]}], r"reference to the file \./a/oom\.yaml,"),
        ([{"kind": "Cluster", "patches": [{"file": "a/oom.yaml"}]}], "file a/oom.yaml"),
    ],
)
def test_no_config_in_it(documents: list[object], message: str) -> None:
    """Silently taken for the defaults, a watcher would kill although the trigger says "false"."""
    with pytest.raises(InputError, match=message) as raised:
        parse_config(documents)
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
def test_forms(documents: Any) -> None:
    """Alone, in a machine configuration, as talosctl prints it, in patches of other tools."""
    config: OOMConfig = parse_config(documents)
    assert config.trigger.text == "false"


def test_nodes_that_differ() -> None:
    """Which of them is meant cannot be told."""
    with pytest.raises(InputError, match="nodes a, b have different OOMConfigs"):
        parse_config([resource("a", MACHINE, OFF), resource("b", MACHINE)])


def test_patches_of_several_nodes() -> None:
    """They are no duplicates, which Talos would refuse; and the same one is no question."""
    on, off = (
        {"hostname": name, "patches": [json.dumps(document(triggerExpression=name))]}
        for name in ("true", "false")
    )
    assert parse_config([{"nodes": [off, off]}]).trigger.text == "false"
    with pytest.raises(InputError, match="patches contain different OOMConfigs") as raised:
        parse_config([{"nodes": [on, off]}])
    assert not isinstance(raised.value, ConfigError)


@pytest.mark.parametrize(
    ("version", "clauses", "strict", "traps"),
    [
        ("1.12.0", 3, False, 3),
        ("v1.12.3", 2, False, 3),
        ("1.12", 2, True, 2),
        ("1.13.0", 2, False, 3),
        ("1.13.4", 2, True, 1),
        ("1.14.0-beta.1", 3, True, 0),
        ("1.14", 3, True, 0),
    ],
)
def test_releases(version: str, clauses: int, strict: bool, traps: int) -> None:
    """The defaults of each, and what it does otherwise: the table in section 1."""
    config = parse_config(talos=version)
    assert (len(config.trigger.clauses), config.strict) == (clauses, strict)
    assert len(config.notes) == traps


def test_default_cool_down() -> None:
    """It came with 1.12.10 and 1.13.6: DefaultOOMTriggerExpression at each tag."""
    with_it = {
        version: 'duration("5s")' in parse_config(talos=version).trigger.text
        for version in ("1.12.9", "1.12.10", "1.12", "1.13.0", "1.13.5", "1.13.6")
    }
    assert list(with_it.values()) == [False, True, True, False, False, True]


@pytest.mark.parametrize(
    ("version", "is_mixed_up"),
    [("1.12.1", True), ("1.12.9", True), ("1.12.10", False), ("1.13.5", True), ("1.13.6", False)],
)
def test_one_expression_alone(version: str, is_mixed_up: bool) -> None:
    """OOMV1Alpha1.TriggerExpression() looked at the ranking: siderolabs/talos#12526."""
    alone = document(triggerExpression="false")
    ranking = document(cgroupRankingExpression="1.0")
    both = {**alone, **ranking}
    never = [
        parse_config([each], talos=version).trigger.constant for each in (alone, both, ranking)
    ]
    # An expression that is not set makes the handler fail.
    assert never == ([None, False, False] if is_mixed_up else [False, False, None])
    (note,) = parse_config([alone]).notes
    assert "before 1.13.6, ignores triggerExpression unless" in note
    assert parse_config([both]).notes == ()
    assert parse_config([alone], ranking="1.0").notes == ()


def test_variables_that_came_later() -> None:
    """The first releases knew the pressure of the whole node alone: OOMTrigger at each tag."""
    both = {
        "triggerExpression": "qos_memory_full_avg10[4] > 1.0",
        "cgroupRankingExpression": "1.0",
    }
    assert parse_config([document(**both)], talos="1.12.2").notes
    with pytest.raises(ConfigError, match=r"qos_memory_full_avg10 requires Talos 1\.12\.2"):
        parse_config([document(**both)], talos="1.12.1")


def test_a_field_that_came_later() -> None:
    """Talos refuses a document with a field that it does not know."""
    text = "{apiVersion: v1alpha1, kind: OOMConfig, strictCgroupClassOrdering: false}"
    assert not parse_config(text, talos="1.13.4").strict
    with pytest.raises(ConfigError, match=r"unknown field in this Talos version"):
        parse_config(text, talos="1.13.3")


@pytest.mark.parametrize("version", ["1.11", "2.12", "", "1.12.x", "1.1²"])
def test_unknown_releases(version: str) -> None:
    """They are refused, not assumed."""
    with pytest.raises(InputError, match=r"is not a supported Talos version"):
        parse_config(talos=version)
