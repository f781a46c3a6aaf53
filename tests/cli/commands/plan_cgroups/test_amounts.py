"""Tests for the requests and limits that a repository states outside of its pods."""

import json
import re
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest

from memqos.formats import goyaml
from tests.support.commands.program import CommandResult, memqos
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.repository.repositories import CHART, deployment, errors, plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

TYPO = "resources:\n  limits:\n    memory: 512m\n"
RELEASE = """\
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: wiki}
spec:
  values:
    resources:
      limits:
        memory: 512m
"""
APPLICATION = """\
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: wiki}
spec:
  source:
    helm:
      values: %s
"""
TEMPLATE = deployment(None).replace("{}", "{{ toJson .Values.resources }}")


def problems(result: CommandResult) -> list[tuple[str, int]]:
    """Return the code and the line of each error or warning that is not a symptom of another."""
    return sorted(
        (item["code"], item["location"]["line"])
        for item in result.json["findings"]
        if item["severity"] != "info" and item["duplicateOf"] is None
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("appResources:\n  limits:\n    memory: 1GB", [("invalid-workload", 3)]),
        ("requests:\n  memory: 2Gi\nlimits:\n  memory: 1Gi", [("invalid-workload", 2)]),
        ("requests: {cpu: 2}\nlimits: {cpu: 1, memory: 1Gi}", [("invalid-workload", 1)]),
        (
            "resources:\n  osd:\n    requests: {memory: 512}\n    limits: {memory: 4095}",
            [("limit-below-page", 4), ("request-below-page", 3)],
        ),
        ("requests: {memory: 1Gi}\nlimits: {memory: 2000m}", [("limit-below-page", 2)]),
        ("- a:\n    limit: {memory: 1Gi}", [("unknown-resources-field", 2)]),
        ("limits: {memory: 1Gi}\nrequest: {cpu: 1}", [("unknown-resources-field", 2)]),
        ("a: &a\n  limits: {memory: 1m}\nb: *a\nc: {<<: *a}", [("limit-below-page", 2)]),
        ("a: &a\n  memory: 1m\nlimits:\n  <<: *a", [("limit-below-page", 2)]),
        (f"{TYPO}---\n{TYPO}", [("limit-below-page", 3), ("limit-below-page", 7)]),
        (f"a: 1\na: 2\n{TYPO}", [("limit-below-page", 5)]),
        ("v: |\n  a: 1\n  a: 2\n  limits: {memory: 1m}", [("limit-below-page", 4)]),
        (
            RELEASE.replace("512m", "1Gi").replace(
                "wiki}", "wiki, annotations: {a: 'limits: {memory: 1m}'}}"
            ),
            [("limit-below-page", 3)],
        ),
        (RELEASE, [("limit-below-page", 8)]),
        (
            "- op: replace\n  path: /spec/resources/limits/memory\n  value: 3GB",
            [("invalid-workload", 3)],
        ),
        (
            "patch: |\n  - op: add\n    path: /a/resources/requests\n    value:\n      memory: 1m",
            [("request-below-page", 5)],
        ),
        (
            APPLICATION % "|\n\n        db:\n          limits:\n            memory: 512m",
            [("limit-below-page", 11)],
        ),
        (APPLICATION % r'"db:\n  limits:\n    memory: 512m"', [("limit-below-page", 7)]),
        (
            deployment(None).replace(
                "{}", "\n          requests: {memory: 1m}\n          limits: {memory: 1m}"
            ),
            [("limit-below-page", 13), ("request-below-page", 12)],
        ),
        (
            deployment() + "        env: [{name: A, value: '{limits: {memory: 1m}}'}]",
            [("limit-below-page", 13)],
        ),
    ],
)
def test_wrong_amount_is_reported_once_at_its_line(text: str, expected: Any) -> None:
    write_files({"a.yaml": text})

    assert problems(plan()) == expected


