"""Find the memory sizes in Helm values that have no effect, with the real Helm."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest

from memqos.adapters.repository import helm
from memqos.reporting.cautions import FEWER_PODS_FIT, LIMIT_BECOMES_REQUEST, LIMIT_KILLS
from tests.support.repository.gitops import (
    SHOP,
    application,
    chart_at,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import deployment, limits, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

BLOCK = {"limits": {"memory": "200Mi"}}
# With this template, the chart can read any value without naming it.
OPAQUE = {"templates/_a.tpl": '{{ define "a" }}{{ toYaml .Values }}{{ end }}'}


def config(text):
    return {"templates/a.yaml": f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\n{text}"}


def check(values, files=OPAQUE):
    write_files(chart_at("charts/shop", SHOP | files))
    write_files({"app.yaml": to_yaml(helm_release(values=values))})
    return plan()


def unread(result):
    findings = (item for item in result.json["findings"] if item["code"] == "unread-value")
    return {item["evidence"]["field"]: item for item in findings}


def line_of(finding):
    location = finding["location"]
    return Path(location["file"]).read_text().splitlines()[location["line"] - 1].strip()


@pytest.mark.parametrize(
    ("values", "field"),
    [
        ({"resources": BLOCK}, "resources"),
        ({"web": BLOCK}, "web"),
        ({"web": {"pod": {"resources": BLOCK}}}, "web.pod.resources"),
        ({"side-cars": [{"resources": BLOCK}]}, "['side-cars'][0].resources"),
        ({"resources": {"requests": {"memory": 1073741824}}}, "resources"),
    ],
)
def test_block_at_another_path_is_open_and_names_the_path_that_is_read(values, field):
    result = check(values)

    finding = unread(result)[field]
    assert (result.code, finding["leavesOpen"]) == (3, True)
    assert finding["evidence"]["readPaths"] == ["web.resources"]
    assert line_of(finding).startswith("memory:")


@pytest.mark.parametrize(
    ("sides", "cautions"),
    [
        (["limits"], [LIMIT_KILLS, LIMIT_BECOMES_REQUEST]),
        (["requests"], [FEWER_PODS_FIT]),
        (["requests", "limits"], [LIMIT_KILLS, FEWER_PODS_FIT]),
    ],
)
def test_cautions_follow_the_sizes_that_the_pod_would_get(sides, cautions):
    result = check({"resources": {side: {"memory": "200Mi"} for side in sides}})

    assert unread(result)["resources"]["advice"]["sideEffects"] == cautions


@pytest.mark.parametrize(
    ("size", "fields"), [("limits.memory", ["extra.resources.memory"]), ("memory", [])]
)
def test_memory_without_a_side_is_open_unless_the_chart_reads_it(size, fields):
    files = config(
        f"data:\n  a: {{{{ with .Values.extra.resources }}}}x{{{{ .{size} }}}}{{{{ end }}}}"
    )
    files["values.yaml"] = SHOP["values.yaml"] + "extra: {resources: {limits: {memory: 1Gi}}}"

    result = check({"extra": {"resources": {"memory": "4Gi"}}}, files)

    assert (result.code, list(unread(result))) == (3 if fields else 0, fields)


def test_misspelled_block_is_open_although_a_template_has_its_name_for_other_data():
    rules = "{{ range $rule := .Values.rules }}{{ $rule.resource }}{{ end }}"
    files = OPAQUE | {"templates/_b.tpl": '{{ define "b" }}' + rules + "{{ end }}"}

    result = check({"web": {"resource": BLOCK}}, files)

    assert (result.code, list(unread(result))) == (3, ["web.resource"])


GET = '(get .Values "extra").resources.limits.memory'


@pytest.mark.parametrize(
    "files",
    [
        config(f"data: {{a: {{{{ {GET} }}}}}}".replace("{a: {{", "{a: x{{")),
        config(f"data:\n  a: {{{{ print (randAlpha 3) {GET} | b64enc }}}}"),
        config(f'data:\n  a: "{{{{ div (trimSuffix "Mi" {GET}) 2 }}}}"'),
        config(f'{{{{ if ne {GET} "200Mi" }}}}{{{{ fail "no" }}}}{{{{ end }}}}'),
        config("{{ if .Values.token }}{{ .Values.extra.resources }}{{ end }}"),
        OPAQUE | {"values.yaml": SHOP["values.yaml"] + "extra: {resources: {}}"},
        OPAQUE | {"values.yaml": SHOP["values.yaml"] + "extra: {create: false}"},
        OPAQUE
        | {
            "values.schema.json": json.dumps(
                {
                    "additionalProperties": {"$ref": "#/$defs/a"},
                    "$defs": {"a": {"allOf": [{"properties": {"resources": {}}}]}},
                }
            )
        },
    ],
)
def test_block_that_the_chart_uses_or_expects_is_accepted(files):
    result = check({"extra": {"resources": BLOCK}}, files)

    assert (result.code, result.json["findings"]) == (0, [])


def test_paths_of_a_chart_that_loops_over_containers_are_found_by_trying_them():
    loop = "{{ range $name, $item := .Values.containers }}"
    files = config(
        f"data:\n{loop}\n  {{{{ $name }}}}: '{{{{ toJson $item.resources }}}}'\n{{{{ end }}}}"
    )
    files |= {"values.yaml": "", "templates/web.yaml": ""}
    values = {"containers": {"app": {"image": "a"}}, "other": {"image": "b"}, "resources": BLOCK}

    finding = unread(check(values, files))["resources"]

    assert finding["evidence"]["readPaths"] == ["containers.app.resources"]


def test_default_block_that_reaches_no_output_is_not_named():
    defaults = SHOP["values.yaml"] + "exporter: {enabled: false, resources: {}}"

    finding = unread(check({"resources": BLOCK}, OPAQUE | {"values.yaml": defaults}))["resources"]

    assert finding["evidence"]["readPaths"] == ["web.resources"]


@pytest.mark.parametrize(
    ("web", "template", "expected"),
    [
        ({}, "data:\n  a: b", ["web.monitor.resources"]),
        ({"resources": BLOCK}, "data:\n  a: b", []),
        ({}, "{{ if .token }}data: {a: '{{ toJson .resources }}'}{{ end }}", []),
        ({}, "data: {a: '{{ toJson .resources }}'}", []),
        ({}, '{{ fail "set a token" }}', []),
    ],
)
def test_block_in_a_section_that_is_off_is_reported_only_if_it_is_missing_above(
    web, template, expected
):
    start, end = "{{ with .Values.web.monitor }}{{ if .enabled }}", "{{ end }}{{ end }}"
    files = config(f"{start}{template}{end}")
    monitor = {"enabled": False, "resources": {"limits": {"memory": "300Mi"}}}

    assert list(unread(check({"web": {**web, "monitor": monitor}}, files))) == expected


def test_random_output_and_checksums_do_not_hide_a_block():
    text = "data:\n  a: {{ randAlpha 9 }}\n  b: {{ toYaml .Values | sha256sum }}"

    assert list(unread(check({"resources": BLOCK}, config(text)))) == ["resources"]


def test_block_with_effect_does_not_hide_another():
    files = config(f'data:\n  a: "{{{{ div (trimSuffix "Mi" {GET}) 2 }}}}"')

    result = check({"extra": {"resources": BLOCK}, "resources": dict(BLOCK)}, files)

    assert list(unread(result)) == ["resources"]


def test_expected_block_costs_no_second_rendering(monkeypatch):
    calls = []
    run_tool = helm.run_tool
    monkeypatch.setattr(helm, "run_tool", lambda *a, **k: calls.append(a) or run_tool(*a, **k))

    assert (check(limit("200Mi")).code, len(calls)) == (0, 1)


def test_more_unread_blocks_cost_no_more_renderings(monkeypatch):
    calls = []
    run_tool = helm.run_tool
    monkeypatch.setattr(helm, "run_tool", lambda *a, **k: calls.append(a) or run_tool(*a, **k))
    check({"resources": BLOCK})
    calls_for_one = len(calls)

    result = check({key: {"resources": {"limits": {"memory": "1Gi"}}} for key in "abc"})

    assert (len(unread(result)), len(calls)) == (3, 2 * calls_for_one)


def test_anchor_is_reported_only_at_a_key_that_looks_meant():
    result = check({"x-small": BLOCK, "resources": BLOCK, "web": {"resources": BLOCK}})

    assert list(unread(result)) == ["resources"]
    assert line_of(unread(result)["resources"]) == "memory: 200Mi"


def test_block_that_the_chart_copies_to_a_wrong_field_is_reported_where_it_is_written():
    result = check({"probe": {"resources": BLOCK}})

    (finding,) = result.json["findings"]
    assert (result.code, finding["location"]["file"]) == (3, "app.yaml")


def test_block_with_a_second_resources_key_is_reported_where_it_is_written():
    result = check({"web": {"resources": {"limits": None, "resources": BLOCK}}})

    (finding,) = result.json["findings"]
    assert (result.code, finding["location"]["file"]) == (1, "app.yaml")
    assert line_of(finding) == "memory: 200Mi"


def write_kustomized(values, files, *, is_patch):
    write_files(chart_at("charts/shop", SHOP | files))
    release, patch = helm_release(), helm_release(values=values)
    write_files(
        {
            "apps/web.yaml": to_yaml(release if is_patch else patch),
            "apps/patch.yaml": to_yaml(patch) if is_patch else "",
            "apps/kustomization.yaml": to_yaml(
                {"resources": ["web.yaml"], "patches": [{"path": "patch.yaml"}] * is_patch}
            ),
        }
    )


@pytest.mark.parametrize("is_patch", [False, True])
@pytest.mark.parametrize(
    ("sizes", "template"),
    [
        ({"limits": {"memory": 512}}, "{{ .Values.web.resources.limits.memory }}Mi"),
        ({"limit": {"memory": "512Mi"}}, "{{ .Values.web.resources.limit.memory }}"),
    ],
)
def test_convention_of_a_chart_holds_for_a_release_in_a_kustomization(sizes, template, is_patch):
    block = f"\n          limits:\n            memory: {template}"
    text = SHOP["templates/web.yaml"].replace(" {{ toJson .Values.web.resources }}", block)
    files = {"templates/web.yaml": text, "values.yaml": ""}
    write_kustomized({"web": {"resources": sizes}}, files, is_patch=is_patch)

    result = plan()

    assert (result.code, result.json["findings"], limits(result)) == (0, [], {"web": 512})


@pytest.mark.parametrize("is_packaged", [False, True])
def test_values_of_a_subchart_are_below_its_alias(is_packaged):
    dependency = {"name": "shop", "version": "1.0.0", "alias": "db", "condition": "uses.db"}
    metadata = {"apiVersion": "v2", "name": "outer", "version": "1.0.0"}
    write_files(chart_at("outer/charts/shop"))
    write_files({"outer/Chart.yaml": to_yaml(metadata | {"dependencies": [dependency]})})
    if is_packaged:
        with tarfile.open("outer/charts/shop-1.0.0.tgz", "w:gz") as archive:
            archive.add("outer/charts/shop", "shop")
        shutil.rmtree("outer/charts/shop")

    def findings(values):
        write_files({"app.yaml": to_yaml(helm_release(path="outer", values=values))})
        return unread(plan())

    assert findings({"db": limit("1Gi")}) == {}
    assert findings({"db": {"resources": BLOCK}, "uses": {"db": False}}) == {}
    (finding,) = findings({"shop": limit("1Gi")}).values()
    assert finding["evidence"]["readPaths"] == ["db.web.resources"]


@pytest.mark.parametrize(("files", "expected"), [({}, ["resources"]), (OPAQUE, [])])
def test_own_default_is_reported_only_if_no_template_can_reach_it(files, expected):
    values = SHOP["values.yaml"] + "resources:\n  limits: {memory: 1Gi}"
    write_files(chart_at("chart", SHOP | files | {"values.yaml": values}))

    assert list(unread(plan())) == expected


def test_shared_values_file_needs_only_one_chart_that_reads_each_block():
    other = {name: text.replace("web", "api") for name, text in SHOP.items()}
    write_files(chart_at("charts/shop") | chart_at("charts/api", other))
    values = limit("1Gi") | {
        key: {"resources": {"limits": {"memory": size}}}
        for key, size in (("api", "2Gi"), ("old", "3Gi"))
    }
    apps = [application(name, valueFiles=["/common.yaml"]) for name in ("web", "api")]
    apps[1]["spec"]["source"]["path"] = "charts/api"
    write_files({"common.yaml": to_yaml(values), "apps.yaml": to_yaml(*apps)})

    findings = plan().json["findings"]

    assert [(item["evidence"]["field"], line_of(item)) for item in findings] == [
        ("old.resources", "memory: 3Gi")
    ]


def test_equal_mistakes_in_one_file_are_reported_at_the_line_of_each_release():
    write_files(chart_at("charts/shop"))
    text = "---\n".join(to_yaml(helm_release(name, values={"resources": BLOCK})) for name in "ab")
    write_files({"apps/all.yaml": text, "apps/kustomization.yaml": "resources: [all.yaml]"})
    lines = [number for number, line in enumerate(text.split("\n"), 1) if "memory" in line]

    assert [item["location"]["line"] for item in plan().json["findings"]] == lines


@pytest.mark.parametrize(
    ("key", "header", "code"),
    [
        ("extraObjects", {"metadata": {"name": "a"}}, 0),
        ("extraManifests", {"metadata": {"name": "a"}}, 3),
        ("extraObjects", {"name": "a"}, 3),
    ],
)
@pytest.mark.parametrize("is_list", [True, False])
def test_whole_object_can_be_turned_off_only_in_a_list_that_is_read(is_list, key, header, code):
    template = "{{ range .Values.extraObjects }}{{ if .wanted }}{{ toYaml . }}{{ end }}{{ end }}"
    item = {"apiVersion": "v1", "kind": "Pod", **header, "wanted": False}
    item["spec"] = {"containers": [{"resources": BLOCK}]}

    result = check({key: [item] if is_list else {"a": item}}, {"templates/extra.yaml": template})

    assert (result.code, bool(unread(result))) == ((code, bool(code)) if is_list else (3, True))


def test_baseline_accepts_one_block_but_not_the_next():
    check({"resources": BLOCK})
    plan("--write-baseline", "accepted.json")
    write_files({".memqos.yaml": "baseline: accepted.json"})

    assert check({"resources": BLOCK}).code == 0
    assert list(unread(check({"resources": BLOCK, "web": dict(BLOCK)}))) == ["web"]


def test_annotation_of_a_release_accepts_its_block():
    release = helm_release(values={"resources": BLOCK})
    release["metadata"]["annotations"] = {"memqos/ignore": "unread-value: for the next version"}
    write_files(chart_at("charts/shop") | {"app.yaml": to_yaml(release)})

    assert plan().code == 0


RANDOM_ORDER = {
    "templates/all.yaml": "{{ range keys .Values.workers }}\n---\n"
    + deployment(name="{{ . }} ")
    + '        args: [{{ keys $.Values.workers | join "," }}]\n{{ end }}'
}


@pytest.mark.parametrize("names", ["ab", "abcdefg"])
def test_chart_that_prints_in_a_random_order_always_gets_the_same_report(names):
    values = {"workers": {f"worker-{name}": {} for name in names}, "resources": BLOCK}

    first, *others = (check(values, OPAQUE | RANDOM_ORDER) for _ in range(6))

    assert (first.code, list(unread(first))) == (3, ["resources"])
    assert [item.json for item in others] == [first.json] * 5
