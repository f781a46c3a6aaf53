"""A release gets the values of a Secret in plain text, and memqos prints none but the sizes."""

import base64
import subprocess

import pytest

from memqos.repository.releases.flux_values import name_reference
from tests.support.commands.program import memqos
from tests.support.repository.gitops import (
    SHOP,
    chart_at,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import (
    deployment,
    errors,
    limits,
    plan,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

TOKEN = "made-up-word"
VALUES = to_yaml(limit("300Mi") | {"token": TOKEN})
ENTRY = {"kind": "Secret", "name": "values"}
CIPHERTEXT = "ENC[AES256_GCM,data:bWFkZQ==,iv:dXA=,tag:YQ==,type:str]"


def secret(**fields):
    metadata = {"name": "values", "namespace": "shop"}
    return to_yaml({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, **fields})


def encoded(text):
    return {"data": {"values.yaml": base64.b64encode(text.encode()).decode()}}


def deploy(chart=SHOP, **spec):
    release = helm_release(**{"valuesFrom": [ENTRY]} | spec)
    write_files(chart_at("charts/shop", chart) | {"apps/release.yaml": to_yaml(release)})


def generate(text, *, has_hash=False, **fields):
    content = {
        "namespace": "shop",
        "resources": ["release.yaml"],
        "secretGenerator": [{"name": "values", "files": ["values.yaml=private.yaml"]}],
        "generatorOptions": {"disableNameSuffixHash": not has_hash},
    }
    write_files({"apps/kustomization.yaml": to_yaml(content | fields)})
    if text is not None:
        write_files({"apps/private.yaml": text})


def lacks_values(result):
    return any("without the values in Secrets" in item["message"] for item in result.json["notes"])


def ignore(name):
    subprocess.run(["git", "init", "-q"], check=True)
    write_files({".gitignore": name})


@pytest.mark.parametrize(
    ("fields", "entry"),
    [
        ({"stringData": {"values.yaml": VALUES}}, {}),
        (encoded(VALUES), {}),
        (encoded(to_yaml(limit("200Mi"))) | {"stringData": {"values.yaml": VALUES}}, {}),
        (encoded("300Mi"), {"targetPath": "web.resources.limits.memory"}),
    ],
)
def test_release_gets_the_values_of_a_plain_secret(fields, entry):
    deploy(valuesFrom=[ENTRY | entry])
    write_files({"apps/secret.yaml": secret(**fields)})

    result = plan()

    assert (result.code, limits(result), lacks_values(result)) == (0, {"web": 300}, False)


def test_limit_in_a_generated_secret_allows_a_larger_request():
    deploy(values={"web": {"resources": {"requests": {"memory": "200Mi"}}}})
    generate(VALUES)

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 300})


def test_mistake_in_a_generated_secret_is_reported_once_at_its_line():
    deploy()
    generate(to_yaml(limit("512m")))

    assert errors(plan()) == [("limit-below-page", "apps/private.yaml", 4)]


@pytest.mark.parametrize(
    "text",
    [
        None,
        to_yaml(limit("300Mi") | {"token": CIPHERTEXT, "sops": {"mac": CIPHERTEXT}}),
        "\0GITCRYPT\0\x7f",
        "$ANSIBLE_VAULT;1.1;AES256\n6162",
        "-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n-----END AGE ENCRYPTED FILE-----\n",
    ],
)
@pytest.mark.parametrize("has_hash", [False, True])
def test_missing_or_encrypted_file_is_scope(text, has_hash):
    deploy()
    generate(text, has_hash=has_hash)

    result = plan()

    assert (result.code, limits(result), lacks_values(result)) == (0, {"web": 100}, True)


@pytest.mark.parametrize("section", ["data", "stringData"])
def test_encrypted_secret_is_scope_even_beside_an_example(section):
    deploy()
    write_files({"apps/secret.yaml": secret(**{section: {"values.yaml": CIPHERTEXT}})})
    write_files({"apps/secret.example.yaml": secret(**encoded(VALUES))})

    result = plan()

    assert (result.code, limits(result), lacks_values(result)) == (0, {"web": 100}, True)


@pytest.mark.parametrize("is_generated", [False, True])
def test_file_that_git_ignores_is_scope(is_generated):
    deploy()
    if is_generated:
        generate(VALUES)
    else:
        write_files({"apps/private.yaml": secret(**encoded(VALUES))})
    ignore("private.yaml")

    result = plan()

    assert (result.code, limits(result), lacks_values(result)) == (0, {"web": 100}, True)


def test_advice_for_a_renamed_secret_gives_the_release_its_values():
    deploy()
    generate(VALUES, has_hash=True)
    (finding,) = plan().json["findings"]
    assert name_reference("Secret") in finding["evidence"]["diagnosis"]

    write_files({"apps/names.yaml": name_reference("Secret")})
    generate(VALUES, has_hash=True, configurations=["names.yaml"])

    assert limits(plan()) == {"web": 300}