@pytest.mark.parametrize(
    "text",
    [
        "requests: {memory: 1Gi}\nlimits: {memory: 0}",
        "requests: {memory: 1M}",
        "limits: {memory: '${MEMORY}'}\nrequests: {memory: '?*'}",
        "limits: {memory: 1Gi}\nrequested: {memory: 1Gi}\njvmLimits: {memory: 512m}",
        "limit: {cpu: 1}",
        "- {op: test, path: /spec/resources/limits/memory, value: 512m}",
        "- {op: add, path: /spec/resources/limits/memory, value: '${MEMORY}'}",
        "- {op: add, path: /reservedMemory/0/limits/memory, value: 1m}",
        "services:\n  db:\n    deploy: {resources: {limits: {memory: 512m}}}",
        "type: object\nproperties:\n  resources: {default: {limits: {memory: 1m}}}",
        "openAPIV3Schema: {default: {limits: {memory: 1m}}}",
        "kubectl.kubernetes.io/last-applied-configuration: 'limits: {memory: 1m}'",
        "script: 'echo limits: memory: 1m'",
    ],
)
def test_what_proves_no_mistake_is_skipped(text: str) -> None:
    write_files({"a.yaml": text, "web.yaml": deployment()})

    result = plan("--fail-on=warning")

    assert (result.code, problems(result)) == (0, [])


def test_fix_for_a_json_patch_names_its_value() -> None:
    write_files({"a.yaml": "- {op: add, path: /spec/resources/limits/memory, value: 512m}"})

    text = memqos("plan-cgroups", ".").out

    assert '[0].value: "512Mi"' in text
    assert "a.yaml:1: error[limit-below-page] field [0].value" in text


@pytest.mark.parametrize("text", [TYPO, "resources:\n  limits:\n    memory: {{ size }}Mi\n"])
def test_files_that_cannot_be_parsed_are_named(text: str) -> None:
    condition = "%{ if tracing }\ntracing: true\n%{ endif }\n"
    others = {f"values/{number}.yaml": condition for number in range(7)}
    write_files({**others, "values/web.yaml": text + condition, "web.yaml": deployment()})

    result, verbose = memqos("plan-cgroups", "."), memqos("plan-cgroups", ".", "-v")

    assert result.code == 3
    assert "values/web.yaml" in result.out
    assert "values/6.yaml" not in result.err
    assert all(name in verbose.err for name in others)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_template_that_is_off_is_named_if_it_states_an_amount() -> None:
    optional = "{{ if .Values.enabled }}\n%s{{ end }}"
    write_files(
        {
            "Chart.yaml": CHART,
            "templates/web.yaml": "{{ if true }}\n" + deployment() + "{{ end }}",
            "templates/db.yaml": optional % deployment("512m", "db"),
            "templates/job.yaml": optional % TEMPLATE,
            "templates/cache.yaml": optional % "memory: {{ .Values.cache.size }}Mi\n",
            "templates/queue.yaml": optional % 'memory: "{{ .Values.queue.size }}"\n',
        }
    )

    result = memqos("plan-cgroups", ".")

    assert result.code == 0
    assert re.findall(r"templates/(\w+)", result.err) == ["cache", "db", "queue"]


def repeated(value: str) -> str:
    """Return YAML in which aliases repeat a value 10,000 times."""
    lines = (f"a{n + 1}: &a{n + 1} [{f'*a{n},' * 10}]\n" for n in range(4))
    return f"a0: &a0 {value}\n{''.join(lines)}"


def test_what_aliases_repeat_is_searched_once() -> None:
    write_files({"a.yaml": repeated(json.dumps(repeated("{limits: {memory: 1m}}")))})

    assert [item["code"] for item in plan().json["findings"] if item["pod"]] == [
        "limit-below-page"
    ]


def test_containers_that_share_an_alias_have_one_problem() -> None:
    text = deployment(None).replace("{}", "&shared\n          limits: {memory: 1m}")
    write_files({"a.yaml": text + "      - {name: other, image: a, resources: *shared}"})

    assert problems(plan()) == [("limit-below-page", 12)]


def test_huge_key_is_not_repeated_in_findings() -> None:
    key = "k" * 100_000
    write_files({"a.yaml": f"{TYPO}? {key}\n:\n" + "- limits: {memory: 1m}\n" * 10})

    assert len(plan().out) < len(key)


def test_mappings_are_counted_separately_and_make_a_repository_not_empty() -> None:
    write_files({"kubelet.yaml": "reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}]"})
    assert plan().code == 3

    write_files({"values.yaml": "a: {limits: {memory: 1Gi}}\nb: {requests: {memory: 1Gi}}"})
    assert plan().code == 0

    write_files({"web.yaml": deployment()})
    assert "1 pod and 2 other 'resources' blocks" in memqos("plan-cgroups", ".").out


