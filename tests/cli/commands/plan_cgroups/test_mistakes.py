"""Tests for mistakes from the histories of real repositories."""

import json
import re
from textwrap import indent

import pytest

from memqos.base.versions import NEWEST_KUBELET
from tests.support.commands.program import CommandResult, memqos
from tests.support.repository.repositories import (
    CHART,
    deployment,
    plan,
    unchecked,
    unrendered,
    write_files,
)


pytestmark = pytest.mark.usefixtures("work_tree")

DEPLOYMENT = deployment(None).replace("{}", "%s")
RUNNING = """\
apiVersion: v1
kind: Pod
metadata: {name: a, uid: b}
spec: {containers: [{name: c, resources: %s}]}
"""
RELEASE = "{apiVersion: a.io/v1, kind: Release, metadata: {name: a}, spec: {resources: %s}}"
ROLLOUT = DEPLOYMENT.replace("apps/v1", "argoproj.io/v1alpha1").replace("Deployment", "Rollout")
VALUES = "resources: %s"
NEAR_MISS = "{limit: {memory: 1Gi}}"
GI_FOR_MI = "{requests: {memory: 256Mi}, limits: {memory: 512Gi}}"
BROKEN = "resources:\n  limits:\n    cpu: 1\n    memory: 1Gi\nteam: a tier: b\n"


def found(result: CommandResult) -> list[str]:
    """Return the severity and the code of each error and warning, including symptoms."""
    findings = (item for item in result.json["findings"] if item["severity"] != "info")
    return [f"{item['severity']} {item['code']}" for item in findings]


@pytest.mark.parametrize("form", [DEPLOYMENT, RELEASE, VALUES], ids=["pod", "custom", "values"])
@pytest.mark.parametrize(
    ("requested", "limit", "expected"),
    [
        ("0", "0", []),
        ("0", "4095", ["error limit-below-page"]),
        ("0", "4096", ["error limit-too-small"]),
        ("0", "1023Ki", ["error limit-too-small"]),
        ("0", "1Mi", ["warning limit-too-small"]),
        ("1Mi", "12M", ["warning limit-too-small"]),
        ("1Mi", "12Mi", []),
        ("64Mi", "64Gi", ["warning limit-far-above-request"]),
        ("512M", "512G", ["warning limit-far-above-request"]),
        ("513M", "512G", []),
        ("1Mi", "63Gi", []),
        ("0", "512Gi", []),
        ("512m", "64Gi", ["error request-below-page"]),
    ],
)
def test_implausible_limit_is_reported_once(
    form: str, requested: str, limit: str, expected: list[str]
) -> None:
    resources = {"requests": {"memory": requested}, "limits": {"memory": limit}}
    write_files({"app.yaml": form % json.dumps(resources)})

    assert found(plan()) == expected


def test_small_limit_explains_a_request_above_it() -> None:
    write_files({"app.yaml": DEPLOYMENT % "{requests: {memory: 256Mi}, limits: {memory: 512Ki}}"})

    causes = {item["code"]: item["duplicateOf"] for item in plan().json["findings"]}

    assert causes == {"limit-too-small": None, "invalid-workload": "limit-too-small"}


def test_small_pod_level_limit_is_reported() -> None:
    pod_level = "resources: {limits: {memory: 2Mi}}\n      containers:"
    write_files({"app.yaml": deployment(None).replace("containers:", pod_level)})

    assert found(plan()) == ["warning limit-too-small"]


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ("{limits: {memory: 600Ki}}", []),
        (GI_FOR_MI, []),
        (NEAR_MISS, ["warning unknown-resources-field"]),
    ],
)
def test_running_pod_does_not_fail(resources: str, expected: list[str]) -> None:
    write_files({"pod.yaml": RUNNING % resources})

    result = memqos("plan-cgroups", "pod.yaml", "-o", "json")

    assert (result.code, found(result)) == (0, expected)


