"""The rest of a kustomization is built if a part that only adds objects cannot be had."""

import random
import select
import socket
import subprocess

import pytest
import yaml

from tests.support.commands.program import memqos
from tests.support.repository.gitops import chart_at, flux_folder, helm_release, limit, to_yaml
from tests.support.repository.repositories import (
    deployment,
    errors,
    limits,
    plan,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

URL = "https://files.example.invalid/install.yaml?token=made-up-word"
COMPONENT = {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component"}
REPLACER = {"apiVersion": "builtin", "kind": "ReplacementTransformer", "metadata": {"name": "a"}}
KSOPS = {"apiVersion": "viaduct.ai/v1", "kind": "ksops", "metadata": {"name": "a"}}


def patch(name, size, namespace=None):
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    container = {"name": "app", "resources": {"limits": {"memory": size}}}
    spec = {"template": {"spec": {"containers": [container]}}}
    return to_yaml(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}
    )


def kustomize(directory, **fields):
    write_files({f"{directory}/kustomization.yaml": to_yaml(fields)})


def secret(name):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}


def remote_parts(result):
    return [item for item in result.json["skippedChecks"] if item["check"] == "remote-parts"]


@pytest.fixture(autouse=True)
def local_workload(work_tree):
    write_files({f"{work_tree}/app/web.yaml": deployment()})


@pytest.mark.parametrize("field", ["patches", "patchesStrategicMerge"])
def test_file_with_patches_for_a_remote_and_a_local_object_applies(field):
    write_files({"app/sizes.yaml": patch("operator", "1Gi") + "---\n" + patch("web", "300Mi")})
    kustomize("base", resources=[URL])
    entry = {"path": "sizes.yaml"} if field == "patches" else "sizes.yaml"
    kustomize("app", resources=["../base", "web.yaml"], **{field: [entry]})

    result = plan("-v")

    assert (result.code, limits(result), len(remote_parts(result))) == (0, {"web": 300}, 1)
    assert "kustomize build app" in result.out
    assert "made-up-word" not in result.out + result.err


def test_patches_of_a_deployer_and_of_a_component_may_match_nothing():
    kustomize("sizes", **COMPONENT, patches=[{"patch": patch("operator", "1Gi")}])
    kustomize("app", resources=[URL, "web.yaml"], components=["../sizes"])
    patches = [{"patch": patch("other", "1Gi")}, {"patch": patch("web", "300Mi")}]
    write_files({"flux.yaml": to_yaml(flux_folder("app", patches=patches))})

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 300})


@pytest.mark.parametrize(
    "written",
    [
        "resources: [web.yaml, URL]",
        "Resources: [web.yaml, URL]",
        "re\N{LATIN SMALL LETTER LONG S}ources: [web.yaml, URL]",
        "{resources: [web.yaml], bases: ['URL//base?ref=v1']}",
        "{resources: [web.yaml], configMapGenerator: [{name: a, files: [key=URL, URL]}]}",
        "{resources: [web.yaml], secretGenerator: [{name: a, Envs: [URL]}]}",
    ],
)
def test_remote_part_is_never_requested(written):
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/a.yaml"
        write_files({"app/kustomization.yaml": written.replace("URL", url)})

        result = plan()

        assert select.select([server], [], [], 0)[0] == []
    assert (result.code, list(limits(result))) == (0, ["web"])


def test_patch_beside_the_missing_part_must_still_match():
    kustomize("app", resources=["web.yaml"], patches=[{"patch": patch("typo", "1Gi")}])
    kustomize("all", resources=[URL, "../app"])

    assert unrendered(plan()) == {"all": "remote-base", "app": "kustomize-error"}


def test_size_in_a_patch_that_matches_nothing_is_checked_as_written():
    write_files({"app/sizes.yaml": patch("operator", "512m")})
    kustomize("app", resources=[URL, "web.yaml"], patches=[{"path": "sizes.yaml"}])
    write_files(
        {"flux.yaml": to_yaml(flux_folder("app", patches=[{"patch": patch("web", "1Gi")}]))}
    )

    assert [item[:2] for item in errors(plan())] == [("limit-below-page", "app/sizes.yaml")]


