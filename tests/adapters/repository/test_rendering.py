"""Plan repositories with the real Helm and Kustomize."""

import json
import re
import shutil
import socket
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from memqos.adapters.repository import tools
from memqos.adapters.repository.settings import Settings
from memqos.adapters.repository_plan import CommandOptions, run_plan
from memqos.adapters.source_map import SourceMap
from memqos.reporting.findings import Location
from memqos.repository.locations.sources import Sources
from tests.support.cluster.control_plane import VERSION
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.repository.repositories import (
    CHART,
    deployment,
    errors,
    gaps,
    limit_range,
    limits,
    plan,
    unchecked,
    unrendered,
    write_files,
)
from tests.support.tools.programs import conda_program


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

BASE = {"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": deployment()}
OVERLAY = "resources: [../base]\n"
TEMPLATE = deployment("{{ .Values.limit }}").replace("}}}}", "}} }}")
JSON_PATCH = json.dumps(
    [
        {
            "op": "replace",
            "path": "/spec/template/spec/containers/0/resources/limits/memory",
            "value": "512m",
        }
    ]
)


@pytest.fixture
def url() -> Iterator[str]:
    """Yield a loopback URL, which Go requests without a proxy. Nothing may connect to it."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}/a.json"
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


def contents() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


@pytest.mark.parametrize("program", ["kustomize", "kubectl"])
def test_each_overlay_has_its_own_limit_ranges(
    program: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if program == "kubectl":
        kubectl = conda_program("kubectl", f"kubernetes-client={VERSION}")
        monkeypatch.setenv("PATH", str(kubectl.parent))
    write_files(
        {
            **BASE,
            "base/web.yaml": deployment(None),
            "production/kustomization.yaml": OVERLAY,
            "staging/kustomization.yaml": "resources: [../base, limits.yaml]",
            "staging/limits.yaml": limit_range("64Mi"),
            "empty/kustomization.yaml": "resources: []",
            "component/kustomization.yaml": "{kind: Component, resources: [db.yaml]}",
            "component/db.yaml": deployment(name="db"),
        }
    )
    before = contents()

    result = plan()

    assert (result.code, limits(result)) == (0, {"web@production": None, "web@staging": 64})
    assert contents() == before


@pytest.mark.parametrize(
    ("patches", "location"),
    [
        ([{"path": "patch.yaml"}], ("production/patch.yaml", 11)),
        ([{"patch": deployment("512m")}], ("production/kustomization.yaml", 3)),
        ([{"path": "patch.json", "target": {"name": "web"}}], ("production/patch.json", 1)),
    ],
)
def test_finding_points_to_the_patch_of_its_overlay(
    patches: object, location: tuple[str, int]
) -> None:
    overlay = f"{OVERLAY}namePrefix: a-"
    write_files(
        {
            **BASE,
            "production/kustomization.yaml": f"{overlay}\npatches: {json.dumps(patches)}",
            "production/patch.yaml": deployment("512m").partition("        image")[0],
            "production/patch.json": JSON_PATCH,
            "staging/kustomization.yaml": overlay,
        }
    )
    for file in {"production/patch.yaml", "production/patch.json"} - {location[0]}:
        Path(file).unlink()  # Its amount would be reported as well.

    assert errors(plan()) == [("limit-below-page", *location)]


def test_amount_in_a_shared_json_patch_is_one_problem_in_that_patch() -> None:
    patches = [{"path": "size.json", "target": {"kind": "StatefulSet|Deployment"}}]
    write_files(
        {
            **BASE,
            "small/kustomization.yaml": json.dumps({"kind": "Component", "patches": patches}),
            "small/size.json": JSON_PATCH.replace("512m", "3GB"),
            "production/kustomization.yaml": f"{OVERLAY}components: [../small]",
            "staging/kustomization.yaml": f"{OVERLAY}components: [../small]",
        }
    )

    result = plan()

    assert set(errors(result)) == {("invalid-workload", "small/size.json", 1)}
    assert sum(item["duplicateOf"] is None for item in result.json["findings"]) == 1


@pytest.mark.parametrize(
    ("index", "location"), [(0, ("production/size.json", 1)), (1, ("base/web.yaml", 11))]
)
def test_json_patch_is_blamed_only_for_its_own_container(
    index: int, location: tuple[str, int]
) -> None:
    patches = [{"path": "size.json", "target": {"kind": "Job|Deployment", "name": "(db|web)"}}]
    sidecar = "      - {name: log, image: log, resources: {limits: {memory: 10Mi}}}"
    write_files(
        {
            **BASE,
            "base/web.yaml": deployment() + sidecar,
            "production/kustomization.yaml": f"{OVERLAY}patches: {json.dumps(patches)}",
            "production/size.json": JSON_PATCH.replace("/0/", f"/{index}/").replace("512m", "1Gi"),
        }
    )
    sources = SourceMap(Sources.from_scan(run_plan(["."], CommandOptions(), Settings()).scan))

    assert sources.locate_pod("Deployment/default/web", "app") == Location(*location)


def test_invalid_workload_points_to_its_base_in_each_overlay() -> None:
    overlays = {f"{name}/kustomization.yaml": OVERLAY for name in ("production", "staging")}
    write_files({**BASE, **overlays, "base/web.yaml": deployment("1GB")})

    assert set(errors(plan())) == {("invalid-workload", "base/web.yaml", 11)}


def test_annotation_in_one_overlay_does_not_apply_to_another() -> None:
    annotation = "commonAnnotations: {memqos/ignore: 'limit-below-page: a test'}"
    write_files(
        {
            **BASE,
            "base/web.yaml": deployment("512m"),
            "production/kustomization.yaml": OVERLAY,
            "staging/kustomization.yaml": OVERLAY + annotation,
        }
    )

    assert errors(plan()) == [("limit-below-page", "base/web.yaml", 11)]


REQUIRES = {"chart/Chart.yaml": CHART, "chart/templates/a.yaml": '{{ required "a" .Values.a }}'}


def test_each_target_that_does_not_render_is_a_warning_with_its_cause() -> None:
    write_files(
        {
            "app/kustomization.yaml": "resources: [../middle]",
            "middle/kustomization.yaml": "resources: [../base, missing.yaml]",
            **BASE,
            **REQUIRES,
            "chart/kustomization.yaml": "helmCharts: [{name: a}]",
            "parent/Chart.yaml": parent_of_db("alias: db"),
            "flux/kustomization.yaml": "resources: [a.yaml]",
            "flux/a.yaml": deployment("'${LIMIT}'", "a"),
        }
    )

    result = plan()

    assert (result.code, limits(result)) == (3, {"web": 200})
    assert unrendered(result) == {
        "app": "kustomize-error",
        "middle": "kustomize-error",
        "chart": "helm-error",
        "HelmChart.kustomize.config.k8s.io/default/a@chart/kustomization.yaml": "invalid-release",
        "parent": "missing-dependency",
        "flux/a.yaml": "template",
    }


@pytest.mark.parametrize(
    "files",
    [
        {".memqos.yaml": "charts: [{path: chart}]"},
        {"chart/values.yaml": "a: ["},
        {"base/web.yaml": "kind: Deployment\nspec: ["},
    ],
)
def test_listed_chart_or_unparsable_input_exits_3(files: dict[str, str]) -> None:
    write_files({**BASE, **REQUIRES, "db.yaml": deployment(name="db"), **files})

    result = plan()

    assert (result.code, len(unchecked(result))) == (3, 1)


@pytest.mark.parametrize(
    "name",
    [" {{ .Values.a }} ", "'{{ .Values.a }}'", "{{ .Values.a }}-db"],
)
def test_chart_that_needs_a_value_for_a_name_is_a_warning_unless_listed(name: str) -> None:
    write_files(
        {
            "chart/Chart.yaml": CHART,
            "chart/templates/db.yaml": deployment(name=name),
            "chart/templates/web.yaml": deployment(),
        }
    )
    found = plan()
    write_files({".memqos.yaml": "charts: [{path: chart}]"})

    assert (found.code, limits(found)) == (3, {"web": 200})
    assert unrendered(found) == {"chart": "helm-error"}
    assert (plan().code, unrendered(plan())) == (3, {})


def test_plain_yaml_of_a_chart_that_does_not_render_is_checked() -> None:
    write_files({**REQUIRES, "chart/templates/web.yaml": deployment("512m")})

    assert errors(plan()) == [("limit-below-page", "chart/templates/web.yaml", 11)]


def test_chart_is_rendered_once_for_each_entry_in_the_settings() -> None:
    write_files(
        {
            "web/Chart.yaml": CHART,
            "web/values.yaml": "{limit: 200Mi, db: {limit: 300Mi}}",
            "web/templates/web.yaml": TEMPLATE,
            "web/charts/db/Chart.yaml": CHART.replace("shop", "db"),
            "web/charts/db/values.yaml": "limit: 512m",
            "web/charts/db/templates/db.yaml": TEMPLATE.replace("name: web", "name: db"),
            "library/Chart.yaml": CHART.replace("}", ", type: library}"),
            "production.yaml": "limit: 512m",
        }
    )
    defaults = plan()
    write_files({".memqos.yaml": "charts: [{path: web}, {path: web, values: [production.yaml]}]"})
    both = plan()

    assert (defaults.code, limits(defaults)) == (0, {"web": 200, "db": 300})
    assert errors(both) == [("limit-below-page", "web/templates/web.yaml", 11)]
    assert limits(both)["web@web"] == 200


def test_hostile_chart_reads_no_secret_and_fetches_nothing(url: str) -> None:
    write_files(
        {
            "../secret": "hunter2",
            ".git/config": "hunter2",
            "Chart.yaml": CHART,
            "templates/a.yaml": '{{ fail (cat "read:" (.Files.Get ".git/config")) }}',
        }
    )
    at_root = plan("-v")
    shutil.rmtree("templates")
    Path("Chart.yaml").unlink()
    write_files(
        {
            "link/Chart.yaml": CHART,
            "link/templates/a.yaml": '{{ fail (.Files.Get "link") }}',
            "schema/Chart.yaml": CHART,
            "schema/values.schema.json": json.dumps({"$ref": url}),
            "schema/templates/web.yaml": deployment(),
            "values/Chart.yaml": CHART,
            f"a,{url}": "",
            ".memqos.yaml": f"charts: [{{path: values, values: ['a,{url}']}},"
            " {path: values, values: [../secret]}]",
        }
    )
    Path("link/link").symlink_to("../../secret")

    result = plan("-v")

    assert "read:" in unchecked(at_root)[0]
    assert (result.code, len(unchecked(result)), limits(result)) == (3, 3, {"web": 200})
    assert "hunter2" not in at_root.out + result.out + result.err


@pytest.mark.parametrize(
    ("limit", "value", "template"),
    [
        ("MAX_SECONDS", 1, "{{ range until 99999 }}{{ range until 99999 }}{{ end }}{{ end }}"),
        ("MAX_OUTPUT_BYTES", 1 << 16, 'a: {{ repeat 99999 "a" }}'),
        ("MAX_MEMORY_BYTES", 3 << 30, '# {{ len (repeat 3000000000 "a") }}'),
    ],
)
def test_hostile_chart_is_stopped_at_a_limit(
    limit: str, value: int, template: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tools, limit, value)
    write_files({"a/Chart.yaml": CHART, "a/templates/a.yaml": template, "web.yaml": deployment()})

    result = plan()

    assert (result.code, len(unchecked(result)), limits(result)) == (3, 1, {"web": 200})


def test_hostile_kustomization_runs_and_fetches_nothing(url: str, work_tree: Path) -> None:
    function = {"config.kubernetes.io/function": "exec: {path: ./run.sh}"}
    plugin = {"apiVersion": "builtin", "kind": "PatchTransformer", "metadata": {"name": "a"}}
    program = {
        "apiVersion": "a/v1",
        "kind": "A",
        "metadata": {"name": "a", "annotations": function},
    }
    hostile = {
        "resource": {"resources": [url]},
        "patch": {"patches": [{"path": url}]},
        "inline": {"transformers": [json.dumps({**plugin, "path": url})]},
        "computed": {"transformers": ["plugin"]},
        "exec": {"generators": [json.dumps(program)]},
        "helm": {"helmCharts": [{"name": "a", "repo": url}]},
        "outside": {"resources": ["../../base"]},
    }
    write_files({f"{name}/kustomization.yaml": json.dumps(item) for name, item in hostile.items()})
    add_url = [{"op": "add", "path": "/path", "value": url}]
    patch = {"target": {"name": "a"}, "patch": json.dumps(add_url)}
    computed = {"resources": ["a.yaml"], "patches": [patch]}
    write_files({"computed/plugin/kustomization.yaml": json.dumps(computed)})
    write_files({"computed/plugin/a.yaml": json.dumps(plugin)})
    write_files({f"../{name}": text for name, text in BASE.items()})
    write_files({"exec/run.sh": f"#!/bin/sh\n: > {work_tree}/executed"})
    Path("exec/run.sh").chmod(0o755)
    before = contents()

    result = plan("--allow-empty")

    assert (result.code, len(unchecked(result)), limits(result)) == (3, 1, {})
    assert unrendered(result).keys() == hostile.keys() - {"resource", "helm", "outside"}
    assert unrendered(result)["computed"] == "computed-plugin"
    assert contents() == before


def test_link_through_the_working_directory_reads_no_secret() -> None:
    template = '{{ fail (.Files.Get "data") }}'
    write_files({"../secret": "hunter2", "Chart.yaml": CHART, "templates/a.yaml": template})
    Path("a/b/c").mkdir(parents=True)
    Path("chart").symlink_to("a/b/c")
    Path("data").symlink_to("/proc/self/cwd/chart/../../../secret")

    result = plan("-v")

    assert (result.code, "hunter2" in result.out + result.err) == (3, False)


def test_links_in_the_repository_render_as_they_do_without_a_copy() -> None:
    write_files(
        {
            "lib/app/kustomization.yaml": "resources: [../base]",
            **{f"lib/{name}": text for name, text in BASE.items()},
            "lib/extra/kustomization.yaml": "{kind: Component, resources: [db.yaml]}",
            "lib/extra/db.yaml": deployment("300Mi", "db"),
            "production/kustomization.yaml": "{resources: [app], components: [extra]}",
            "chart/Chart.yaml": CHART,
            "vendor/job.yaml": deployment("400Mi", "job"),
        }
    )
    Path("production/app").symlink_to("../lib/app")
    Path("production/extra").symlink_to("../lib/extra")
    Path("chart/templates").symlink_to("../vendor")

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 200, "db": 300, "job": 400})


DB = deployment("512m", "db")
DB_CHART = {"charts/db/Chart.yaml": CHART.replace("shop", "db"), "charts/db/templates/a.yaml": DB}
LIBRARY = CHART.replace("}", ", type: library}")


def parent_of_db(options: str) -> str:
    return CHART.replace("}", f", dependencies: [{{name: db, version: 1.0.0, {options}}}]}}")


@pytest.mark.parametrize(
    "files",
    [
        {"Chart.yaml": f"{CHART}\n---\ntype: library", "templates/a.yaml": DB},
        {"Chart.yaml": LIBRARY.replace("type", "ty\ufeffpe"), "templates/a.yaml": DB},
        {"Chart.yaml": LIBRARY, "requirements.yaml": "type: application", "templates/a.yaml": DB},
        {"Chart.yaml": CHART, "crds/a.yaml": DB},
        {"Chart.yaml": CHART, "charts/a.yaml": DB, ".helmignore": "charts"},
        {"Chart.yaml": LIBRARY, **DB_CHART},
        {"Chart.yaml": CHART, ".helmignore": "charts/", **DB_CHART},
        {"Chart.yaml": CHART, ".helmignore": "d[b]", **DB_CHART},
        {"Chart.yaml": parent_of_db("condition: db.x"), "values.yaml": "db: {x: no}", **DB_CHART},
        {"Chart.yaml": parent_of_db("alias: other"), **DB_CHART},
    ],
)
def test_chart_cannot_hide_a_workload(files: dict[str, str]) -> None:
    write_files(files)

    result = plan()

    assert ([code for code, _, _ in errors(result)], unchecked(result)) == (
        ["limit-below-page"],
        [],
    )


def beside_db(**fields: object) -> dict[str, str]:
    kustomization = json.dumps({"resources": ["web.yaml"], **fields})
    db = deployment(name="db")
    return {"kustomization.yaml": kustomization, "web.yaml": deployment(), "db.yaml": db}


@pytest.mark.parametrize(
    ("files", "names"),
    [
        ({**BASE, "preview/kustomization.yaml": OVERLAY}, "base"),
        (beside_db(configMapGenerator=[{"name": "a", "files": ["db.yaml"]}]), "db.yaml"),
        (beside_db(patches=[{"path": "db.yaml", "target": {"kind": "None"}}]), "db.yaml"),
        (beside_db(kind="Component", resources=["db.yaml"]), "., db.yaml"),
        ({"Chart.yaml": LIBRARY, "templates/a.yaml": f"{DB}kind: Deployment"}, "templates/a.yaml"),
        ({"Chart.yaml": CHART, "templates/a.yaml": DB, ".helmignore": "a.*"}, "templates/a.yaml"),
        ({"Chart.yaml": LIBRARY, "crds/a.yaml": DB}, "crds/a.yaml"),
        ({"Chart.yaml": LIBRARY, "crds/Kustomization": OVERLAY}, "crds/Kustomization"),
        ({"Chart.yaml": CHART, **DB_CHART, "charts/db/templates/a.yaml": ""}, "charts/db"),
        (
            beside_db(patches=[{"path": "db.yaml"}])
            | {"db.yaml": deployment().split("    image")[0]},
            None,
        ),
    ],
)
def test_one_line_names_what_was_not_planned_by_itself(
    files: dict[str, str], names: str | None
) -> None:
    write_files(files)

    is_routine = names in ("base", "charts/db")

    result = plan("--allow-empty", "-v" if is_routine else "--quiet")

    label = "rendered only as part" if is_routine else "not planned"
    lines = [line for line in result.err.splitlines() if label in line]
    assert [line.rpartition(": ")[2] for line in lines] == ([names] if names else [])
    assert result.code == 0


@pytest.mark.parametrize(
    ("options", "path"),
    [("condition: db.x", "."), ("condition: db.x", "charts"), ("alias: db", ".")],
)
def test_subchart_that_does_not_render_alone_is_a_warning(options: str, path: str) -> None:
    write_files(
        {
            **DB_CHART,
            "Chart.yaml": parent_of_db(options),
            "values.yaml": "db: {x: false}",
            "charts/db/templates/a.yaml": "# {{ .Values.global.image.registry }}",
        }
    )

    result = memqos("plan-cgroups", path, "--allow-empty", "-o", "json")

    assert unrendered(result) == {"charts/db": "helm-error"}
    assert result.code == 3
    assert bool(unchecked(result)) is (options == "alias: db")  # It breaks the named chart.


def test_subchart_can_load_a_template_from_its_files() -> None:
    write_files(
        {
            **DB_CHART,
            "Chart.yaml": CHART,
            "values.yaml": "db: {limit: 300Mi}",
            "charts/db/templates/a.yaml": '{{ tpl (.Files.Get "files/web.yaml") . }}',
            "charts/db/files/web.yaml": TEMPLATE,
        }
    )

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 300})


@pytest.mark.parametrize("origin", ["../secret.yaml", ".git/secret.yaml", "link"])
@pytest.mark.parametrize("file", ["db.yaml", "templates/db.yaml"])
@pytest.mark.parametrize("is_comment", [True, False])
def test_forged_origin_is_not_opened(origin: str, file: str, is_comment: bool) -> None:
    metadata = f"{{name: db, annotations: {{config.kubernetes.io/origin: 'path: {origin}'}}}}"
    text = f"# Source: shop/{origin}\n{DB}" if is_comment else DB.replace("{name: db}", metadata)
    write_files({"../secret.yaml": DB, ".git/secret.yaml": DB, file: text})
    Path("link").symlink_to("../secret.yaml")
    if file != "db.yaml":
        write_files({"Chart.yaml": CHART, ".helmignore": "link"})

    assert [name in (file, "Chart.yaml") for _, name, _ in errors(plan())] == [True]


def test_manifest_with_the_name_of_a_target_cannot_forge_its_origin() -> None:
    write_files(
        {
            "../secret.yaml": DB,
            ".memqos.yaml": "charts: [{path: chart, values: [a.yaml]}]",
            "a.yaml": "{}",
            "chart/Chart.yaml": CHART,
            "chart+a.yaml": f"# Source: ../secret.yaml\n{DB}",
        }
    )

    assert [file for _, file, _ in errors(plan())] == ["chart+a.yaml"]


def test_node_cgroups_are_shown_once_or_with_their_target() -> None:
    for name, limit in (("a", "100Mi"), ("b", "200Mi")):
        files = {
            "kustomization.yaml": "resources: [pod.yaml]",
            "pod.yaml": deployment(limit, name),
        }
        write_files({f"{name}/{file}": text for file, text in files.items()})
    kind = KUBELET_HEADER
    write_files({".factor": kind + "memoryThrottlingFactor: 0.9"})
    write_files({".tiered": kind + "memoryReservationPolicy: TieredReservation"})
    command = ("plan-cgroups", ".", "--capacity=8Gi")

    same = memqos(*command, "--kubelet-config=.factor").out
    different = memqos(*command, "--kubelet-config=.tiered", "--replicas").out
    tree = memqos(*command, "-o", "tree").out

    assert re.findall(r"(?m)^kubepods\S*", same) == ["kubepods"]
    rows = re.findall(r"(?m)^(kubepods\S*) +(\S+)", different)
    assert rows == [("kubepods@a", "100Mi"), ("kubepods@b", "200Mi")]
    assert re.findall(r"(?:kubepods.slice@|Deployment/default/)(\w)", tree) == ["a", "a", "b", "b"]


def test_template_in_a_named_directory_is_planned_by_itself_and_in_its_chart() -> None:
    write_files({"c/Chart.yaml": CHART, "c/templates/web.yaml": deployment()})

    result = memqos("plan-cgroups", "c/templates", ".", "-o", "json")

    assert limits(result) == {"web@c/templates/web.yaml": 200, "web@c": 200}


def write_secret(source: str, more: str = "") -> None:
    generator = f"secretGenerator: [{{name: login, {source}}}]\n"
    write_files({**BASE, "production/kustomization.yaml": OVERLAY + generator + more})


@pytest.mark.parametrize("source", ["files: [a, key=b/c, copy=a]", "envs: [.env]", "env: .env"])
def test_missing_secret_is_created_only_in_the_copy(source: str) -> None:
    write_secret(source)

    result = plan()

    assert (result.code, unrendered(result), limits(result)) == (0, {}, {"web": 200})
    assert [path.name for path in Path("production").iterdir()] == ["kustomization.yaml"]


@pytest.mark.parametrize(
    "use", ["configMapGenerator: [{name: size, files: [a]}]", "bases: [a]", "transformers: [a]"]
)
def test_missing_secret_that_has_another_use_stays_missing(use: str) -> None:
    write_secret("files: [a]", use)

    assert unrendered(plan()) == {"production": "kustomize-error"}


@pytest.mark.parametrize(
    "paths",
    [["../../a"], ["../.git/a"], ["a\0"], ["a", "a/b"], ["a" * 300], ["a/" * 300 + "b"]],
    ids=["outside", "git", "null", "file-and-directory", "long", "deep"],
)
def test_missing_secret_with_a_hostile_path_is_not_rendered(paths: list[str]) -> None:
    write_secret(f"files: {json.dumps(paths)}")

    result = plan("production")

    assert result.code == 3
    assert "production was not rendered" in unchecked(result)[0]


@pytest.mark.parametrize("settings", ["fail-on: not-rendered", "charts: [{path: a}, {path: b}]"])
@pytest.mark.parametrize(
    ("action", "pointer"),
    [
        ("hunter2", "{}/templates/app.yaml:2"),
        (".Values.hunter2.size", "{}/templates/app.yaml:2"),
        ('fail "hunter2 shop/values.yaml:7:1 executing it"', "{}/templates/app.yaml:2"),
        ('include "size" .', "{0}/templates/_helpers.tpl:1, called from {0}/templates/app.yaml:2"),
        ('"a: *hunter2"', "helm template {}"),
    ],
)
def test_failed_job_points_to_each_error_without_quoting_helm(
    settings: str, action: str, pointer: str
) -> None:
    helper = '{{ define "size" }}{{ .Values.hunter2.size }}{{ end }}'
    write_files({".memqos.yaml": settings, "web.yaml": deployment()})
    for chart in "ab":
        write_files(
            {
                f"{chart}/Chart.yaml": CHART,
                f"{chart}/values.yaml": "",
                f"{chart}/templates/_helpers.tpl": helper,
                f"{chart}/templates/app.yaml": f"\n{{{{ {action} }}}}",
            }
        )

    for output in ("text", "github"):
        result = plan("-o", output)
        text = " ".join(result.out.replace("%0A", " ").split())
        assert all(pointer.format(chart) in text for chart in "ab")
        assert "hunter2" not in result.out + result.err
    verbose = plan("-o", "text", "-v")
    assert "hunter2" in verbose.out + verbose.err
    assert "hunter2" not in plan().out
    assert "hunter2" in plan("-v").out


def test_shared_file_is_a_kustomize_error_with_its_own_command() -> None:
    write_files(
        {
            **BASE,
            "broken/kustomization.yaml": "secretGenerator: [{name: a, literals: [b]}]",
            "shares/kustomization.yaml": "resources: [../base/web.yaml]",
        }
    )

    assert unrendered(plan()) == {"broken": "kustomize-error", "shares": "kustomize-error"}
    assert "--load-restrictor=LoadRestrictionsNone shares" in plan("-o", "text").out


def test_annotation_is_on_the_line_of_the_template_that_failed() -> None:
    write_files({"app/Chart.yaml": CHART, "app/templates/a.yaml": "\n{{ .Values.a.b }}"})

    assert "::warning file=app/templates/a.yaml,line=2," in plan("-o", "github").out


@pytest.mark.parametrize("action", [".Values.a.b", 'required "a is missing" .Values.a'])
def test_failure_in_a_packaged_subchart_names_its_template(action: str) -> None:
    write_files({"app/Chart.yaml": CHART, "vendor/Chart.yaml": CHART})
    write_files({"vendor/templates/a.yaml": f"\n{{{{ {action} }}}}"})
    Path("app/charts").mkdir()
    with tarfile.open("app/charts/shop.tgz", "w:gz") as archive:
        archive.add("vendor", "shop")

    annotations = plan("-o", "github").out

    assert "app/charts/shop/templates/a.yaml:2" in annotations
    assert "::warning file=app/Chart.yaml," in annotations


@pytest.mark.parametrize(
    ("existing", "patches", "is_accepted"),
    [
        pytest.param("a", "", True, id="same-file"),
        pytest.param("a", "patches: [{path: size.yaml}]", False, id="own-patch"),
        pytest.param("ab", "", False, id="entries-name-other-targets"),
    ],
)
def test_baseline_entry_without_a_target_accepts_the_same_file_in_a_new_overlay(
    existing: str, patches: str, is_accepted: bool
) -> None:
    write_files(BASE | {"base/web.yaml": deployment("512m")})
    write_files({f"{name}/kustomization.yaml": OVERLAY for name in existing})
    write_files({"../baseline.json": plan().out, "new/kustomization.yaml": OVERLAY + patches})
    if patches:
        write_files({"new/size.yaml": deployment("256m")})

    result = plan("--baseline=../baseline.json")

    reported = {item["pod"] for item in result.json["findings"]}
    assert reported == (set() if is_accepted else {"Deployment/default/web@new"})
    assert "the baseline has" not in result.err


@pytest.mark.parametrize(("folder", "plan_code"), [("files", 0), ("deploy", 1)])
def test_template_that_its_chart_never_loads_is_named_and_fails_to_protect(
    folder: str, plan_code: int
) -> None:
    write_files(
        {
            "Chart.yaml": CHART,
            "templates/_load.tpl": '{{ define "load" }}{{ printf "files/%s" . }}{{ end }}',
            "templates/db.yaml": '{{ .Files.Get (include "load" "db.txt") }}',
            "files/db.txt": deployment(name="db"),
            f"{folder}/web.yaml": deployment(None, "{{ .Release.Name }}"),
        }
    )

    planned = memqos("plan-cgroups", ".", "--fail-on", "not-rendered")
    protected = memqos("list-killable", ".", "--protect", "*/*")

    assert (planned.code, protected.code) == (plan_code, 3)
    assert f"{folder}/web.yaml" in planned.out + planned.err
    assert f"{folder}/web.yaml" in protected.out + protected.err


def unapplied_values() -> list[str]:
    """Return the values files that the plan of the working directory names as not applied."""
    return [file for file, reason in gaps(plan()).items() if reason == "unapplied-values"]


CHART_WITH_VALUES = {
    "shop/Chart.yaml": CHART,
    "shop/values.yaml": "resources: {limits: {memory: 1Gi}}",
    "shop/templates/web.yaml": deployment(None).replace("{}", "{{ toJson .Values.resources }}"),
}


@pytest.mark.parametrize(
    ("file", "is_for_shop"),
    [
        ("agent/examples/large/values.yaml", False),
        ("envs/prod/agent.yaml", False),
        ("envs/prod/shop.yaml", True),
        ("envs/prod/values.yaml", True),
    ],
)
def test_values_of_a_chart_that_does_not_render_are_not_offered_to_another(
    file: str, is_for_shop: bool
) -> None:
    agent = {name.replace("shop/", "agent/"): text for name, text in CHART_WITH_VALUES.items()}
    agent["agent/templates/mode.yaml"] = '{{ required "set a mode" .Values.mode }}'
    write_files({**CHART_WITH_VALUES, **agent, file: "resources: {limits: {memory: 2Gi}}"})

    assert unapplied_values() == ([file] if is_for_shop else [])


LARGE_REQUEST = "resources: {requests: {memory: 4Gi}}"


@pytest.mark.parametrize(
    ("file", "text", "is_named"),
    [
        ("shop/production.yaml", LARGE_REQUEST, True),
        ("shop/envs/production/values.yaml", LARGE_REQUEST, True),
        ("shop/production.yaml", "replicas: 3", False),
        ("shop/ci/large-values.yaml", LARGE_REQUEST, False),
        ("values/production.yaml", LARGE_REQUEST, True),
        ("shop/web.yaml", deployment(name="plain"), False),
        (
            "shop/envs/kustomization.yaml",
            f"helmCharts: [valuesInline: {{{LARGE_REQUEST}}}]",
            False,
        ),
    ],
    ids=["beside", "environment", "no-memory", "ci", "outside", "manifest", "kustomization"],
)
def test_values_file_with_memory_is_named_if_its_chart_was_rendered_without_it(
    file: str, text: str, is_named: bool
) -> None:
    write_files({**CHART_WITH_VALUES, file: text})

    assert unapplied_values() == ([file] if is_named else [])


def test_listed_values_file_is_applied_and_no_longer_named() -> None:
    settings = "charts: [{path: shop, values: [./shop/a.yaml]}]"
    values = dict.fromkeys(["shop/a.yaml", "shop/b.yaml"], LARGE_REQUEST)
    write_files({**CHART_WITH_VALUES, **values, ".memqos.yaml": settings})

    assert unapplied_values() == ["shop/b.yaml"]
    assert errors(plan()) == [("invalid-workload", "shop/a.yaml", 1)]


def test_values_file_of_a_chart_that_did_not_render_is_not_named() -> None:
    failure = {"shop/templates/host.yaml": '{{ fail "set a host" }}'}
    write_files({**CHART_WITH_VALUES, **failure, "shop/production.yaml": LARGE_REQUEST})

    assert (list(unrendered(plan())), unapplied_values()) == (["shop"], [])


@pytest.mark.parametrize(
    ("resources", "claim"),
    [([], "only as part of their parents"), (["missing.yaml"], "not planned by themselves")],
    ids=["rendered", "not-rendered"],
)
def test_component_counts_as_rendered_only_if_its_parent_was(
    resources: list[str], claim: str
) -> None:
    parent = {"resources": ["../base", *resources], "components": ["../extra"]}
    write_files(
        {
            **BASE,
            "extra/kustomization.yaml": "{kind: Component, namePrefix: a-}",
            "production/kustomization.yaml": json.dumps(parent),
        }
    )

    [note] = [item["message"] for item in plan().json["notes"] if "extra" in item["message"]]

    assert claim in note


def test_wrong_value_below_an_alias_is_reported_once():
    dependency = "dependencies: [{name: shop, version: 1.0.0, alias: orders}]"
    write_files({f"app/charts/{name}": text for name, text in CHART_WITH_VALUES.items()})
    write_files(
        {
            "app/Chart.yaml": f"{{apiVersion: v2, name: app, version: 1.0.0, {dependency}}}",
            "app/values.yaml": "a: 1\norders: {resources: {limits: {memory: 512m}}}",
        }
    )

    result = plan()

    assert errors(result) == [("limit-below-page", "app/values.yaml", 2)]