@pytest.mark.parametrize(
    ("text", "severity"),
    [
        (DEPLOYMENT % NEAR_MISS, "error"),
        (deployment().replace("resources:", "resource:"), "error"),
        (DEPLOYMENT % "{fieldOfALaterVersion: 1}", "warning"),
        (deployment() + f"        args: ['{NEAR_MISS}']", "warning"),
        (RELEASE % NEAR_MISS, "warning"),
        (ROLLOUT % NEAR_MISS, "warning"),
        (VALUES % NEAR_MISS, "warning"),
    ],
    ids=["limit", "resource", "no-near-miss", "argument", "custom", "custom-pod", "values"],
)
def test_near_miss_is_an_error_only_in_a_pod_spec(text: str, severity: str) -> None:
    write_files({"app.yaml": text})

    assert found(plan()) == [f"{severity} unknown-resources-field"]


def test_near_miss_is_a_warning_for_an_unverified_kubelet() -> None:
    write_files({"app.yaml": DEPLOYMENT % NEAR_MISS})

    result = memqos("plan-cgroups", ".", f"--kubelet-version=1.{NEWEST_KUBELET + 1}", "-o", "json")

    assert (result.code, found(result)) == (3, ["warning unknown-resources-field"])


@pytest.mark.parametrize("name", ["esources", "ersources"])
def test_typo_in_the_first_letter_is_a_near_miss(name: str) -> None:
    write_files({"app.yaml": deployment().replace("resources:", f"{name}:")})

    assert found(plan()) == ["error unknown-resources-field"]


@pytest.mark.parametrize("name", ["ulimits", "qosResources", "source"])
def test_other_word_is_no_near_miss(name: str) -> None:
    write_files({"app.yaml": deployment() + f"        {name}: []"})

    result = plan()

    assert (result.code, found(result)) == (0, [])
    assert name in str(result.json["notes"])


@pytest.mark.parametrize(
    ("key", "text", "line"),
    [
        ("config", BROKEN, 6),
        ("config", f"# Values\n---\n{BROKEN}", 8),
        ("config", '{"limits": {"memory": "1Gi"}\n', 2),
        ("config", "limits:\n\tmemory: 1Gi\n", 3),
        ("values", "resources\n  requests:\n    memory: 1Gi\n", 3),
        ("config", "resources\n  requests:\n    memory: 1Gi\n", 3),
        ("config", "{limits: {memory: 1Gi}\n", 2),
        ("values", 'summary: "{{ $labels.pod }} is down"\n' + BROKEN, 7),
        ("values", "# Do not use ${HOME}.\n" + BROKEN, 7),
    ],
)
def test_broken_yaml_in_a_string_is_a_warning(key: str, text: str, line: int) -> None:
    write_files({"web.yaml": deployment(), "app.yaml": f"{key}: |\n{indent(text, '  ')}"})

    result = plan()

    assert (result.code, found(result)) == (3, ["warning invalid-embedded-yaml"])
    assert result.json["findings"][0]["location"] == {"file": "app.yaml", "line": line}


@pytest.mark.parametrize(
    "text",
    [
        BROKEN + "  {{- end }}",
        BROKEN + "${EXTRA}",
        'limits:\n  memory: "{{ index .sizes "web" }}"\n',
        BROKEN.replace("limits", "cache"),
        BROKEN.replace("    memory", "  cache:\n    memory"),
        BROKEN.replace("memory", "# memory"),
        f"#!/bin/sh\ncat <<EOF\n{BROKEN}EOF",
        'output: {\n  resources: limits: memory: "1Gi"\n}',
    ],
)
def test_other_string_that_is_not_yaml_is_skipped(text: str) -> None:
    write_files({"web.yaml": deployment(), "app.yaml": f"config: |\n{indent(text, '  ')}"})

    result = plan()

    assert (result.code, found(result)) == (0, [])