def replacing(path):
    source = {"kind": "Deployment", "name": "web"}
    return [{"source": source, "targets": [{"select": {"name": "a"}, "fieldPaths": [path]}]}]


@pytest.mark.parametrize(
    ("fields", "is_open"),
    [
        ({"components": [URL]}, True),
        ({"patches": [{"path": URL}]}, True),
        ({"transformers": [URL]}, True),
        ({"transformers": ["../plugins"]}, True),
        ({"replicas": [{"name": "operator", "count": 2}]}, False),
        ({"replacements": replacing("spec.template.spec.containers.0.resources")}, True),
        ({"replacements": replacing("spec.template.spec.containers.[name=a.b]")}, True),
        (
            {"transformers": [to_yaml(REPLACER | {"replacements": replacing("spec.a.memory")})]},
            True,
        ),
        ({"replacements": replacing("metadata.labels.a")}, False),
        ({"replacements": replacing("spec.resources.requests.storage")}, False),
        ({"configMapGenerator": [{"name": "a", "files": [URL], "envs": [URL]}]}, False),
    ],
)
def test_part_that_can_change_an_object_leaves_the_result_open(fields, is_open):
    kustomize("plugins", resources=[URL])
    kustomize("app", resources=[URL, "web.yaml"], **fields)

    assert unrendered(plan()) == ({"app": "remote-base"} if is_open else {})


@pytest.mark.parametrize(
    ("content", "patched", "expected"),
    [
        (secret("token"), "token", {}),
        (secret("token"), "token-typo", {"app": "kustomize-error"}),
        (secret("token") | {"kind": "ENC[a]"}, "token", {"app": "kustomize-error"}),
    ],
)
def test_only_the_secrets_of_ksops_are_left_out(content, patched, expected):
    write_files({"app/token.enc.yaml": to_yaml(content)})
    write_files({"app/ksops.yaml": to_yaml(KSOPS | {"files": ["token.enc.yaml"]})})
    patches = [{"patch": to_yaml(secret(patched))}]
    kustomize("app", resources=["web.yaml"], generators=["ksops.yaml"], patches=patches)

    result = plan()

    assert (unrendered(result), remote_parts(result)) == (expected, [])


@pytest.mark.parametrize(("behavior", "has_values"), [("replace", False), ("create", True)])
def test_secret_that_ksops_replaces_gives_a_release_no_values(behavior, has_values):
    release = helm_release("db", valuesFrom=[{"kind": "Secret", "name": "sizes"}])
    write_files(chart_at("charts/shop") | {"base/release.yaml": to_yaml(release)})
    write_files({"base/values.yaml": to_yaml(limit("300Mi"))})
    kustomize("base", resources=["release.yaml"], secretGenerator=generated("values.yaml"))
    encrypted = secret("sizes")
    encrypted["metadata"]["annotations"] = {"kustomize.config.k8s.io/behavior": behavior}
    write_files({"app/sizes.enc.yaml": to_yaml(encrypted)})
    write_files({"app/ksops.yaml": to_yaml(KSOPS | {"files": ["sizes.enc.yaml"]})})
    kustomize("app", resources=["../base", "web.yaml"], generators=["ksops.yaml"])

    result = plan()

    assert (result.code, limits(result).get("db") == 300) == (0, has_values)


def test_command_for_a_folder_with_a_plugin_enables_it():
    write_files({"app/plugin.yaml": to_yaml(KSOPS | {"kind": "Other"})})
    kustomize("app", resources=["web.yaml"], generators=["plugin.yaml"])

    (finding,) = plan().json["findings"]

    command = "kustomize build --enable-alpha-plugins --enable-exec app"
    assert (finding["evidence"]["reason"], finding["advice"]["command"]) == (
        "kustomize-error",
        command,
    )


def test_replacement_can_read_a_size_from_a_remote_key():
    generator = [{"name": "sizes", "envs": [URL]}]
    replacements = replacing("spec.template.spec.containers.0.resources.limits.memory")
    kustomize(
        "app", resources=["web.yaml"], configMapGenerator=generator, replacements=replacements
    )

    assert unrendered(plan()) == {"app": "remote-base"}


def test_file_that_looks_remote_is_not_left_out():
    write_files({"app/git::web.yaml": deployment(name="db")})
    kustomize("app", resources=["web.yaml", "git::web.yaml"])

    assert unrendered(plan()) == {"app": "remote-base"}


