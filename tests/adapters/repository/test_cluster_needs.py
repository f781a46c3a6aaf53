"""A chart that fails only for want of a cluster is told from one with a mistake."""

import pytest

from tests.support.repository.gitops import chart_at, helm_release, to_yaml
from tests.support.repository.repositories import limits, plan, unrendered, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

MONITORS = "monitoring.coreos.com/v1"
NEEDS_API = f"""
{{{{ if .Capabilities.APIVersions.Has "route.openshift.io/v1" }}}}# optional{{{{ end }}}}
{{{{ if not (.Capabilities.APIVersions.Has "{MONITORS}") }}}}{{{{ fail "no" }}}}{{{{ end }}}}
"""
NEEDS_OBJECT = '{{ $s := lookup "v1" "Secret" "a" "b" }}\n# {{ $s.data.key }}'
MISTAKE = '{{ fail "no" }}'
HELPERS = """
{{ define "account" }}{{ include "controller" . }}{{ end }}
{{ define "controller" }}{{ $s := lookup "v1" "Secret" "a" "b" }}{{ FAILURE }}{{ end }}
{{ define "check" }}{{ fail "Set a host." }}{{ lookup "v1" "Secret" "a" "b" }}{{ end }}
"""
CALLS_HELPER = '# {{ include "account" . }}'
FAILS_FIRST = '{{ fail "Secret b is bad." }}' + CALLS_HELPER


@pytest.fixture(params=[[], [helm_release()]], ids=["bare", "release"])
def write_template(request):
    write_files({**chart_at("charts/shop"), "apps.yaml": to_yaml(*request.param)})
    return lambda text: write_files({"charts/shop/templates/other.yaml": text})


@pytest.mark.parametrize(
    ("template", "reason"),
    [
        (NEEDS_API, "missing-api"),
        (NEEDS_OBJECT, "lookup"),
        (MISTAKE + NEEDS_API, "helm-error"),
        (f"{MISTAKE}\n{NEEDS_OBJECT}", "helm-error"),
    ],
)
def test_reason_says_what_the_chart_lacks(template, reason, write_template):
    write_template(template)

    result = plan()

    assert (result.code, list(unrendered(result).values())) == (3, [reason])


@pytest.mark.parametrize(
    ("failure", "caller", "reason"),
    [
        ('fail "Found no controller."', CALLS_HELPER, "lookup"),
        ('fail (printf "Secret \\"%s\\" is missing.\\n" "b")', CALLS_HELPER, "lookup"),
        ('required "Set a login." $s.data', CALLS_HELPER, "lookup"),
        ('fail "Found no controller."', '{{ include "check" . }}', "helm-error"),
        ('fail (printf "%s is required" "b")', '{{ fail "tag is required" }}', "helm-error"),
        ('fail (printf "%s" "b")', FAILS_FIRST, "helm-error"),
        ('fail (printf "Secret %s is missing." "b")', FAILS_FIRST, "helm-error"),
    ],
)
def test_failure_in_a_helper_is_blamed_on_its_own_lookup(failure, caller, reason, write_template):
    write_files({"charts/shop/templates/_cluster.tpl": HELPERS.replace("FAILURE", failure)})
    write_template(caller)

    result = plan()

    assert (result.code, list(unrendered(result).values())) == (3, [reason])


def test_chart_renders_with_the_only_api_that_the_finding_names(write_template):
    write_template(NEEDS_API)
    (finding,) = plan().json["findings"]
    assert MONITORS in finding["evidence"]["diagnosis"]
    assert "openshift" not in finding["evidence"]["diagnosis"]

    write_files({".memqos.yaml": f"api-versions: [{MONITORS}]"})

    result = plan()
    assert (result.code, list(limits(result).values())) == (0, [100])


@pytest.mark.parametrize("references", [[], [{"kind": "Secret", "name": "login"}]])
def test_required_value_may_be_in_a_secret_only_if_the_release_has_one(references):
    template = '# {{ required "set a password" .Values.password }}'
    write_files({**chart_at("charts/shop"), "charts/shop/templates/login.yaml": template})
    write_files({"apps.yaml": to_yaml(helm_release(valuesFrom=references))})

    (finding,) = plan().json["findings"]

    assert finding["evidence"]["reason"] == "helm-error"
    assert ("Secret" in finding["message"]) == bool(references)