def test_broken_string_does_not_count_as_checked() -> None:
    write_files({"app.yaml": f"values: {json.dumps(BROKEN)}"})

    result = plan()

    assert (result.code, found(result)) == (3, ["warning invalid-embedded-yaml"])


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ("{limits: {memory: 2Mi}}", "warning limit-too-small"),
        (GI_FOR_MI, "warning limit-far-above-request"),
        (NEAR_MISS, "error unknown-resources-field"),
    ],
)
def test_rendered_mistake_is_reported_once_in_the_values(resources: str, expected: str) -> None:
    template = DEPLOYMENT % "{{ toJson .Values.resources }}"
    write_files(
        {"Chart.yaml": CHART, "values.yaml": VALUES % resources, "templates/a.yaml": template}
    )

    result = plan()

    assert found(result) == [expected]
    assert result.json["findings"][0]["location"] == {"file": "values.yaml", "line": 1}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_near_miss_in_a_target_that_does_not_render_is_an_error() -> None:
    kustomization = "resources: [web.yaml]\ncomponents: ['https://example.com/base']"
    write_files({"app/kustomization.yaml": kustomization, "app/web.yaml": DEPLOYMENT % NEAR_MISS})

    assert sorted(found(plan())) == ["error unknown-resources-field", "warning not-rendered"]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("chart", "name", "action"),
    [
        ("apps/a/", "a.yaml", "{{ .Values.a }"),
        ("a/", "_a.tpl", "{{ if 1 }}"),
        ("", "a.yaml", "{{ toYml 1 }}"),
    ],
)
def test_unparsable_template_is_unknown_until_excluded(chart: str, name: str, action: str) -> None:
    file = f"{chart}templates/{name}"
    write_files({"web.yaml": deployment(), f"{chart}Chart.yaml": CHART, file: f"\n{action}"})

    result = plan()

    (reason,) = unchecked(result)
    assert (result.code, unrendered(result)) == (3, {})
    (pattern,) = re.findall(rf"Helm v\d+\.\d+\.\d+ .* {file}:2\. .* (\S+) under exclude", reason)
    assert f"{file}:2" in memqos("plan-cgroups", ".", "-o", "sarif").err
    write_files({".memqos.yaml": f"exclude: [{pattern}]"})
    assert plan().code == 0


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    "template", ["{{ tpl .Values.a . }}", "a: {{ .Values.a }}", '{{ required "b" .Values.b }}']
)
def test_error_that_values_can_repair_stays_a_warning(template: str) -> None:
    chart = {"a/Chart.yaml": CHART, "a/values.yaml": "a: '{{ }'", "a/templates/a.yaml": template}
    write_files({"web.yaml": deployment(), **chart})

    result = plan()

    assert (result.code, unrendered(result)) == (3, {"a": "helm-error"})


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_line_of_a_base_is_annotated_once() -> None:
    write_files(
        {
            "base/web.yaml": DEPLOYMENT % "{limits: {cpu: 1, memory: 1Gi}}",
            "base/kustomization.yaml": "resources: [web.yaml]",
            "a/kustomization.yaml": "resources: [../base]",
            "b/kustomization.yaml": "resources: [../base]",
        }
    )

    result = memqos(
        "plan-cgroups", ".", "--memory-reservation-policy=TieredReservation", "-o", "github"
    )

    (annotation,) = re.findall(r"::warning file=base/web.yaml.*min-equals-max.*", result.out)
    assert set(re.findall(r"@(\w+)", annotation)) == {"a", "b"}


def test_unit_without_a_number_fails_without_claiming_that_the_api_server_rejects_it() -> None:
    write_files({"a.yaml": DEPLOYMENT % "{limits: {memory: Mi}}"})

    screen = memqos("plan-cgroups", "a.yaml")

    assert screen.code == 1
    assert "error[invalid-workload]" in screen.out
    assert "reject" not in screen.out
