"""Tests for searching a repository, which need neither Helm nor Kustomize."""

import gzip
import json
import os
import re
import textwrap
from pathlib import Path

import pytest

from memqos.adapters.repository.kustomize_loader import KustomizationLoader
from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.manifests.manifest_set import with_unique_paths
from memqos.manifests.node import NodeFacts
from memqos.manifests.reader import read_argument
from memqos.memory_qos.plan.targets import plan_targets
from memqos.repository.files.paths import Paths
from memqos.repository.kustomizations.fields import is_remote
from memqos.repository.kustomizations.kustomize_output import kustomize_documents
from tests.support.commands.permissions import unreadable
from tests.support.commands.program import memqos
from tests.support.kubelet.files import HEADER
from tests.support.repository.repositories import (
    CHART,
    deployment,
    errors,
    limit_range,
    limits,
    plan,
    unchecked,
    unrendered,
    write_files,
)


pytestmark = pytest.mark.usefixtures("work_tree")


@pytest.fixture(autouse=True)
def _no_tools(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    if "renderers" not in request.fixturenames:
        monkeypatch.setenv("PATH", os.devnull)


@pytest.mark.parametrize("name", [".cache", "vendor", "cue.mod", "node_modules", "pkg/testdata"])
def test_skipped_directory_is_read_only_if_it_is_named(name: str) -> None:
    write_files({"web.yaml": deployment(), f"{name}/db.yaml": deployment("512m", "db")})

    assert limits(plan()) == {"web": 200}
    assert errors(plan(name)) == [("limit-below-page", f"{name}/db.yaml", 11)]


@pytest.mark.parametrize(
    ("pattern", "is_excluded"),
    [
        ("old", True),
        ("old/", True),
        ("db.*", True),
        ("apps/old", True),
        ("apps/old/**", True),
        ("**/old/**", True),
        ("./apps/*/db.yaml", True),
        ("./old", False),
        ("ol", False),
    ],
)
def test_exclude_matches_a_name_or_a_path(pattern: str, is_excluded: bool) -> None:
    write_files({"web.yaml": deployment(), "apps/old/db.yaml": deployment("512m", "db")})

    assert plan("--exclude", pattern).code == (0 if is_excluded else 1)


def test_summary_of_skipped_paths_counts_the_excluded_ones() -> None:
    names = ("web.yaml", "old-a/db.yaml", "old-b/db.yaml", "vendor/db.yaml")
    write_files(dict.fromkeys(names, deployment()))

    result = memqos("plan-cgroups", ".", "--exclude", "old-*")

    assert "skipped 2 excluded paths and 1 folder" in result.err


def test_excluded_kustomization_file_also_excludes_its_inputs() -> None:
    write_files(
        {
            "web.yaml": deployment(),
            "old/kustomization.yaml": "resources: [db.yaml]",
            "old/db.yaml": deployment("512m", "db"),
        }
    )

    result = plan("--exclude", "old/kustomization.yaml")

    assert (result.code, limits(result)) == (0, {"web": 200})


def test_unreadable_directory_is_reported_and_the_others_are_planned() -> None:
    write_files({"db/db.yaml": deployment(name="db"), "web/web.yaml": deployment()})

    with unreadable(Path("db").absolute()):
        result = plan()

    assert (result.code, limits(result)) == (3, {"web": 200})
    assert "permission denied" in unchecked(result)[0].lower()


def test_one_run_lists_every_unparsable_file_and_missing_tool() -> None:
    write_files(
        {
            "a[1]\N{ROCKET}\n.yaml": "kind: Deployment\nspec: [",
            "chart/Chart.yaml": CHART,
            "chart/templates/web.yaml": deployment(name="template"),
            "kustomization.yaml": "resources: [base.yaml]",
            "base.yaml": deployment(name="base"),
            "z/web.yaml": deployment(),
        }
    )

    result = plan()

    assert (result.code, len(unchecked(result)), limits(result)) == (3, 3, {"web": 200})
    assert any("helm is not on PATH" in message for message in unchecked(result))


@pytest.mark.parametrize(
    "text", ["kind: Pod\nspec: [", "apiVersion: v1\nkind: Pod\nstatus: {phase: Running}"]
)
def test_unreadable_file_can_be_excluded_only_if_the_search_found_it(text: str) -> None:
    write_files({"a.yaml": text, "b.yaml": deployment()})

    assert "under exclude" in unchecked(plan())[0]
    assert "exclude" not in memqos("plan-cgroups", "a.yaml").err
    write_files({".memqos.yaml": "exclude: [a.yaml]"})
    assert plan().code == 0


def test_error_fails_the_run_although_another_file_cannot_be_parsed() -> None:
    write_files({"a.yaml": "kind: Pod\nspec: [", "b.yaml": deployment("512m")})

    result = plan()

    assert (result.code, len(unchecked(result))) == (1, 1)


@pytest.mark.parametrize("missing", ["image", "selector"])
def test_incomplete_workload_is_a_patch_only_below_a_kustomization(missing: str) -> None:
    lines = deployment().splitlines(keepends=True)
    patch = "".join(line for line in lines if f"{missing}:" not in line)
    write_files(
        {
            "app/kustomization.yaml": "kind: Kustomization\nresources:",
            "app/old/patch.yaml": patch.replace("{name: web}", "{name: patch}"),
            "app/job.yaml": deployment(name="unlisted"),
            "other/web.yaml": patch,
        }
    )

    assert limits(plan()) == {"unlisted": 200, "web": 200}


def test_flux_kustomization_is_an_ordinary_object() -> None:
    flux = "{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, spec: {path: ./a}}"
    write_files({"kustomization.yaml": flux, "web.yaml": deployment()})

    assert plan().code == 0


def test_limit_range_of_one_environment_does_not_apply_to_another() -> None:
    write_files(
        {
            "envs/production/apps/web.yaml": deployment(None),
            "envs/production/apps/db.yaml": deployment(None, "db"),
            "envs/staging/apps/web.yaml": deployment(None),
            "envs/staging/policy/limits.yaml": limit_range("64Mi"),
            "jobs/report.yaml": deployment(None, "report"),
        }
    )

    assert limits(plan()) == {
        "db": None,
        "web@envs/production/apps/web.yaml": None,
        "web@envs/staging/apps/web.yaml": 64,
        "report": 64,
    }


URL = "http://127.0.0.1:1/a.yaml"
PLUGIN = {"apiVersion": "builtin", "kind": "PatchTransformer", "metadata": {"name": "a"}}


@pytest.mark.parametrize(
    "fields",
    [
        {"components": [URL]},
        {"Components": [URL]},
        {"component\N{LATIN SMALL LETTER LONG S}": [URL]},
        {"components": ["git@example.com:org/repo.git"]},
        {"resources": ["file:///srv/repo"]},
        {"resources": ["remote"]},
        {"resources": ["../.."]},
        {"resources": ["link.yaml"]},
        {"resources": ["."]},
        {"patches": [{"path": URL}]},
        {"patches": [{"path": f"{URL}#\na: b"}]},
        {"patchesStrategicMerge": [URL]},
        {"patchesJson6902": [{"PATH": URL}]},
        {"replacements": [{"path": URL}]},
        {"secretGenerator": [{"envs": ["../.git/config"]}]},
        {"secretGenerator": [{"envs": ["{a/../link.yaml"]}]},
        {"patchesStrategicMerge": ["a: b/../link.yaml"]},
        {"patchesStrategicMerge": ["a: b/../../../missing.yaml"]},
        {"patches": [{"path": "/proc/self/cwd/a: b/../../missing.yaml"}]},
        {"generators": ["ssh://127.0.0.1:1/a: b"]},
        {"generators": [json.dumps({"envs": ["link\ufeff"]}, ensure_ascii=False)]},
        {"secretGenerator": [{"envs": ["../.GIT/config"]}]},
        {"openapi": {"path": URL}},
        {"crds": [URL]},
        {"configurations": [URL]},
        {"transformers": [URL]},
        {"transformers": [json.dumps({**PLUGIN, "path": URL})]},
        {"transformers": [json.dumps({"kind": "List", "items": [{**PLUGIN, "paths": [URL]}]})]},
        {"generators": ["plugins/a.yaml"]},
        {"validators": ["plugins"]},
        {"transformers": ["computed"]},
        {"transformers": [f'&a {{"path":"{URL}"}}']},
        {"transformers": [f"path: {URL}\n<<: {{path: a}}"]},
        {"transformers": [f"!!merge a: {{path: '{URL}'}}"]},
        {"transformers": [f'~\n---#\n{{"path":"{URL}"}}']},
        {"resources": [1]},
        {"patches": [{"path": True}]},
        {"patchesStrategicMerge": [1.5]},
        {"configMapGenerator": [{"files": [["a"]]}]},
    ],
    ids=str,
)
def test_kustomization_that_leaves_the_repository_is_not_rendered(fields: object) -> None:
    write_files(
        {
            "app/kustomization.yaml": json.dumps(fields),
            "app/remote/kustomization.yaml": f"components: [{URL}]",
            "app/plugins/kustomization.yaml": "resources: [a.yaml]",
            "app/plugins/a.yaml": json.dumps({**PLUGIN, "path": URL}),
            "app/computed/kustomization.yaml": "patches: [{patch: '[]'}]",
        }
    )
    Path("app/link.yaml").symlink_to("/etc/passwd")

    result = plan("app")

    (reason,) = (text for text in unchecked(result) if text.startswith("kustomization app "))
    assert "run kustomize build app, pipe" in reason
    assert result.code == 3


@pytest.mark.parametrize(("written", "name"), [("a\ufeff", "a\ufeff"), ("{a\x85b", "{a b")])
def test_invisible_character_cannot_hide_a_link(written: str, name: str) -> None:
    write_files({"kustomization.yaml": f'{{"secretGenerator": [{{"envs": ["{written}"]}}]}}'})
    Path(name).symlink_to(".git/config")

    (reason,) = unchecked(plan("--allow-empty"))

    assert "run kustomize build ., pipe" in reason


def test_path_that_only_resembles_a_number_is_followed() -> None:
    write_files({"kustomization.yaml": "configMapGenerator: [{files: [._1]}]", ".git/config": ""})
    Path("._1").symlink_to(".git/config")

    (reason,) = unchecked(plan("--allow-empty"))

    assert "._1 is missing or leads outside the repository" in reason


def test_decoy_kustomization_is_refused() -> None:
    write_files({"notes.txt": "namePrefix: a-", "prod/Kustomization": f"resources: [{URL}]"})
    Path("prod/kustomization.yaml").symlink_to("../notes.txt")

    (reason,) = unchecked(plan("--allow-empty"))

    assert "several kustomization files" in reason


def test_second_document_of_a_kustomization_is_refused() -> None:
    write_files({"kustomization.yaml": "resources: []\n---\nresources: [a.yaml]"})

    (reason,) = unchecked(plan("--allow-empty"))

    assert "several documents" in reason


def test_library_chart_is_listed_and_its_subchart_must_be_rendered() -> None:
    library = CHART.replace("}", ", type: library}")
    write_files({"Chart.yaml": library, "charts/db/Chart.yaml": CHART, "web.yaml": deployment()})

    result = plan("-v")

    assert (result.code, "1 library chart: ." in result.err) == (3, True)
    assert [reason.split()[2] for reason in unchecked(result)] == ["charts/db"]
    assert plan("--exclude", "charts/db").code == 0


def test_invalid_annotation_is_a_finding_and_ignores_nothing() -> None:
    annotated = "{name: db, annotations: {memqos/ignore: limit-below-page}}"
    db = deployment("512m", "db").replace("{name: db}", annotated)
    write_files({"db.yaml": db, "web.yaml": deployment()})

    result = plan()

    assert {(item["code"], item["pod"]) for item in result.json["findings"]} >= {
        ("invalid-ignore", "Deployment/default/db"),
        ("limit-below-page", "Deployment/default/db"),
    }
    assert (result.code, limits(result)["web"]) == (1, 200)


def test_origin_that_a_kustomization_forges_is_not_opened() -> None:
    write_files({"kustomization.yaml": "resources: [web.yaml]", "web.yaml": deployment()})
    item = KustomizationLoader(str(Path.cwd())).load(".")
    annotations = {"config.kubernetes.io/origin": "path: /etc/passwd"}

    (document,) = kustomize_documents(
        item,
        json.dumps({"metadata": {"annotations": annotations}}).encode(),
        Paths(item.root),
        item.file,
    )

    assert document.template == "kustomization.yaml"


def test_component_that_no_kustomization_uses_is_listed() -> None:
    component = "{kind: Component, resources: [db.yaml]}"
    write_files(
        {
            "kustomization.yaml": "components: [used]",
            "used/kustomization.yaml": component,
            "extra/kustomization.yaml": component,
        }
    )

    notes = [note["message"] for note in plan().json["notes"] if "unused" in note["message"]]

    assert [note.rpartition(": ")[2] for note in notes] == ["extra"]


@pytest.mark.parametrize("target", ["/etc/passwd", "../../.git/config", "../..", "../../shared"])
def test_chart_with_a_link_out_of_the_repository_is_not_rendered(target: str) -> None:
    write_files({"chart/Chart.yaml": CHART, "chart/files/a": "", "shared/a": ""})
    Path("shared/secret").symlink_to("/etc/passwd")
    Path("chart/files/link").symlink_to(target)

    reasons = unchecked(plan("--allow-empty"))

    assert len(reasons) == 1
    assert "chart/files/link" in reasons[0]


def test_plain_manifest_outside_the_repository_is_not_read() -> None:
    write_files({"../secret.yaml": deployment(name="secret"), "web.yaml": deployment()})
    Path("link.yaml").symlink_to("../secret.yaml")

    result = plan()

    assert (result.code, limits(result)) == (3, {"web": 200})


def test_fail_on_and_baseline_are_settings() -> None:
    write_files({"web.yaml": deployment("512m"), "db.yaml": deployment(None, "db")})
    write_files({"baseline.json": plan().out, ".memqos.yaml": "baseline: baseline.json"})
    assert (plan().code, plan("--baseline=").code, plan("--isolated").code) == (0, 1, 1)

    # peak-only is a code of another command.
    write_files({"web.yaml": deployment("2Mi")})
    write_files({".memqos.yaml": "fail-on: [warning, peak-only]"})
    assert (plan().code, plan("--isolated").code) == (1, 0)


def test_isolated_ignores_the_environment_and_a_broken_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write_files({"web.yaml": deployment(), ".memqos.yaml": "["})
    monkeypatch.setenv("MEMQOS_KUBELET_VERSION", "1.35")

    assert plan().code == 3
    assert plan("--isolated").json["kubeletVersionAssumed"] is True


def test_suppressions_that_match_nothing_are_reported() -> None:
    write_files({"web.yaml": deployment("512m")})
    rule = "ignore: [{code: limit-below-page, object: Deployment/default/web, reason: test}]"
    write_files({".baseline": plan().out, ".memqos.yaml": f"baseline: .baseline\n{rule}"})
    in_use = memqos("plan-cgroups", ".", "-v").err

    write_files({"web.yaml": deployment()})
    unused = memqos("plan-cgroups", ".", "-v").err

    assert "limit-below-page in Deployment/default/web" not in in_use
    assert unused.count("limit-below-page in Deployment/default/web") == 2


def test_count_of_one_target_is_not_reported_as_the_total() -> None:
    text = deployment().replace("limits:", "requests: {memory: 1Mi}, limits:")
    names = ("production", "staging")
    targets = with_unique_paths({name: read_argument(text, name) for name in names})
    settings = {"memoryThrottlingFactor": 0.8, "cgroupRoot": "/pods.slice"}
    config = parse_kubelet({"kind": "KubeletConfiguration", **settings})

    findings = plan_targets(config, NodeFacts(), targets).report.findings

    (finding,) = (item for item in findings if item.code == "throttled-without-swap")
    assert list(finding.evidence["targets"]) == ["production", "staging"]
    assert finding.evidence["containers"] == 2
    (general,) = (item for item in findings if item.code == "cgroup-root-slice")
    assert "targets" not in general.evidence


FAILING = deployment("512m", "db")
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
OPEN_QUOTE = f"{CONFIG_MAP}data:\n  a: \ufeff'\n"
WITHOUT_TYPE = FAILING.split("\n", 2)[2]


def as_item(text: str) -> str:
    return "- " + textwrap.indent(text, "  ").lstrip()


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (f"{CONFIG_MAP}---#:\n{textwrap.indent(FAILING, '  ')}", 3),
        (f"{CONFIG_MAP}---\u00a0#:\n{textwrap.indent(FAILING, '  ')}", 3),
        (f"kind: List\nitems:\n{as_item(OPEN_QUOTE)}{as_item(FAILING)}#'", 1),
        (f"{CONFIG_MAP}--- # a\n\ufeff{FAILING}", 3),
        ('{"a": "#", "a": "", "apiVersion": "v1", "kind": "Pod"}', 3),
        (f"apiVersion: apps/v1\nkind: Deployment\nitems:\n{as_item(FAILING)}", 1),
        (f"{deployment()}items:\n{as_item(WITHOUT_TYPE)}", 1),
    ],
)
def test_file_cannot_hide_a_workload_that_kubectl_reads(text: str, code: int) -> None:
    write_files({"kustomization.yaml": "", "a.yaml": text, "web.yaml": deployment(name="ok")})

    assert plan().code == code