def test_secret_in_substitute_from_is_scope():
    deploy(valuesFrom=[], values=limit("${SIZE}"))
    deployer = flux_folder("apps", postBuild={"substituteFrom": [ENTRY]})
    write_files({"flux.yaml": to_yaml(deployer), "sizes.yaml": secret(stringData={"SIZE": "1m"})})

    result = plan("--allow-empty")

    assert (result.code, limits(result)) == (0, {})


@pytest.mark.parametrize(("is_encoded", "code"), [(False, 0), (True, 3)])
def test_flux_substitutes_only_in_string_data(is_encoded, code):
    text = to_yaml(limit("${SIZE}"))
    deploy()
    fields = encoded(text) if is_encoded else {"stringData": {"values.yaml": text}}
    deployer = flux_folder("apps", postBuild={"substitute": {"SIZE": "300Mi"}})
    write_files({"flux.yaml": to_yaml(deployer), "apps/secret.yaml": secret(**fields)})

    result = plan()

    assert (result.code, limits(result)) == (code, {} if is_encoded else {"web": 300})


def in_pod(field):
    return deployment().replace("      containers:", f"      {field}\n      containers:")


NESTED = to_yaml(helm_release("inner", "charts/inner", values={"token": "TOKEN"}))
LEAKS = {
    "fail": "{{ fail .Values.token }}",
    "tpl": '{{ tpl (printf "{{ %s }}" .Values.token) . }}',
    "lookup": '{{ if not (lookup "v1" "Pod" "a" "b") }}{{ fail .Values.token }}{{ end }}',
    "yaml": "a: *{{ .Values.token }}",
    "kind": "{apiVersion: v1, kind: Status, message: {{ .Values.token }} }",
    "restart-policy": in_pod("restartPolicy: {{ .Values.token }}"),
    "priority": in_pod("priority: {{ .Values.token }}"),
    "variable": deployment() + "        env: [{name: GOMEMLIMIT, value: {{ .Values.token }} }]",
    "nested": NESTED.replace("TOKEN", "{{ .Values.token }}"),
}


@pytest.mark.parametrize("name", [*LEAKS, "post-renderer"])
def test_no_output_quotes_a_value(name):
    patch = to_yaml([{"op": "test", "path": "/metadata/name", "value": "other"}])
    renderer = {"kustomize": {"patches": [{"target": {"kind": "Deployment"}, "patch": patch}]}}
    template = LEAKS.get(name) or deployment(name="{{ .Values.token }} ")
    deploy(
        SHOP | {"templates/web.yaml": template}, postRenderers=[] if name in LEAKS else [renderer]
    )
    write_files(chart_at("charts/inner", SHOP | {"templates/web.yaml": LEAKS["fail"]}))
    generate(VALUES)

    results = [plan("-v"), memqos("plan-cgroups", ".", "-v"), memqos("list-killable", ".", "-v")]

    assert results[0].code in (1, 3)
    for result in results:
        assert TOKEN not in result.out + result.err


def test_failed_release_names_its_template():
    deploy(SHOP | {"templates/web.yaml": LEAKS["fail"]})
    generate(VALUES)

    result = plan("-v")

    assert list(unrendered(result).values()) == ["helm-error"]
    assert (
        "charts/shop/templates/web.yaml:1" in result.json["findings"][0]["evidence"]["diagnosis"]
    )


@pytest.mark.parametrize(
    ("file", "has_kustomization"),
    [("apps/secret.yaml", True), ("docs/secret.yaml", True), ("apps/secret.example.yaml", False)],
)
def test_secret_that_nothing_deploys_is_scope(file, has_kustomization):
    deploy()
    write_files({file: secret(**encoded(VALUES))})
    if has_kustomization:
        write_files({"apps/kustomization.yaml": "resources: [release.yaml]"})

    result = plan()

    assert (result.code, limits(result), lacks_values(result)) == (0, {"web": 100}, True)


def test_secret_of_another_deployed_folder_counts():
    deploy()
    write_files({"apps/kustomization.yaml": "resources: [release.yaml]"})
    write_files({"samples/secret.yaml": secret(**encoded(VALUES))})
    write_files({"flux.yaml": to_yaml(flux_folder("apps"), flux_folder("samples", "samples"))})

    assert limits(plan()) == {"web": 300}


def test_kustomize_still_gets_a_file_that_git_ignores():
    deploy()
    source = {"kind": "Secret", "name": "values", "fieldPath": "data.SITE"}
    target = {"select": {"kind": "HelmRelease"}, "fieldPaths": ["spec.chart.spec.sourceRef.name"]}
    generate(
        "SITE=shop",
        secretGenerator=[{"name": "values", "envs": ["private.yaml"]}],
        replacements=[{"source": source, "targets": [target]}],
    )
    ignore("private.yaml")

    assert plan().code == 0