def test_size_that_a_deployer_corrects_does_not_fail_beside_a_remote_resource():
    write_files({"app/web.yaml": deployment("512m")})
    kustomize("app", resources=[URL, "web.yaml"])
    deployer = flux_folder("app", patches=[{"patch": patch("web", "300Mi")}])
    write_files({"flux.yaml": to_yaml(deployer)})

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 300})


def generated(*files):
    options = {"disableNameSuffixHash": True}
    return [{"name": "sizes", "files": list(files), "options": options, "namespace": "shop"}]


@pytest.mark.parametrize(
    ("fields", "is_open"),
    [
        ({"configMapGenerator": generated(f"values.yaml={URL}")}, True),
        ({"configMapGenerator": generated("values.yaml", f"board.json={URL}")}, False),
        ({"bases": [URL]}, True),
    ],
)
def test_release_that_may_read_a_remote_key_stays_open(fields, is_open):
    release = helm_release("db", valuesFrom=[{"kind": "ConfigMap", "name": "sizes"}])
    write_files(chart_at("charts/shop") | {"app/release.yaml": to_yaml(release)})
    write_files({} if is_open else {"app/values.yaml": to_yaml(limit("300Mi"))})
    kustomize("app", resources=["release.yaml", "web.yaml"], **fields)

    result = plan()

    assert list(unrendered(result).values()) == (["remote-values"] if is_open else [])
    assert limits(result).get("db") == (None if is_open else 300)


def merging(behavior, *literals, name="sizes", namespace="shop"):
    generator = {"name": name, "namespace": namespace, "literals": list(literals)}
    return [generator | {"behavior": behavior}]


@pytest.mark.parametrize("in_component", [False, True])
@pytest.mark.parametrize("behavior", ["merge", "replace"])
def test_generators_and_replicas_for_remote_objects_do_not_stop_the_build(behavior, in_component):
    fields = {
        "configMapGenerator": merging(behavior, "a=b") + merging(behavior, "a=b", namespace="b"),
        "secretGenerator": merging(behavior, "a=b"),
        "replicas": [{"name": "operator", "count": 2}, {"name": "web", "count": 3}],
    }
    if in_component:
        kustomize("settings", **COMPONENT, **fields)
        fields = {"components": ["../settings"]}
    kustomize("app", resources=[URL, "web.yaml"], **fields)

    result = plan("--replicas")

    assert (result.code, len(limits(result)), len(remote_parts(result))) == (0, 3, 1)


@pytest.mark.parametrize(
    "fields",
    [{"configMapGenerator": merging("merge")}, {"replicas": [{"name": "typo", "count": 2}]}],
)
def test_generator_or_replicas_that_no_remote_base_can_excuse_is_open(fields):
    kustomize("base", resources=[URL])
    kustomize("app", resources=["web.yaml"], **fields)
    kustomize("top", resources=["../base", "../app"])

    assert "app" in unrendered(plan())


@pytest.mark.parametrize(
    ("behavior", "literal", "base", "expected"),
    [
        ("merge", "SIZE=300Mi", URL, 300),
        ("merge", "OTHER=a", URL, None),
        ("replace", "OTHER=a", URL, 200),
        ("merge", "OTHER=a", "base.yaml", 400),
    ],
)
def test_variable_is_open_if_only_the_remote_part_of_a_config_map_can_set_it(
    behavior, literal, base, expected
):
    def config_map(name, size):
        head = {"apiVersion": "v1", "kind": "ConfigMap", "data": {"SIZE": size}}
        return to_yaml(head | {"metadata": {"name": name, "namespace": "shop"}})

    sources = [{"kind": "ConfigMap", "name": name} for name in ("defaults", "sizes")]
    write_files(
        {
            "flux.yaml": to_yaml(flux_folder("app", postBuild={"substituteFrom": sources})),
            "defaults.yaml": config_map("defaults", "200Mi"),
            "app/web.yaml": deployment("'${SIZE:=1Gi}'"),
        }
    )
    write_files({} if base == URL else {"settings/base.yaml": config_map("sizes", "400Mi")})
    kustomize("settings", resources=[URL, base], configMapGenerator=merging(behavior, literal))

    result = plan()

    assert (result.code, limits(result).get("web")) == (0 if expected else 3, expected)
    assert list(unrendered(result).values()) == ([] if expected else ["remote-values"])


