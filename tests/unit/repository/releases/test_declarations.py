"""Read the chart, the name and the values that Flux and Argo CD would give to Helm."""

import pytest

from memqos.manifests.documents.names import PLACEHOLDER
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.releases.model import OutOfScopeError
from tests.support.repository.gitops import (
    application,
    application_set,
    chart_at,
    flux_source,
    helm_release,
    releases_in,
    repository_files,
)


FILES = repository_files(chart_at("charts/shop") | chart_at("charts/node-placeholder"))
URL = "https://charts.example"
FROM_REPOSITORY = {"chart": "db", "sourceRef": {"kind": "HelmRepository", "name": "a"}}
FROM_REGISTRY = helm_release(chartRef={"kind": "OCIRepository", "name": "a"})


def read(*objects):
    (release,) = releases_in(objects, FILES)
    return release


def registry(**ref):
    return flux_source("OCIRepository", "a", url="oci://host/charts/db", ref=ref)


def argo(**source):
    return application("web", source)


@pytest.mark.parametrize(
    ("objects", "chart"),
    [
        ([FROM_REGISTRY, registry()], ("oci://host/charts", "db", "latest")),
        ([FROM_REGISTRY, registry(tag="1", semver="2.x")], ("oci://host/charts", "db", "2.x")),
        (
            [helm_release(chart={"kind": "OCIRepository", "spec": registry(tag="1")["spec"]})],
            ("oci://host/charts", "db", "1"),
        ),
        (
            [FROM_REGISTRY, registry(semver="2.x", digest="sha256:1")],
            ("oci://host/charts", "db", "sha256:1"),
        ),
        (
            [
                helm_release(chartRef={"kind": "HelmChart", "name": "b"}),
                flux_source("HelmChart", "b", **FROM_REPOSITORY),
                flux_source("HelmRepository", "a", url=f"{URL}/"),
            ],
            (URL, "db", "*"),
        ),
        ([argo(repoURL=URL, chart="db", targetRevision="1.0.0")], (URL, "db", "1.0.0")),
        ([argo(repoURL="host/charts", chart="db")], ("oci://host/charts", "db", "*")),
        ([argo(repoURL="oci://host/db", path=".", helm={"a": 1})], ("oci://host", "db", "*")),
    ],
)
def test_remote_chart_is_its_url_name_and_version(objects, chart):
    assert read(*objects).chart == RemoteChart(*chart)


@pytest.mark.parametrize("path", ["charts/shop", "charts/node-placeholder"])
def test_git_source_is_this_repository_if_its_path_has_a_chart(path):
    assert read(helm_release(path=f"./{path}")).chart == path
    assert read(argo(repoURL="https://git.example/b", path=path)).chart == path


@pytest.mark.parametrize(
    "objects",
    [
        [helm_release(path="charts/other")],
        [helm_release(chart={"spec": {"chart": "charts/shop", "sourceRef": {"kind": "Bucket"}}})],
        [helm_release(chart={"spec": FROM_REPOSITORY})],
        [FROM_REGISTRY, registry(tag="${VERSION}")],
        [FROM_REGISTRY, registry(tag="1"), registry(tag="2")],
        [application(valueFiles=["https://git.example/values.yaml"])],
        [application(valueFiles=["$values/none.yaml"])],
        [application_set(application(valueFiles=["{{ .env }}.yaml"]))],
    ],
)
def test_release_is_out_of_scope_if_the_repository_lacks_a_part(objects):
    with pytest.raises(OutOfScopeError):
        read(*objects)


@pytest.mark.parametrize("source", [{"path": "apps"}, {"path": "charts/shop", "directory": {}}])
def test_application_that_does_not_use_helm_has_no_release(source):
    assert releases_in([argo(**source)], FILES) == []


def test_long_name_is_shortened_as_in_the_documentation_of_flux():
    release = helm_release(
        "with-a-nice-object-name", targetNamespace="a-very-lengthy-target-namespace"
    )

    assert read(release).name == "a-very-lengthy-target-namespace-with-a-n-97af5d7f41f3"


def test_variable_gets_its_default_unless_it_is_a_size():
    values = {"on": "${ON:=false}", "memory": "${SIZE:=1Gi}", "a": "x.${HOST}", "b": "$${HOME}"}

    merged = read(helm_release(values=values)).merge_values(FILES, FILES, [])

    assert merged == values | {"on": False, "memory": PLACEHOLDER, "a": f"x.{PLACEHOLDER}"}


def test_argo_applies_string_parameters_last():
    parameters = [
        {"name": "a", "value": "1", "forceString": True},
        {"name": "a", "value": "2"},
        {"name": "b", "value": "$ARGOCD_APP_NAME"},
    ]

    merged = read(application(parameters=parameters)).merge_values(FILES, FILES, [])

    assert merged == {"a": "1", "b": "web"}