def test_long_reference_is_matched_in_linear_time() -> None:
    host = "a@" + "." * 3_000_000  # A quadratic pattern takes hours.

    assert (is_remote(host), is_remote(f"{host}/repo")) == (False, True)


def test_compressed_file_is_read_only_if_it_is_named() -> None:
    write_files({"web.yaml": deployment()})
    Path("db.yaml").write_bytes(gzip.compress(FAILING.encode()))
    Path("job.yaml").write_text(deployment(name="job"), encoding="utf-16")

    result = plan()

    assert (result.code, limits(result)) == (0, {"job": 200, "web": 200})
    assert any("db.yaml" in note["message"] for note in result.json["notes"])
    assert memqos("plan-cgroups", "db.yaml").code == 1


LIMIT = "{limits: {memory: 512m}}"


@pytest.mark.parametrize(
    ("name", "text", "code"),
    [
        ("values.yaml", f"services: {{api: {{resources: {LIMIT}}}}}", 1),
        ("compose/values.yaml", f"services: [api]\nresources: {LIMIT}", 1),
        ("compose-values.yaml", f"resources: {LIMIT}", 1),
        ("docker-compose.yml", f"x-size: {LIMIT}\nservices: {{api: {{}}}}", 0),
        ("stack.yaml", f"services: {{api: {{deploy: {{resources: {LIMIT}}}}}}}", 0),
        ("stack.yaml", f"x-a: {LIMIT}\n---\nservices: {{a: {{deploy: {{resources: {{}}}}}}}}", 0),
        ("map.yaml", f"{CONFIG_MAP}data: {{compose.yaml: '{{services: , x-a: {LIMIT}}}'}}", 0),
    ],
)
def test_only_a_compose_file_may_use_its_units(name: str, text: str, code: int) -> None:
    write_files({name: text, "web.yaml": deployment()})

    assert plan().code == code


