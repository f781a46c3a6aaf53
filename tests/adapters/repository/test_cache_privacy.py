"""The cache gets nothing from an unencrypted Secret, or a file that Git ignores or filters."""

import base64
import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.gitops import (
    application,
    chart_at,
    config_map,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import deployment, limits, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("tool_cache", "renderers")]

WORD = "made-up-word"
VALUES = to_yaml(limit("300Mi") | {"probe": WORD})
# The chart prints the value "probe", but in no Secret.
CHART = chart_at("charts/shop")
BYSTANDER = {"other/kustomization.yaml": "resources: [a.yaml]", "other/a.yaml": deployment("77Mi")}
POST_RENDERER = {"kustomize": {"patches": [{"target": {"kind": "Job"}, "patch": "[]"}]}}
RELEASE = helm_release(values=limit("300Mi") | {"probe": WORD})
FROM_VARIABLE = helm_release(values=limit("${SIZE}") | {"probe": "${WORD}"})


def secret(**data):
    return config_map("values") | {"kind": "Secret", "data": {}, "stringData": data}


def folder(name, *documents, **fields):
    kustomization = to_yaml({"resources": ["all.yaml"], **fields})
    return {f"{name}/kustomization.yaml": kustomization, f"{name}/all.yaml": to_yaml(*documents)}


def from_holder(kind, **spec):
    return helm_release(valuesFrom=[{"kind": kind, "name": "values"}], **spec)


def substituting(path, name):
    return flux_folder(
        path, path, postBuild={"substituteFrom": [{"kind": "ConfigMap", "name": name}]}
    )


def generator(kind, **source):
    entry = {"name": "values", "namespace": "shop", "options": {"disableNameSuffixHash": True}}
    return {f"{kind}Generator": [entry | source]}


COPY_TO_RELEASE = {
    "source": {"kind": "Secret", "fieldPath": "stringData.a"},
    "targets": [{"select": {"kind": "HelmRelease"}, "fieldPaths": ["spec.values.probe"]}],
}
LOCAL_SECRET = secret(a=WORD)
LOCAL_SECRET["metadata"]["annotations"] = {"config.kubernetes.io/local-config": "true"}
GENERATOR_CHART = {
    "Chart.yaml": "{apiVersion: v2, name: apps, version: 1.0.0}",
    "templates/release.yaml": to_yaml(RELEASE).replace(WORD, '{{ .Files.Get "local.txt" }}'),
    "local.txt": WORD,
}
# In each, a release or a Deployment has a limit of 300Mi. Git ignores the files named "local.*".
PRIVATE = {
    "secret in a build": folder("app", secret(a=WORD), helm_release(values=limit("300Mi"))),
    "values in an ignored file": {
        "app.yaml": to_yaml(application(valueFiles=["/env/local.yaml"])),
        "env/local.yaml": VALUES,
    },
    "values in a plain secret": {
        "release.yaml": to_yaml(from_holder("Secret")),
        "values.yaml": to_yaml(secret(**{"values.yaml": VALUES})),
    },
    "post-renderer after a secret": {
        "release.yaml": to_yaml(from_holder("Secret", postRenderers=[POST_RENDERER])),
        "values.yaml": to_yaml(secret(**{"values.yaml": VALUES})),
    },
    "probe after a secret": {
        "release.yaml": to_yaml(from_holder("Secret", values={"a": limit("1Gi")})),
        "values.yaml": to_yaml(secret(**{"values.yaml": VALUES})),
    },
    "generated secret": folder(
        "app", from_holder("Secret"), **generator("secret", files=["values.yaml=a.txt"])
    )
    | {"app/a.txt": VALUES},
    "replacement from a dropped secret": folder(
        "app",
        LOCAL_SECRET,
        helm_release(values=limit("300Mi") | {"probe": "a"}),
        replacements=[COPY_TO_RELEASE],
    ),
    "secret among the values": {
        "release.yaml": to_yaml(helm_release(values=limit("300Mi") | {"probe": secret(a=WORD)}))
    },
    "secret in a template": {
        "release.yaml": to_yaml(helm_release(values=limit("300Mi"))),
        "charts/shop/templates/a.yaml": "{{ print }}\n" + to_yaml(secret(a=WORD)),
    },
    "ignored resource": {
        "app/kustomization.yaml": "resources: [local.yaml]",
        "app/local.yaml": to_yaml(RELEASE),
    },
    "link to an ignored file": {
        "app/kustomization.yaml": "resources: [link.yaml]",
        "app/local.txt": to_yaml(RELEASE),
    },
    "config map from an ignored file": {"release.yaml": to_yaml(from_holder("ConfigMap"))}
    | folder("app", config_map("a"), **generator("configMap", files=["values.yaml=local.txt"]))
    | {"app/local.txt": VALUES},
    "variable through two config maps": {
        "cluster.yaml": to_yaml(flux_folder("a", "a"), substituting("b", "values")),
        "a/local.env": f"FIRST={WORD}\nFIRST_SIZE=300Mi",
    }
    | folder("a", config_map("a"), **generator("configMap", envs=["local.env"]))
    | folder(
        "b",
        config_map("second", WORD="${FIRST}", SIZE="${FIRST_SIZE}"),
        substituting("c", "second"),
    )
    | folder("c", FROM_VARIABLE),
    "release that a chart generates from an ignored file": chart_at("apps", GENERATOR_CHART),
    "chart in a kustomization": {
        "kustomization.yaml": to_yaml(
            {"helmCharts": [{"name": "shop", "valuesFile": "local.yaml"}]}
        ),
        "local.yaml": VALUES,
    },
    "post-renderer after an ignored file of the chart": {
        "release.yaml": to_yaml(
            helm_release(values=limit("300Mi"), postRenderers=[POST_RENDERER])
        ),
        "charts/shop/local.txt": WORD,
        "charts/shop/templates/a.yaml": to_yaml(config_map("a", a="@")).replace(
            "'@'", '{{ .Files.Get "local.txt" }}'
        ),
    },
}


