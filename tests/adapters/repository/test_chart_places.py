"""A chart gets one answer, wherever its templates are. These tests use the real Helm."""

from pathlib import Path
from typing import NamedTuple

import pytest

from memqos.adapters.repository import helm
from memqos.adapters.repository.chart_store import ChartStore
from memqos.repository.downloads.remote_chart import RemoteChart
from tests.support.repository.chart_servers import STORE, archive
from tests.support.repository.gitops import application, chart_at, helm_release, to_yaml
from tests.support.repository.repositories import (
    deployment,
    limits,
    plan,
    unrendered,
    wrapper_chart,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

URL = "https://charts.example"
BLOCK = {"limits": {"memory": "512Mi"}}
PLAIN = deployment("SIZE").replace(
    "{limits: {memory: SIZE}}", "{{ toJson .Values.web.resources }}"
)
LIMIT_ONLY = deployment("{{ .Values.web.resources.limits.memory }} ")
OWN_KEY = deployment("{{ .Values.web.resources.limit.memory }} ")
OWN_UNIT = deployment("{{ .Values.web.resources.limits.memory }}Mi")
WORKER = deployment("512Mi") + "{{ if .Values.worker.enabled }}\n---\nPOD{{ end }}"
BROKEN_WORKER = WORKER.replace("POD", deployment("400m", "worker"))
VALID_WORKER = WORKER.replace("POD", deployment("512Mi", "worker"))
BY_MODE = '{{ with .Values.web }}{{ if eq .mode "on" }}\n' + PLAIN.replace(".Values.web", "")
BY_MODE += "{{ end }}{{ end }}"


class Place(NamedTuple):
    """How the templates arrive."""

    route: str
    type: str = "application"
    alias: str | None = None

    def nest(self, values):
        """Return values for the templates as the outermost chart spells them."""
        if self.route == "itself" or self.type == "library":
            return values
        return {self.alias or "base": values}


PLACES = [
    Place("itself"),
    *(
        Place(route, *kind)
        for route in ("unpacked", "file", "packaged", "downloaded")
        for kind in (("application",), ("application", "db"), ("library",), ("library", "db"))
    ),
]


def write_chart(place, template, values, base_values=None):
    """Write the chart in charts/shop, with `values` as its values.yaml."""
    metadata = {"apiVersion": "v2", "name": "shop", "version": "1.0.0"}
    own = {"values.yaml": to_yaml(values)}
    base = {"Chart.yaml": to_yaml(metadata | {"name": "base", "type": place.type})}
    base["values.yaml"] = to_yaml(base_values or {"web": {}, "worker": {}})
    if place.route == "itself":
        own["templates/all.yaml"] = template
    elif place.type == "library":
        base["templates/_all.tpl"] = '{{ define "base.all" }}\n' + template + "{{ end }}"
        own["templates/all.yaml"] = '{{ include "base.all" . }}'
    else:
        base["templates/all.yaml"] = template

    dependency = {"name": "base", "version": "1.0.0", "alias": place.alias}
    if place.route == "unpacked":
        own |= chart_at("charts/base", base)
    elif place.route == "file":
        dependency["repository"] = "file://../../vendor/base"
        write_files(chart_at("vendor/base", base))
    elif place.route == "packaged":
        Path("charts/shop/charts").mkdir(parents=True, exist_ok=True)
        Path("charts/shop/charts/base-1.0.0.tgz").write_bytes(archive(chart_at("base", base)))
    elif place.route == "downloaded":
        dependency["repository"] = URL
        write_files(chart_at(f"{STORE}/new", base))
        ChartStore(STORE).add(RemoteChart(URL, "base", "1.0.0"), Path(STORE, "new"), STORE)
    if place.route != "itself":
        metadata["dependencies"] = [dependency]
    write_files(chart_at("charts/shop", own | {"Chart.yaml": to_yaml(metadata)}))


def answer():
    result = plan("--chart-dir", STORE)
    findings = [(item["code"], item["location"]["file"]) for item in result.json["findings"]]
    return result.code, findings, limits(result).get("web")


def web(resources, **others):
    return {"web": {"resources": resources, **others}, "worker": {"enabled": False}}


DEFAULTS, PROD = "charts/shop/values.yaml", "charts/shop/values-prod.yaml"
OK = (0, [], 512)
SWITCH_ON = {"worker": {"enabled": True}}
UNREAD = (3, [("unread-value", DEFAULTS)], None)
MISSPELLED = (3, [("unknown-resources-field", DEFAULTS)], 512)
TOO_SMALL = (1, [("limit-below-page", DEFAULTS)], 0)
UNAPPLIED = (3, [("not-checked", PROD)], 512)
OFF = {"old": {"enabled": False, "resources": {"limits": {"memory": "1Gi"}}}}
EXTRA_OBJECTS = PLAIN + "{{ range .Values.extra }}\n---\n{{ tpl . $ }}{{ end }}"
ALL_VALUES = PLAIN + "{{ $checksum := toYaml .Values | sha256sum }}"
MISPLACED = {"web": {}, "resources": BLOCK}
# The template, the values.yaml, a values-prod.yaml that nothing lists, and the answer
CASES = {
    "unread block": (PLAIN, MISPLACED, None, UNREAD),
    "unread block beside tpl": (EXTRA_OBJECTS, MISPLACED, None, UNREAD),
    "unread block beside a checksum": (ALL_VALUES, MISPLACED, None, UNREAD),
    "read block": (PLAIN, web(BLOCK), None, OK),
    "anchor": (PLAIN, {"x-small": BLOCK, **web(BLOCK)}, None, OK),
    "block that is off": (PLAIN, web(BLOCK) | OFF, None, OK),
    "misspelled key": (LIMIT_ONLY, web(BLOCK | {"request": {"memory": "1Mi"}}), None, MISSPELLED),
    "own key": (OWN_KEY, web({"limit": {"memory": "512Mi"}}), None, OK),
    "own unit": (OWN_UNIT, web({"limits": {"memory": 512}}), None, OK),
    "missing unit": (PLAIN, web({"limits": {"memory": 512}}), None, TOO_SMALL),
    "file turns on a broken pod": (BROKEN_WORKER, web({}), SWITCH_ON, UNAPPLIED),
    "file turns on a valid pod": (VALID_WORKER, web({}), SWITCH_ON, OK),
    "file sets a tag": (BROKEN_WORKER, web({}), {"web": {"tag": "2"}}, OK),
}


@pytest.mark.sweep(keep=12)
@pytest.mark.parametrize("place", PLACES, ids=lambda place: "-".join(filter(None, place)))
@pytest.mark.parametrize("case", CASES)
def test_answer_does_not_depend_on_the_place_of_the_templates(case, place):
    template, values, prod, expected = CASES[case]
    write_chart(place, template, place.nest(values))
    if prod:
        write_files({PROD: to_yaml(place.nest(prod))})

    assert answer() == expected


@pytest.mark.parametrize("route", ["unpacked", "file"])
def test_own_key_holds_in_the_defaults_of_a_library(route):
    values = web({"limit": {"memory": "512Mi"}})
    write_chart(Place(route, "library"), OWN_KEY, values, values)

    assert plan("vendor" if route == "file" else "charts").json["findings"] == []


def test_own_key_does_not_hold_under_the_name_of_an_aliased_subchart():
    values = {key: web({"limit": {"memory": "512Mi"}}) for key in ("db", "base")}
    write_chart(Place("packaged", alias="db"), OWN_KEY, values)

    assert answer() == MISSPELLED


@pytest.mark.parametrize(("modes", "codes"), [("off on", []), ("off", ["unread-value"])])
def test_block_of_a_wrapper_needs_only_one_release_that_reads_it(modes, codes):
    write_chart(Place("packaged"), BY_MODE, {"base": web(BLOCK, mode="off")})
    releases = (
        helm_release(f"web-{mode}", values={"base": {"web": {"mode": mode}}})
        for mode in modes.split()
    )
    write_files({"apps.yaml": to_yaml(*releases)})

    assert [item["code"] for item in plan().json["findings"]] == codes


def test_block_of_a_wrapper_is_reported_once_if_a_release_also_lists_the_file():
    write_chart(Place("packaged"), PLAIN, {"base": {"resources": BLOCK}})
    write_files({"app.yaml": to_yaml(application(valueFiles=["values.yaml"]))})

    assert answer() == UNREAD


def test_block_that_a_wrapper_imports_is_read():
    write_chart(Place("unpacked"), "", {"base": {"sizes": BLOCK}})
    imports = [{"child": "sizes", "parent": "web.resources"}]
    dependency = {"name": "base", "version": "1.0.0", "import-values": imports}
    metadata = {"apiVersion": "v2", "name": "shop", "version": "1.0.0"}
    files = {"Chart.yaml": to_yaml(metadata | {"dependencies": [dependency]})}
    write_files(chart_at("charts/shop", files | {"templates/web.yaml": PLAIN}))

    assert answer() == OK


def test_helper_of_a_subchart_reads_the_values_of_the_chart_that_calls_it():
    helper = '{{ define "base.all" }}\n' + OWN_KEY + "{{ end }}"
    write_chart(Place("packaged"), helper, web({"limit": {"memory": "512Mi"}}))
    write_files({"charts/shop/templates/all.yaml": '{{ include "base.all" . }}'})

    assert answer() == OK


def test_wrapper_is_probed_once_for_all_of_its_releases(monkeypatch):
    calls = []
    run_tool = helm.run_tool
    monkeypatch.setattr(helm, "run_tool", lambda *a, **k: calls.append(a) or run_tool(*a, **k))
    write_chart(Place("packaged"), PLAIN, {"base": {"resources": BLOCK}})

    def count_probes(names):
        releases = (helm_release(name, values={"base": {"host": name}}) for name in names)
        write_files({"apps.yaml": to_yaml(*releases)})
        calls.clear()
        assert [item["code"] for item in plan().json["findings"]] == ["unread-value"]
        return len(calls) - len(names)

    assert count_probes("a") == count_probes("abcd")


@pytest.mark.parametrize("place", PLACES, ids=lambda place: "-".join(filter(None, place)))
@pytest.mark.sweep(keep=6)
def test_lookup_is_recognized_in_any_place(place):
    write_chart(place, '{{ $s := lookup "v1" "Secret" "a" "b" }}\n# {{ $s.data.key }}', {})

    assert unrendered(plan("--chart-dir", STORE))["charts/shop"] == "lookup"


def test_verbose_output_names_the_version_of_an_archive_for_a_range():
    write_chart(Place("packaged"), PLAIN, {})
    write_files({"charts/shop/Chart.yaml": wrapper_chart("shop", base=URL)})

    notes = [note["message"] for note in plan("-v").json["notes"]]

    assert [note for note in notes if "1.0.0" in note and "1.x" in note]


def test_default_is_read_if_a_template_in_the_values_of_a_release_names_it():
    write_chart(Place("itself"), EXTRA_OBJECTS, {"web": {}, "job": {"resources": BLOCK}})
    extra = "{{ if .Values.nightly }}# {{ toJson .Values.job.resources }}{{ end }}"
    write_files({"apps.yaml": to_yaml(helm_release(values={"extra": [extra]}))})

    assert answer() == (0, [], None)


@pytest.mark.parametrize(
    "code",
    [
        "{{ $values := .Values }}{{ toJson $values.job.resources }}",
        "{{ range $section := .Values }}{{ toJson $section.resources }}{{ end }}",
        "{{ .Values | toYaml }}",
        '{{ dig "job" "resources" dict .Values.AsMap }}',
        "{{ index .Values .Values.size }}",
        '{{ tpl (.Files.Get "job.txt") . }}',
    ],
)
def test_default_passes_if_a_branch_that_is_off_can_read_it(code):
    template = PLAIN + "{{ if .Values.nightly }}" + code + "{{ end }}"
    write_chart(Place("itself"), template, {"web": {}, "job": {"resources": BLOCK}})

    assert answer() == (0, [], None)


def test_file_that_is_always_rendered_excuses_no_default():
    write_chart(Place("itself"), PLAIN + '{{ tpl (.Files.Get "job.txt") . }}', MISPLACED)

    assert answer() == UNREAD


@pytest.mark.parametrize(("call", "code"), [('"base.name"', 3), ('(printf "base.%s" "name")', 0)])
def test_only_the_helpers_that_can_be_called_excuse_a_default(call, code):
    takes_all = '{{ include "base.pod" .Values }}{{ .Values.web.image }}'
    write_chart(Place("unpacked", "library"), takes_all, {"web": {"resources": BLOCK}})
    files = {
        "charts/base/templates/_name.tpl": '{{ define "base.name" }}web{{ end }}',
        "templates/all.yaml": deployment(None, f'"{{{{ include {call} . }}}}"'),
    }
    write_files(chart_at("charts/shop", files))

    assert answer()[0] == code


def test_file_turns_on_the_pod_of_a_helper_that_only_a_value_calls():
    values = web({}) | {"extra": '{{ include "base.all" . }}'}
    write_chart(Place("packaged", "library"), BROKEN_WORKER, values)
    write_files({"charts/shop/templates/all.yaml": "{{ tpl .Values.extra . }}"})
    write_files({PROD: to_yaml(SWITCH_ON)})

    assert answer() == UNAPPLIED


def test_global_block_of_a_wrapper_is_checked_although_its_templates_use_that_section():
    write_chart(Place("packaged"), PLAIN, {"global": {"resources": BLOCK}})
    write_files({"charts/shop/templates/all.yaml": "{{ if .Values.global }}{{ end }}"})

    assert answer() == UNREAD