@pytest.mark.parametrize(
    ("arguments", "location"),
    [
        (["out"], ("out/db.yaml", 12)),
        (["out/db.yaml"], ("out/db.yaml", 12)),
        (["out/db.yaml", "--source-dir", "."], ("shop/templates/db.yaml", 11)),
        (["out", "--source-dir", "."], ("shop/templates/db.yaml", 11)),
        (["-"], ("shop/templates/db.yaml", 11)),
    ],
)
def test_source_comment_locates_only_in_a_pipe_or_with_source_dir(
    arguments: list[str], location: tuple[str, int]
) -> None:
    output = f"# Source: shop/templates/db.yaml\n{FAILING}"
    write_files({"out/db.yaml": output, "shop/templates/db.yaml": FAILING})
    stdin = output.encode() if "-" in arguments else b""

    result = memqos("plan-cgroups", *arguments, "-o", "json", stdin=stdin)

    assert errors(result) == [("limit-below-page", *location)]


def test_new_file_with_the_same_source_comment_keeps_the_baseline_valid() -> None:
    comment = "# Source: shop/templates/db.yaml\n"
    write_files({"b.yaml": comment + FAILING, "c.yaml": comment + FAILING})
    write_files({".baseline": plan().out, "a.yaml": comment + deployment(name="db")})

    assert (plan().code, plan("--baseline", ".baseline").code) == (1, 0)