FILTER = {".gitattributes": "local.* filter=git-crypt diff=git-crypt"}
WITH_LOCAL_FILE = [name for name, files in PRIVATE.items() if "/local." in "/" + "/".join(files)]


@pytest.mark.parametrize(
    ("name", "git_rules"),
    [
        *(pytest.param(name, {".gitignore": "local.*"}, id=name) for name in PRIVATE),
        *(pytest.param(name, FILTER, id=f"{name}, filtered") for name in WITH_LOCAL_FILE),
    ],
)
def test_private_text_is_not_stored_but_other_targets_are(name, git_rules, tool_cache):
    write_files(CHART | BYSTANDER | PRIVATE[name] | git_rules)
    if name.startswith("link"):
        Path("app/link.yaml").symlink_to("local.txt")

    assert 300 in limits(tool_cache.plan()).values()
    assert not tool_cache.mentions(WORD)
    assert not tool_cache.mentions(base64.b64encode(VALUES.encode()).decode()[:20])
    assert tool_cache.mentions("77Mi")


def test_encrypted_secret_and_committed_file_are_stored(tool_cache):
    write_files(CHART | folder("app", secret(a="ENC[AES256_GCM,data:YQ==]"), RELEASE))
    subprocess.run(["git", "add", "."], check=True)
    write_files({".gitignore": "all.yaml"})
    tool_cache.plan()

    assert (tool_cache.plan().code, tool_cache.runs) == (0, [])


def test_file_that_git_starts_to_ignore_is_not_stored_again(tool_cache):
    write_files(CHART | folder("app", RELEASE))
    tool_cache.plan()
    before = tool_cache.entries
    write_files({".gitignore": "all.yaml", "charts/shop/values.yaml": "other: 1"})

    tool_cache.plan()

    assert tool_cache.entries == before


@pytest.mark.parametrize(
    ("file", "rules", "is_stored"),
    [
        (".gitattributes", "[attr]hidden filter=crypt\napp/** hidden", False),
        ("app/.gitattributes", "*.yaml filter=transcrypt", False),
        (".git/info/attributes", "web.yaml filter=git-crypt-prod", False),
        (".gitattributes", "* text=auto eol=lf", True),
        (".gitattributes", "* filter=git-crypt\napp/** !filter", True),
        (".gitattributes", "* filter=git-crypt\napp/** -filter", True),
    ],
)
def test_committed_file_is_stored_unless_it_has_a_filter(file, rules, is_stored, tool_cache):
    write_files({"app/kustomization.yaml": "resources: [web.yaml]", "app/web.yaml": deployment()})
    subprocess.run(["git", "add", "."], check=True)
    write_files({file: rules})

    assert (tool_cache.plan().code, bool(tool_cache.entries)) == (0, is_stored)


@pytest.mark.parametrize(("file", "rules"), [(".gitignore", "local.*"), *FILTER.items()])
def test_file_that_a_submodule_ignores_or_filters_is_not_stored(file, rules, tool_cache):
    write_files({"kustomization.yaml": "resources: [sub/local.yaml]", f"sub/{file}": rules})
    write_files({"sub/local.yaml": deployment()})
    subprocess.run(["git", "init", "-q", "sub"], check=True)

    assert (list(limits(tool_cache.plan()).values()), tool_cache.entries) == ([200], [])


def test_nothing_is_stored_if_git_cannot_say_what_it_ignores(tool_cache):
    write_files(BYSTANDER)
    shutil.rmtree(".git/objects")

    assert (tool_cache.plan().code, tool_cache.entries) == (0, [])


def test_release_in_a_pipe_or_in_a_named_ignored_file_is_not_stored(tool_cache):
    write_files(CHART | {"local.yaml": to_yaml(RELEASE), ".gitignore": "local.*"})

    memqos("plan-cgroups", "charts", "local.yaml")
    memqos("plan-cgroups", "charts", "-", stdin=json.dumps(RELEASE).encode())

    assert "helm" in tool_cache.runs
    assert not tool_cache.mentions(WORD)