@pytest.mark.parametrize(
    "files",
    [
        {".memqos.yaml": "exclude: [apps]"},
        {".memqos.yaml": "ignore: [{code: limit-below-page, object: '*wiki*', reason: test}]"},
        {
            ".memqos.yaml": "exclude: [values.yaml]",
            "apps/wiki/release.yaml": RELEASE.replace(
                "wiki}", "wiki, annotations: {memqos/ignore: 'limit-below-page: test'}}"
            ),
        },
    ],
)
def test_findings_can_be_excluded_and_ignored(files: dict[str, str]) -> None:
    write_files({"apps/wiki/values.yaml": TYPO, "apps/wiki/release.yaml": RELEASE})
    assert len(errors(plan())) == 2

    write_files(files)

    assert plan("--allow-empty").code == 0


def test_baseline_accepts_only_the_mappings_that_it_lists() -> None:
    write_files({"values.yaml": TYPO})
    Path("../baseline.json").write_text(plan().out)
    write_files({"values.yaml": f"db: {{limits: {{memory: 1m}}}}\n{TYPO}", "prod.yaml": TYPO})

    assert errors(plan("--baseline=../baseline.json")) == [
        ("limit-below-page", "prod.yaml", 3),
        ("limit-below-page", "values.yaml", 1),
    ]


def test_committed_baseline_is_not_an_unknown_kind() -> None:
    write_files({"web.yaml": deployment()})
    before = plan()
    write_files({"baseline.json": before.out})

    assert plan("--baseline=baseline.json").json["skippedChecks"] == before.json["skippedChecks"]


def test_unused_patch_is_checked() -> None:
    patch = deployment("512m").partition("        image")[0]
    write_files({"kustomization.yaml": "", "patch.yaml": patch})

    assert errors(plan()) == [("limit-below-page", "patch.yaml", 11)]


def test_piped_custom_resource_points_to_its_source() -> None:
    write_files({"deploy/release.yaml": f"# The wiki\n{RELEASE}"})
    origin = "wiki, annotations: {config.kubernetes.io/origin: 'path: release.yaml'}}"
    rendered = RELEASE.replace("wiki}", origin).encode()

    result = memqos("plan-cgroups", "-", "--source-dir=deploy", "-o", "json", stdin=rendered)

    assert errors(result) == [("limit-below-page", "deploy/release.yaml", 9)]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_chart_points_to_its_values() -> None:
    write_files({"a/Chart.yaml": CHART, "a/templates/a.yaml": TEMPLATE, "a/values.yaml": TYPO})

    result = plan()

    assert errors(result) == [("limit-below-page", "a/values.yaml", 3)]
    assert result.json["findings"][0]["pod"] == "Deployment/default/web"


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_guaranteed_pod_of_a_chart_is_one_warning_at_its_values() -> None:
    values = "resources:\n  limits: {cpu: 1, memory: 1Gi}\n  requests: {cpu: 1, memory: 1Gi}"
    write_files({"a/Chart.yaml": CHART, "a/templates/a.yaml": TEMPLATE, "a/values.yaml": values})
    Path("../kubelet.yaml").write_text(
        KUBELET_HEADER + "memoryReservationPolicy: TieredReservation"
    )

    findings = plan("--kubelet-config=../kubelet.yaml").json["findings"]

    (finding,) = (item for item in findings if item["code"] == "min-equals-max")
    assert finding["severity"] == "warning"
    assert finding["location"] == {"file": "a/values.yaml", "line": 3}


def workload(name: str, resources: str) -> str:
    return deployment(None, name).replace("{}", resources)


def locations(code: str) -> dict[str, str]:
    """Return where each Deployment that is not a duplicate has a finding, with protection on."""
    Path("../kubelet.yaml").write_text(
        KUBELET_HEADER + "memoryReservationPolicy: TieredReservation"
    )
    return {
        item["pod"].split("/")[2]: "{file}:{line}".format(**item["location"])
        for item in plan("--kubelet-config=../kubelet.yaml").json["findings"]
        if (item["code"], item["duplicateOf"]) == (code, None) and "Deployment/" in item["pod"]
    }