def test_file_that_several_links_lead_to_is_reported_once() -> None:
    write_files({"z/db.yaml": FAILING, "z/values.yaml": f"resources: {LIMIT}"})
    write_files({"z/broken.yaml": "kind: Pod\nspec: [", "a/Chart.yaml": CHART, "b/README": ""})
    for directory in "ab":
        for name in ("db.yaml", "values.yaml", "broken.yaml"):
            Path(directory, name).symlink_to(f"../z/{name}")

    result = plan()

    assert sorted(file for _, file, _ in errors(result)) == ["z/db.yaml", "z/values.yaml"]
    assert sum("broken.yaml" in reason for reason in unchecked(result)) == 1
    assert len(errors(memqos("plan-cgroups", "a/db.yaml", "b/db.yaml", "-o", "json"))) == 1


def test_linked_limit_range_applies_in_the_environment_of_the_link() -> None:
    write_files({f"{name}/web.yaml": deployment(None) for name in "ab"})
    write_files({"a/limits.yaml": limit_range("64Mi")})
    Path("b/limits.yaml").symlink_to("../a/limits.yaml")

    assert limits(plan()) == {"web@a/web.yaml": 64, "web@b/web.yaml": 64}


@pytest.mark.parametrize("policy", ["None", "TieredReservation"])
@pytest.mark.parametrize(("uid", "severity", "code"), [(None, "error", 1), ("1", "warning", 0)])
def test_tiny_request_is_an_error_unless_the_pod_runs(
    uid: str | None, severity: str, code: int, policy: str
) -> None:
    spec = {"containers": [{"name": "app", "resources": {"requests": {"memory": "512m"}}}]}
    pod = {"kind": "Pod", "metadata": {"name": "web", "uid": uid}, "spec": spec}
    config = f"{HEADER}memoryReservationPolicy: {policy}"
    write_files({"pod.json": json.dumps(pod), "kubelet.yaml": config})

    result = memqos("plan-cgroups", "pod.json", "--kubelet-config", "kubelet.yaml", "-o", "json")

    found = [item for item in result.json["findings"] if item["code"] == "request-below-page"]
    assert (result.code, [item["severity"] for item in found]) == (code, [severity])


