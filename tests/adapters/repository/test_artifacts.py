"""Follow the folders that Flux deploys through an ArtifactGenerator, with the real tools."""

import pytest

from tests.support.repository.gitops import chart_at, flux_folder, helm_release, limit, to_yaml
from tests.support.repository.repositories import (
    deployment,
    errors,
    gaps,
    limits,
    plan,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

BASE = {"from": "@repo/apps/base/**", "to": "@artifact/base/"}
PROD = {"from": "@repo/apps/prod/**", "to": "@artifact/prod/"}
SOURCE = {"alias": "repo", "kind": "GitRepository", "name": "flux-system"}
APPS = {
    "apps/base/kustomization.yaml": "resources: [web.yaml]",
    "apps/base/web.yaml": deployment(),
    "apps/prod/kustomization.yaml": "resources: [../base]",
}


def generator(*copy, name="apps", **spec):
    return {
        "apiVersion": "source.extensions.fluxcd.io/v1beta1",
        "kind": "ArtifactGenerator",
        "metadata": {"name": "split", "namespace": "shop"},
        "spec": {"sources": [SOURCE], "artifacts": [{"name": name, "copy": list(copy)}], **spec},
    }


def deployer(path="./prod", size="300Mi", **spec):
    spec = {"patches": [{"target": {"kind": "Deployment"}, "patch": deployment(size)}], **spec}
    return flux_folder(path, sourceRef={"kind": "ExternalArtifact", "name": "apps"}, **spec)


def cluster(name, folder, *generators):
    return {
        f"clusters/{name}/apps.yaml": to_yaml(folder),
        f"clusters/{name}/artifacts.yaml": to_yaml(*generators),
    }


def is_open(result):
    return (result.code, list(gaps(result).values())) == (3, ["unapplied-patch"])


@pytest.mark.parametrize(
    ("path", "copy"),
    [
        ("./prod", [BASE, PROD]),
        ("prod/", [BASE | {"to": "@artifact/base"}, PROD | {"strategy": "Overwrite"}]),
        ("./prod", [{"from": "@repo/apps/**", "to": "@artifact/"}]),
        ("./apps/prod", [{"from": "@repo/apps/**", "to": "@artifact/apps/"}]),
        ("./", [{"from": "@repo/apps/base/**", "to": "@artifact/"}]),
    ],
)
def test_patch_reaches_the_original_of_a_copied_folder(path, copy):
    write_files(APPS | cluster("prod", deployer(path), generator(*copy)))

    result = plan()

    assert (result.code, gaps(result)) == (0, {})
    assert 300 in limits(result).values()


@pytest.mark.parametrize(
    "root",
    [
        {},
        {"clusters/prod/kustomization.yaml": "resources: [apps.yaml, artifacts.yaml]"},
        {"clusters/prod/sync.yaml": to_yaml(flux_folder("./clusters/prod", "root"))},
        {"root.yaml": to_yaml(flux_folder("./clusters/prod", "root", targetNamespace="flux"))},
    ],
)
def test_mistake_in_a_patch_fails_at_its_line(root):
    files = cluster("prod", deployer(size="SIZE"), generator(BASE, PROD))
    text = files["clusters/prod/apps.yaml"].partition("    patch:")[0]
    block = "".join(f"      {line}\n" for line in deployment("512m").splitlines())
    files["clusters/prod/apps.yaml"] = f"{text}    patch: |\n{block}"
    write_files(APPS | files | root)

    line = text.count("\n") + 1 + 11
    assert errors(plan()) == [("limit-below-page", "clusters/prod/apps.yaml", line)]


def test_mistake_in_a_base_fails_at_its_line():
    write_files(APPS | cluster("prod", deployer(patches=[]), generator(BASE, PROD)))
    write_files({"apps/base/web.yaml": deployment("512m")})

    assert errors(plan()) == [("limit-below-page", "apps/base/web.yaml", 11)]


def test_patch_reaches_a_release_in_a_copied_folder():
    patch = {"patch": to_yaml(helm_release(values=limit("300Mi")))}
    write_files(APPS | cluster("prod", deployer(patches=[patch]), generator(BASE, PROD)))
    write_files({**chart_at("charts/shop"), "apps/base/web.yaml": to_yaml(helm_release())})

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 300})


def test_each_cluster_has_its_own_artifact_of_a_name():
    for name, size in (("a", "300Mi"), ("b", "400Mi")):
        copy = {"from": f"@repo/apps/{name}/**", "to": "@artifact/"}
        patch = {"patch": deployment(size, name)}
        write_files(cluster(name, deployer("./", patches=[patch]), generator(copy)))
        write_files({f"apps/{name}/pod.yaml": deployment(name=name)})

    assert limits(plan()) == {"a": 300, "b": 400}


def test_generator_of_another_cluster_is_not_used():
    write_files(APPS | cluster("a", deployer(), generator(BASE, PROD)) | cluster("b", deployer()))

    result = plan()

    assert is_open(result)
    assert next(iter(gaps(result))).endswith("@clusters/b/apps.yaml")


@pytest.mark.parametrize(
    "generators",
    [
        [generator(PROD)],  # Flux lacks the base.
        [generator(BASE)],
        [generator()],
        [generator(BASE, PROD, name="other")],
        [generator(BASE, PROD) | {"metadata": {"name": "split", "namespace": "other"}}],
        [
            generator(BASE, PROD),
            generator(PROD) | {"metadata": {"name": "b", "namespace": "shop"}},
        ],
        [generator(BASE | {"from": "@repo/v2/base/**"}, PROD)],
        [generator(BASE | {"from": "@repo/apps/database/**"}, PROD)],
        [generator(BASE, PROD, {"from": "@repo/big/**", "to": "@artifact/base/"})],
        [generator(BASE, PROD, {"from": "@repo/big/web.yaml", "to": "@artifact/base/"})],
        [generator(BASE, PROD, "text")],
        [generator(BASE, PROD | {"from": "@repo/apps/prod/"})],
        [generator(BASE, PROD | {"from": "@repo/apps/*/prod/**"})],
        [generator(BASE, PROD | {"from": "@repo/apps/../apps/prod/**"})],
        [generator(BASE, PROD | {"from": "@other/apps/prod/**"})],
        [generator(BASE, PROD | {"exclude": ["*.yaml"]})],
        [generator(BASE, PROD | {"strategy": "Merge"})],
        [generator(BASE, PROD, pathPattern="@repo/apps/{app}")],
        [generator(BASE, PROD, sources=[SOURCE | {"name": "other"}])],
        [generator(BASE, PROD, sources=[SOURCE | {"kind": "OCIRepository"}])],
    ],
)
def test_patch_for_any_other_artifact_stays_open(generators):
    write_files(APPS | cluster("prod", deployer(), *generators))

    assert is_open(plan())


def test_root_of_an_artifact_is_not_taken_for_a_folder_that_has_more():
    write_files(APPS | cluster("prod", deployer("./"), generator(BASE, PROD)))

    assert is_open(plan())