@pytest.mark.parametrize(("key", "expected"), [("values.yaml", 300), ("other.yaml", None)])
def test_release_is_open_if_its_values_can_only_be_in_the_remote_part(key, expected):
    source = {"kind": "ConfigMap", "name": "sizes", "optional": True}
    release = helm_release("db", valuesFrom=[source])
    write_files(chart_at("charts/shop") | {"app/release.yaml": to_yaml(release)})
    generator = merging("merge", f"{key}={to_yaml(limit('300Mi'))}")
    kustomize("app", resources=[URL, "release.yaml", "web.yaml"], configMapGenerator=generator)

    result = plan()

    assert (result.code, limits(result).get("db")) == (0 if expected else 3, expected)


def test_size_that_may_be_a_remote_variable_stays_open():
    deployer = flux_folder(
        "app", postBuild={"substituteFrom": [{"kind": "ConfigMap", "name": "sizes"}]}
    )
    write_files({"flux/app.yaml": to_yaml(deployer), "app/web.yaml": deployment("'${SIZE:=1Gi}'")})
    kustomize("flux", resources=["app.yaml"], configMapGenerator=generated(f"SIZE={URL}"))

    assert list(unrendered(plan()).values()) == ["remote-values"]


def test_list_killable_cannot_do_without_a_remote_resource():
    kustomize("app", resources=[URL, "web.yaml"])

    assert memqos("list-killable", ".", "--protect", "kube-system/*").code == 3


def write_layers(chooser):
    """Write overlays with patches for any name that a workload has had. Return the outermost."""
    remote = (deployment("100Mi", f"{name}, namespace: remote") for name in ("web", "far"))
    write_files({"remote/all.yaml": "---\n".join(remote)})
    kustomize("remote", resources=["all.yaml"])
    kustomize("app", resources=["web.yaml"])
    names = [[("web", None)]]  # for each workload, its namespace and name after each change
    below, meeting = "app", chooser.randrange(3)
    for depth in range(3):
        fields = {"resources": [f"../{below}"]}
        if depth == meeting:
            fields["resources"].append("../remote")
            names += [[("web", "remote")], [("far", "remote")]]
        fields["patches"] = [
            {"patch": patch(name, f"{chooser.randrange(200, 999)}Mi", namespace)}
            for name, namespace in map(chooser.choice, chooser.choices(names, k=2))
        ]
        if depth < meeting and chooser.random() < 0.5:
            fields["namespace"] = f"layer-{depth}"
            names[0].append((names[0][-1][0], fields["namespace"]))
        if chooser.random() < 0.7:
            fields["namePrefix"] = f"p{depth}-"
            for history in names:
                history.append((fields["namePrefix"] + history[-1][0], history[-1][1]))
        kustomize(below := f"layer-{depth}", **fields)
    return f"layer-{meeting}"


@pytest.mark.parametrize("seed", range(12))
def test_local_pod_has_the_size_that_kustomize_gives_it_beside_the_base(seed, work_tree):
    meeting = write_layers(random.Random(seed))
    built = subprocess.run(["kustomize", "build", "layer-2"], capture_output=True, check=True)
    (local,) = (
        item
        for item in yaml.safe_load_all(built.stdout)
        if item["metadata"].get("namespace") != "remote"
    )
    (container,) = local["spec"]["template"]["spec"]["containers"]
    file = work_tree / meeting / "kustomization.yaml"
    file.write_text(file.read_text().replace("../remote", URL))

    result = plan("--exclude", "remote")

    size = int(container["resources"]["limits"]["memory"].removesuffix("Mi"))
    assert (result.code, limits(result)) == (0, {local["metadata"]["name"]: size})


def test_two_generators_can_merge_into_one_remote_object():
    kustomization = """\
resources: [https://example.invalid/install.yaml, web.yaml]
configMapGenerator:
- {name: settings, behavior: merge, literals: [a=b]}
- {name: settings, behavior: merge, literals: [c=d]}
"""
    write_files({"app/kustomization.yaml": kustomization, "app/web.yaml": deployment()})

    assert plan().code == 0