SAME_AMOUNTS = [
    ("min-equals-max", "{limits: {cpu: 1, memory: 1Gi}, requests: {cpu: 1, memory: 1Gi}}"),
    ("limit-below-page", "{limits: {memory: 512m}}"),
]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(("code", "amounts"), SAME_AMOUNTS)
def test_workloads_of_a_chart_point_only_to_values_that_they_use(code: str, amounts: str) -> None:
    uses = "{{ toJson .Values.%s }}"
    write_files(
        {
            "Chart.yaml": CHART,
            "values.yaml": f"app: {amounts}\nstore: {amounts}\nsub-chart: {{app: {amounts}}}",
            "templates/web.yaml": workload("web", uses % "app"),
            "templates/twin.yaml": workload("twin", uses % "app"),
            "templates/db.yaml": workload("db", uses % "store"),
            "templates/fixed.yaml": workload("fixed", amounts) + "{{/* a template */}}",
            "templates/two.yaml": workload("a", uses % "app") + "---\n" + workload("b", amounts),
            "charts/sub-chart/Chart.yaml": CHART.replace("shop", "sub-chart"),
            "charts/sub-chart/templates/a.yaml": workload("sub", uses % "app"),
        }
    )

    assert locations(code) == {
        "web": "values.yaml:1",
        "twin": "values.yaml:1",
        "db": "values.yaml:2",
        "sub": "values.yaml:3",
        "fixed": "templates/fixed.yaml:11",
        "a": "templates/two.yaml:1",
        "b": "templates/two.yaml:1",
    }


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(("code", "amounts"), SAME_AMOUNTS)
def test_untraced_workload_leads_to_the_values_with_its_amount(code: str, amounts: str) -> None:
    helper = '{{ define "r" }}{{ toJson .Values.b.resources }}{{ end }}'
    uses = {
        "direct": "{{ with .Values.b.resources }}{{ toJson . }}{{ end }}",
        "scope": "{{ with .Values.b }}{{ toJson .resources }}{{ end }}",
        "tie": '{{ include "r" . }}',
    }
    write_files(
        {
            "one/Chart.yaml": CHART,
            "one/values.yaml": f"b: {{resources: {amounts}}}",
            "one/templates/_helpers.tpl": helper,
            "one/templates/a.yaml": workload("helper", uses["tie"]),
            "two/Chart.yaml": CHART,
            "two/values.yaml": f"a: {{resources: {amounts}}}\nb: {{resources: {amounts}}}",
            "two/templates/_helpers.tpl": helper,
            **{f"two/templates/{name}.yaml": workload(name, use) for name, use in uses.items()},
        }
    )

    assert locations(code) == {
        "helper": "one/values.yaml:1",
        "direct": "two/values.yaml:2",
        "scope": "two/values.yaml:2",
        "tie": "two/templates/tie.yaml:11",
    }
    advised = {
        item["pod"].split("/")[2]: re.findall(r"values.yaml:(\d)", item["advice"]["explanation"])
        for item in plan("--kubelet-config=../kubelet.yaml").json["findings"]
        if item["code"] == code and "Deployment/" in item["pod"]
    }
    assert advised == {"helper": [], "direct": [], "scope": ["1", "2"], "tie": ["1", "2"]}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(("code", "amounts"), SAME_AMOUNTS)