REMOTE = {
    "app/kustomization.yaml": f"resources: [db.yaml]\ncomponents: [{URL}]",
    "app/db.yaml": deployment(name="db"),
    "web.yaml": deployment(),
}


def test_target_with_a_remote_component_is_a_warning_unless_it_is_named() -> None:
    write_files(REMOTE)

    result = plan()

    assert (result.code, unrendered(result)) == (3, {"app": "remote-base"})
    assert (plan("./app/").code, plan("--fail-on", "not-rendered").code) == (3, 1)


@pytest.mark.parametrize(
    "files",
    [
        {"app/db.yaml": "kind: Deployment\nspec: ["},
        {"app/kustomization.yaml": "resources: ["},
        {"app/kustomization.yaml": f"resources: [{URL}, ../..]"},
        {"app/kustomization.yaml": "resources: ['file:///srv/repo']"},
        {
            "app/kustomization.yaml": f"{{resources: [{URL}], patches: [{{path: a}}]}}",
            "app/a": "[",
        },
    ],
)
def test_remote_base_does_not_excuse_a_broken_or_unsafe_target(files: dict[str, str]) -> None:
    write_files(REMOTE | files)

    result = plan()

    assert (result.code, unrendered(result), len(unchecked(result))) == (3, {}, 1)


@pytest.mark.parametrize(
    ("script", "code", "warnings"),
    [
        ("echo 'Error: a value is required' >&2; exit 1", 3, {"chart": "helm-error"}),
        ("echo 'Error: unknown flag: --skip-schema-validation' >&2; exit 1", 3, {}),  # before 3.16
        ("echo 'fatal error: out of memory' >&2; exit 2", 3, {}),
        ("kill -KILL $$", 3, {}),
    ],
)
def test_helm_failure_is_a_warning_only_if_helm_rejects_the_chart(
    script: str, code: int, warnings: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    write_files({"chart/Chart.yaml": CHART, "web.yaml": deployment()})
    write_files({"../bin/helm": f"#!/bin/sh\n{script}\n"})
    Path("../bin/helm").chmod(0o755)
    monkeypatch.setenv("PATH", str(Path("../bin").resolve()))

    result = plan()

    assert (result.code, unrendered(result)) == (code, warnings)


@pytest.mark.parametrize("prefix", ["Error", "fatal error"])
@pytest.mark.parametrize("path", [".", "chart"])
def test_report_quotes_a_tool_only_if_it_is_verbose(
    prefix: str, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = f"#!/bin/sh\necho '{prefix}: made-up-password' >&2; exit 1\n"
    write_files({"chart/Chart.yaml": CHART, "../bin/helm": script})
    Path("../bin/helm").chmod(0o755)
    monkeypatch.setenv("PATH", str(Path("../bin").resolve()))

    brief = memqos("plan-cgroups", path, "-o", "json")

    assert "made-up-password" not in brief.out + brief.err
    assert "made-up-password" in memqos("plan-cgroups", path, "-o", "json", "-v").out


def test_advice_for_a_target_has_no_plan_that_lacks_the_options_of_the_run() -> None:
    write_files(REMOTE)

    findings = plan("--capacity=64Gi").json["findings"]

    (advice,) = (item["advice"] for item in findings if item["code"] == "not-rendered")
    assert advice["command"] == "kustomize build app"


def test_ignored_target_is_still_counted_and_its_amounts_are_checked() -> None:
    rule = "ignore: [{code: not-rendered, object: app, reason: a test}]"
    write_files({**REMOTE, ".memqos.yaml": rule})
    correct = memqos("plan-cgroups", ".", "--fail-on", "warning")
    write_files({"app/db.yaml": FAILING})

    assert (correct.code, "0 of 1 kustomization" in correct.out.splitlines()[1]) == (0, True)
    assert errors(plan()) == [("limit-below-page", "app/db.yaml", 11)]


def test_baseline_accepts_only_the_targets_that_it_lists() -> None:
    write_files(REMOTE)
    write_files({".baseline": plan().out})
    options = ("--baseline", ".baseline", "--fail-on", "not-rendered")
    before = plan(*options)
    write_files({"new/kustomization.yaml": f"components: [{URL}]"})

    after = plan(*options)

    assert (before.code, after.code, list(unrendered(after))) == (0, 1, ["new"])


def test_text_has_one_entry_for_each_cause_and_the_details_only_with_verbose() -> None:
    write_files({f"app{n}/kustomization.yaml": f"components: [{URL}]" for n in range(30)})
    write_files({"web.yaml": deployment(), "a.yaml": deployment(name="'${NAME}'")})

    brief, verbose = (memqos("plan-cgroups", ".", *options).out for options in ([], ["-v"]))

    assert "0 of 30 kustomizations and 0 of 1 template" in brief.splitlines()[1]
    assert (brief.count("[not-rendered]"), brief.count(URL)) == (2, 0)
    assert (verbose.count("[not-rendered]"), verbose.count(URL)) == (31, 30)
    assert "31 of 31" in memqos("plan-cgroups", ".", "-o", "table", "-q").err


def test_baseline_settles_a_run_in_which_nothing_renders() -> None:
    write_files({"app/kustomization.yaml": REMOTE["app/kustomization.yaml"]})

    assert (plan().code, plan("--write-baseline", "baseline.json").code) == (3, 0)


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("text", "code"),
    [
        (f"resources: [{URL}]\nnamespace: shop", 0),
        ("resources: [../remote]", 0),
        (f"helmCharts: [{{name: a, repo: '{URL}'}}]", 0),
        (f"helmCharts: [{{name: a, repo: '{URL}', valuesInline: {{a: b}}}}]", 0),
        ("resources: [../remote, db.yaml]", 0),
        ("resources: [../remote, missing.yaml]", 3),
    ],
)
def test_remote_part_is_scope_unless_all_pods_are_needed(text: str, code: int) -> None:
    write_files({**REMOTE, "app/kustomization.yaml": text})
    write_files({"remote/kustomization.yaml": f"resources: [{URL}]"})

    assert (plan().code, memqos("list-killable", ".").code) == (code, 3)


@pytest.mark.parametrize(
    "files",
    [
        {"a[1].yaml": deployment(name="a") + "kind: Deployment"},
        {"a.yaml": "kind: Pod\nspec: ["},
        {"app/kustomization.yaml": "resources: [../..]"},
        {"kustomization.yaml": f"components: [{URL}]"},
    ],
)
def test_failure_that_no_baseline_accepts_names_its_exclude(files: dict[str, str]) -> None:
    write_files({"web.yaml": deployment(), **files})

    (reason,) = unchecked(plan())
    (pattern,) = re.findall(r"list (\S+) under exclude", reason)

    assert plan("--write-baseline", "baseline.json").code == 3
    assert plan("--exclude", pattern).code == 0


@pytest.mark.parametrize(
    ("text", "is_template"),
    [
        (f"{{{{- if .Values.enabled }}}}\n{FAILING}{{{{- end }}}}", True),
        (f"{{% if enabled %}}\n{FAILING}{{% endif %}}", True),
        (deployment(name="{{ name }}"), True),
        (deployment("'${LIMIT}'"), True),
        (f"{CONFIG_MAP}data:\n  a: {{{{ a }}}}\n  memory: c\n", True),
        (f"{CONFIG_MAP}data:\n  a: b\n  ${{MORE}}\n\n  memory: d\n", True),
        (f"{CONFIG_MAP}data:\n  $MORE\n  memory: d\n", True),
        (f"{CONFIG_MAP}data:\n  a: '{{{{ $labels.pod }}}}'\n  b: c\n memory: e\n", False),
        (f"{CONFIG_MAP}data:\n  a: |\n    ${{HOME}}\n  b: c\n  memory: e: f\n", False),
        ("kind: Deployment\nmetadata: {name: a}\nspec: {template: {spec: {}}}", False),
    ],
)
def test_found_template_is_a_warning_but_a_broken_manifest_is_not(
    text: str, is_template: bool
) -> None:
    write_files({"a.yaml": text, "web.yaml": deployment(name="ok")})

    result = plan()

    assert (result.code, unrendered(result)) == (3, {"a.yaml": "template"} if is_template else {})
    assert memqos("plan-cgroups", "a.yaml", "web.yaml").code == 3


@pytest.mark.parametrize(
    "text",
    [
        f"{CONFIG_MAP}data:\n  a: {{{{ a }}}}\n  b: c\n",
        f"{CONFIG_MAP}---\n{{{{- if .A }}}}\n{CONFIG_MAP}{{{{- end }}}}\n",
        "apiVersion: node.k8s.io/v1\nkind: RuntimeClass\nmetadata: {name: '${NAME}'}",
        "apiVersion: '${VERSION}'\nkind: Queue\nmetadata: {name: a}",
    ],
)
def test_template_without_pods_is_no_warning(text: str) -> None:
    write_files({"a.yaml": text, "web.yaml": deployment()})

    result = plan()

    assert (result.code, unrendered(result)) == (0, {})


def test_kustomization_that_is_a_template_is_a_warning() -> None:
    write_files({"app/kustomization.yaml": "resources: {{ files }}", "web.yaml": deployment()})

    result = plan()

    assert (result.code, unrendered(result)) == (3, {"app": "template"})


@pytest.mark.parametrize(
    ("chart", "arguments", "is_checked"),
    [
        (".cache", ["."], True),
        ("vendor/charts/.shop", ["."], True),
        ("apps/vendor/shop", ["apps"], True),
        (".cache", ["apps"], False),
        (".cache", [".", "--exclude=.cache"], False),
        ("vendor/charts/shop", [".", "--exclude=charts"], False),
        ("vendor/charts/shop", [".", "--exclude=vendor/*/shop"], False),
        (".git/shop", ["."], False),
        ("vendor/.git/shop", ["."], False),
        ("../.cache", ["."], False),
    ],
)
def test_listed_chart_is_the_only_thing_read_in_a_skipped_directory(
    chart: str, arguments: list[str], is_checked: bool
) -> None:
    write_files(
        {
            ".memqos.yaml": f"charts: [{{path: {chart}}}]",
            f"{chart}/Chart.yaml": CHART,
            f"{chart}/values.yaml": "resources: {limits: {memory: 512m}}",
            "vendor/fixture.yaml": deployment("512m", "db"),
            "apps/web.yaml": deployment(),
        }
    )

    result = memqos("plan-cgroups", *arguments, "-o", "json")

    assert [file for _, file, _ in errors(result)] == [f"{chart}/values.yaml"] * is_checked
    assert result.code == (1 if is_checked else 0)


def test_object_without_an_origin_is_attributed_to_its_kustomization() -> None:
    write_files({"app/kustomization.yaml": "resources: [web.yaml]", "app/web.yaml": deployment()})
    kustomization = KustomizationLoader(str(Path.cwd())).load("app")

    (document,) = kustomize_documents(
        kustomization, deployment().encode(), Paths(kustomization.root), kustomization.file
    )

    assert document.template == "app/kustomization.yaml"