def test_workloads_of_a_kustomization_point_to_their_own_inputs(code: str, amounts: str) -> None:
    path = "/spec/template/spec/containers/0/resources"
    write_files(
        {
            "kustomization.yaml": "resources: [web.yaml, webhook.yaml]\n"
            "patches: [{path: patch.yaml, target: {name: webhook}}]",
            "web.yaml": workload("web", amounts),
            "webhook.yaml": deployment(name="webhook"),
            "patch.yaml": f"- {{op: replace, path: {path}, value: {amounts}}}",
        }
    )

    assert locations(code) == {"web": "web.yaml:11", "webhook": "patch.yaml:1"}


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_values_of_another_chart_are_not_blamed() -> None:
    template = deployment('{{ print 512 "m" }} ')
    write_files({"a/Chart.yaml": CHART, "a/templates/a.yaml": template, "values.yaml": TYPO})

    assert [file for _, file, _ in errors(plan())] == ["a/templates/a.yaml", "values.yaml"]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_base_of_two_overlays_is_reported_once() -> None:
    write_files(
        {
            "base/kustomization.yaml": "resources: [web.yaml, release.yaml]",
            "base/web.yaml": deployment("512m"),
            "base/release.yaml": RELEASE,
            "a/kustomization.yaml": "resources: [../base]\nnamePrefix: a-",
            "b/kustomization.yaml": "resources: [../base]\nnamespace: b",
        }
    )

    assert problems(plan()) == [("limit-below-page", 8), ("limit-below-page", 11)]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_excluded_inputs_stay_excluded_in_the_output() -> None:
    generator = "configMapGenerator: [{name: a, files: [wiki/values.yaml]}]"
    write_files(
        {
            "kustomization.yaml": f"resources: [wiki/release.yaml]\n{generator}",
            "wiki/release.yaml": RELEASE,
            "wiki/values.yaml": TYPO,
        }
    )

    assert len(errors(plan())) == 2
    assert errors(plan("--exclude=wiki")) == []


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_link_out_of_the_repository_is_not_read() -> None:
    write_files({"a/Chart.yaml": CHART, "../secret.yaml": TYPO})
    Path("a/values.yaml").symlink_to("../../secret.yaml")

    result = plan()

    assert (result.code, errors(result)) == (3, [])


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_inputs_are_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    write_files(
        {
            "kustomization.yaml": "resources: [web.yaml]\npatches: [{path: patch.yaml}]",
            "web.yaml": deployment(),
            "patch.yaml": deployment("512m"),
            "values.yaml": TYPO,
        }
    )
    sources = []
    decode = goyaml.decode_stream

    def record(text: Any, *arguments: Any, **options: Any) -> Any:
        sources.append(text.source)
        return decode(text, *arguments, **options)

    monkeypatch.setattr(goyaml, "decode_stream", record)

    assert [file for _, file, _ in errors(plan())] == ["patch.yaml", "values.yaml"]
    assert sorted(name for name in sources if "kustomiz" not in name) == [
        "patch",  # Its copy, which shows whether Kustomize needs the API schema.
        "patch.yaml",
        "values.yaml",
        "web.yaml",
    ]


@pytest.mark.parametrize(
    ("resources", "is_reported"),
    [
        ("null", True),
        ("{requests: {memory: 1Gi}}", True),
        ("{}", False),
        ("{memory: 1Gi}", False),
        ("{limits: {memory: 2Gi}}", False),
        ("{requests: {storage: 1Gi}}", False),
        ("[pods]", False),
    ],
)
def test_limits_beside_resources_get_a_warning_only_if_resources_lacks_them(
    resources: str, is_reported: bool
) -> None:
    write_files({"values.yaml": f"db:\n  resources: {resources}\n  limits: {{memory: 2Gi}}"})

    result = plan()

    assert result.code == (3 if is_reported else 0)
    assert problems(result) == ([("unknown-resources-field", 3)] if is_reported else [])


@pytest.mark.parametrize(
    ("version", "kind", "code"),
    [("apps/v1", "Deployment", 1), ("argoproj.io/v1alpha1", "Rollout", 3)],
)
def test_limits_beside_the_resources_of_a_container_are_reported_once(
    version: str, kind: str, code: int
) -> None:
    text = deployment(None).replace("{}", "\n        limits: {memory: 1Gi}")
    write_files({"web.yaml": text.replace("apps/v1", version).replace("Deployment", kind)})

    result = plan()

    assert (result.code, problems(result)) == (code, [("unknown-resources-field", 12)])


HELM_HEADER = "---\n# Source: shop/templates/web.yaml\n"


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("name", ["-", "rendered.yaml"])
def test_output_of_helm_may_repeat_a_key_that_no_plan_reads(name: str, newline: str) -> None:
    text = f"{HELM_HEADER}{deployment('512m')}        image: web\n".replace("\n", newline)
    Path("rendered.yaml").write_bytes(text.encode())
    stdin = text.encode() if name == "-" else b""

    result = memqos("plan-cgroups", "-f", name, "-o", "json", stdin=stdin)

    assert [code for code, _ in problems(result)] == ["limit-below-page"]


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (f"{HELM_HEADER}{deployment('512m')}        resources: {{}}", 15),
        (f"{HELM_HEADER}{deployment('512m')}apiVersion: v1\nkind: Service", 15),
        (f"{deployment()}        image: web", 13),
    ],
    ids=["resources", "missing-separator", "not-from-helm"],
)
def test_other_repeated_key_in_a_pipe_is_refused_at_its_line(text: str, line: int) -> None:
    result = memqos("plan-cgroups", "-f", "-", stdin=text.encode())

    assert result.code == 3
    assert re.search(rf"\b{line}\b.*duplicate key", result.err)


def test_kind_that_resembles_ciphertext_does_not_hide_its_items() -> None:
    item = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "hidden"}}
    listing = {"apiVersion": "v1", "kind": "ENC[]", "items": [item]}
    write_files({"web.yaml": deployment(), "list.json": json.dumps(listing)})

    assert plan().code == 3


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("resources:\n  requests:\n  memory: 1Gi", [3]),
        ("resources:\n  requests: {memory: 1Gi}\n  limits:\n  memory: 2Gi", [4]),
        ("resources:\n  limits: {}\n  memory: 1Gi", [3]),
        ("resources:\n  limits: {cpu: 1}\n  memory: 1Gi", [3]),
        ("resources:\n  limits:\n  memory: large", []),
        ("cache:\n  limits:\n  memory: 1Gi", []),
        (deployment(None).replace("{}", "{limits: null, memory: 1Gi}"), [ANY]),
    ],
)
def test_memory_beside_a_null_side_is_reported_once(text: str, lines: list[int]) -> None:
    write_files({"values.yaml": text})

    assert problems(plan(".")) == [("unknown-resources-field", line) for line in lines]


def test_indenting_memory_as_advised_reveals_its_wrong_unit() -> None:
    write_files({"wiki.yaml": RELEASE.replace("  memory:", "memory:")})
    assert problems(plan(".")) == [("unknown-resources-field", 8)]

    write_files({"wiki.yaml": RELEASE})
    assert problems(plan(".")) == [("limit-below-page", 8)]


OWN_KEY = "resources: {limit: {memory: 1Gi}}"
READS_OWN_KEY = '{{ define "size" }}{{ .Values.resources.limit.memory }}{{ end }}'


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize("chart", ["web/", ""])
@pytest.mark.parametrize(
    ("files", "warned"),
    [
        ({}, []),
        ({"values-prod.yaml": OWN_KEY}, []),
        ({"deploy/other.yaml": OWN_KEY}, []),
        ({"values.yaml": f"db: {{{OWN_KEY}}}"}, ["values.yaml"]),
        ({"templates/_size.tpl": READS_OWN_KEY.replace("limit", "limitRange")}, ["values.yaml"]),
        (
            {
                "values.yaml": f"db: {{{OWN_KEY}}}",
                "charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
                "charts/db/values.yaml": OWN_KEY,
                "charts/db/templates/_size.tpl": READS_OWN_KEY,
            },
            [],
        ),
        (
            {
                "values.yaml": "resources: {limits: null, memory: 1Gi}",
                "templates/_size.tpl": READS_OWN_KEY.replace(".limit", ""),
            },
            [],
        ),
    ],
)
def test_key_is_accepted_only_in_the_values_that_a_template_names(
    chart: str, files: dict[str, str], warned: list[str]
) -> None:
    defaults = {
        "Chart.yaml": CHART,
        "values.yaml": OWN_KEY,
        "templates/web.yaml": deployment("1Gi"),
        "templates/_size.tpl": READS_OWN_KEY,
    }
    write_files({chart + name: text for name, text in (defaults | files).items()})

    result = plan(".")

    findings = result.json["findings"]
    assert [
        item["location"]["file"] for item in findings if item["code"] == "unknown-resources-field"
    ] == [chart + name for name in warned]


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_key_in_a_listed_values_file_is_renamed_only_if_the_chart_does_not_read_it() -> None:
    write_files(
        {
            ".memqos.yaml": "charts: [{path: web, values: [prod.yaml]}]",
            "prod.yaml": OWN_KEY.replace("limit", "limts"),
            "web/Chart.yaml": CHART,
            "web/values.yaml": OWN_KEY,
            "web/templates/web.yaml": deployment("1Gi"),
            "web/templates/_size.tpl": READS_OWN_KEY,
        }
    )

    (finding,) = plan(".").json["findings"]

    assert finding["location"]["file"] == "prod.yaml"
    assert "unless the chart" in str(finding["advice"])


def test_renaming_a_key_as_advised_reveals_its_wrong_unit() -> None:
    write_files({"wiki.yaml": RELEASE.replace("limits:", "limit:")})
    assert problems(plan(".")) == [("unknown-resources-field", 7)]

    write_files({"wiki.yaml": RELEASE})
    assert problems(plan(".")) == [("limit-below-page", 8)]
